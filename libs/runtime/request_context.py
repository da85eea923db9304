"""What travels with a request from hop to hop: until when anybody waits for it, how much it matters, which try it is.

Time travels as time left: over gRPC in its own timeout, over HTTP in `Prefer: wait` (RFC 7240 §4.3). How much a request
matters travels as an urgency (RFC 9218), over both. Each hop refuses what nobody waits for any more before it begins.

What outlives the request that caused it (a saga, a batch of many callers, a loop) has the context of nobody: so no undo
inherits how late its do was.
"""

import math
import re
from collections.abc import Iterable
from contextvars import ContextVar
from enum import IntEnum

import msgspec

from libs.kernel.errors import UnavailableError
from libs.runtime.clock import SystemClock

# Under this name an HTTP application finds the context of an ordinary request over its connection (an ASGI extension).
REQUEST_CONTEXT_EXTENSION = "dockyard.request"
PRIORITY_HEADER = "priority"
ATTEMPT_HEADER = "dockyard-attempt"
_URGENCY_PATTERN = re.compile(r"(?:^|,)\s*u=([0-7])")
_ATTEMPT_PATTERN = re.compile(r"[1-9][0-9]{0,3}")
_monotonic = SystemClock().monotonic


class Priority(IntEnum):
    """By its urgency (RFC 9218 §4.1), of which the least is the most urgent."""

    # Operators' verbs, health, and what ends an effect: nobody spares himself the work.
    CRITICAL = 0
    NORMAL = 3
    # Lists, exports, timelines: the first to be refused.
    SHEDDABLE = 6


class ClientConnectionState:
    """Whether the one who asked still listens; the same object for all that comes over one connection."""

    __slots__ = ("is_disconnected",)

    def __init__(self) -> None:
        self.is_disconnected = False


_ALWAYS_CONNECTED = ClientConnectionState()


class RequestContext(msgspec.Struct, frozen=True):
    """`until`: nobody waits after it, by this process's monotonic clock. `attempt` counts from 1."""

    deadline: float = math.inf
    priority: Priority = Priority.NORMAL
    attempt: int = 1
    client: ClientConnectionState = _ALWAYS_CONNECTED

    @property
    def remaining_seconds(self) -> float:
        """Until nobody waits any more."""
        return max(self.deadline - _monotonic(), 0.0)

    def is_expired(self, now: float) -> bool:
        """Whether nobody waits for the answer any more."""
        return self.client.is_disconnected or self.deadline <= now

    def raise_if_expired(self) -> None:
        """Raises Unavailable when nobody waits for the answer any more: what was not begun is not begun."""
        if self.client.is_disconnected or (self.deadline != math.inf and self.deadline <= _monotonic()):
            raise UnavailableError("nobody waits for this any more", code="deadline-exceeded")

    @property
    def headers(self) -> tuple[tuple[str, str], ...]:
        """What to send along besides the time that is left; nothing for a first and ordinary request."""
        headers = []
        if self.priority is not Priority.NORMAL:
            headers.append((PRIORITY_HEADER, f"u={self.priority.value}"))
        if self.attempt > 1:
            headers.append((ATTEMPT_HEADER, str(self.attempt)))
        return tuple(headers)


BACKGROUND_CONTEXT = RequestContext()
_current: ContextVar[RequestContext] = ContextVar("request", default=BACKGROUND_CONTEXT)
current_request = _current.get


class use_request_context:  # noqa: N801  (a block, like `suppress`; as a generator it would cost every request a microsecond)
    """Everything in the block is done for this request."""

    __slots__ = ("_context", "_token")

    def __init__(self, context: RequestContext) -> None:
        self._context = context

    def __enter__(self) -> None:
        self._token = _current.set(self._context)

    def __exit__(self, *_: object) -> None:
        _current.reset(self._token)


def set_request_context(context: RequestContext) -> None:
    """Everything that this task does from now on is done for this request, or for NOBODY."""
    _current.set(context)


def parse_priority(urgency: str) -> Priority:
    """The nearest that we tell apart; what cannot be read says nothing."""
    match = _URGENCY_PATTERN.search(urgency)
    if match is None:
        return Priority.NORMAL
    return min(Priority, key=lambda priority: abs(priority - int(match[1])))


def parse_request_context(
    headers: Iterable[tuple[str, str | bytes]], deadline: float, priority: Priority
) -> RequestContext:
    """The context that came with a call of one of our services, which has this `priority` if it does not say one."""
    attempt = 1
    for name, value in headers:
        if name == PRIORITY_HEADER:
            priority = parse_priority(str(value))
        elif name == ATTEMPT_HEADER and _ATTEMPT_PATTERN.fullmatch(str(value)):
            attempt = int(value)
    return RequestContext(deadline, priority, attempt)
