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

from libs.kernel.errors import Unavailable
from libs.runtime.clock import SystemClock

# Under this name an HTTP application finds the context of an ordinary request over its connection (an ASGI extension).
REQUEST = "dockyard.request"
PRIORITY = "priority"
ATTEMPT = "dockyard-attempt"
_URGENCY = re.compile(r"(?:^|,)\s*u=([0-7])")
_COUNT = re.compile(r"[1-9][0-9]{0,3}")
_monotonic = SystemClock().monotonic


class Priority(IntEnum):
    """By its urgency (RFC 9218 §4.1), of which the least is the most urgent."""

    # Operators' verbs, health, and what ends an effect: nobody spares himself the work.
    CRITICAL = 0
    NORMAL = 3
    # Lists, exports, timelines: the first to be refused.
    SHEDDABLE = 6


class Caller:
    """Whether the one who asked still listens; the same object for all that comes over one connection."""

    __slots__ = ("has_left",)

    def __init__(self) -> None:
        self.has_left = False


_SOMEBODY = Caller()


class RequestContext(msgspec.Struct, frozen=True):
    """`until`: nobody waits after it, by this process's monotonic clock. `attempt` counts from 1."""

    until: float = math.inf
    priority: Priority = Priority.NORMAL
    attempt: int = 1
    caller: Caller = _SOMEBODY

    @property
    def seconds_left(self) -> float:
        """Until nobody waits any more."""
        return max(self.until - _monotonic(), 0.0)

    def is_over(self, now: float) -> bool:
        """Whether nobody waits for the answer any more."""
        return self.caller.has_left or self.until <= now

    def check(self) -> None:
        """Raises Unavailable when nobody waits for the answer any more: what was not begun is not begun."""
        if self.caller.has_left or (self.until != math.inf and self.until <= _monotonic()):
            raise Unavailable("nobody waits for this any more", code="deadline-exceeded")

    @property
    def headers(self) -> tuple[tuple[str, str], ...]:
        """What to send along besides the time that is left; nothing for a first and ordinary request."""
        sent = []
        if self.priority is not Priority.NORMAL:
            sent.append((PRIORITY, f"u={self.priority.value}"))
        if self.attempt > 1:
            sent.append((ATTEMPT, str(self.attempt)))
        return tuple(sent)


NOBODY = RequestContext()
_current: ContextVar[RequestContext] = ContextVar("request", default=NOBODY)
current_request = _current.get


class serving:  # noqa: N801  (a block, like `suppress`; as a generator it would cost every request a microsecond)
    """Everything in the block is done for this request."""

    __slots__ = ("_context", "_token")

    def __init__(self, context: RequestContext) -> None:
        self._context = context

    def __enter__(self) -> None:
        self._token = _current.set(self._context)

    def __exit__(self, *_: object) -> None:
        _current.reset(self._token)


def enter(context: RequestContext) -> None:
    """Everything that this task does from now on is done for this request, or for NOBODY."""
    _current.set(context)


def priority_of(urgency: str) -> Priority:
    """The nearest that we tell apart; what cannot be read says nothing."""
    found = _URGENCY.search(urgency)
    if found is None:
        return Priority.NORMAL
    return min(Priority, key=lambda one: abs(one - int(found[1])))


def received(headers: Iterable[tuple[str, str | bytes]], until: float, priority: Priority) -> RequestContext:
    """The context that came with a call of one of our services, which has this `priority` if it does not say one."""
    attempt = 1
    for name, value in headers:
        if name == PRIORITY:
            priority = priority_of(str(value))
        elif name == ATTEMPT and _COUNT.fullmatch(str(value)):
            attempt = int(value)
    return RequestContext(until, priority, attempt)
