"""Admission of requests: one that would be in vain is refused by its headers alone, at a fraction of its cost."""

import math
from collections.abc import Awaitable, Callable, Mapping
from functools import lru_cache
from typing import Protocol

from prometheus_client import Counter
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from libs.edge.problems import problem_of
from libs.kernel.errors import Overloaded, TooOften, retry_after
from libs.runtime.clock import SystemClock
from libs.runtime.request_context import PRIORITY, Priority, priority_of
from libs.telemetry import metrics

# The method and the path, one without parameters.
Operation = tuple[str, str]
# Returns when it is a request's turn. Raises Overloaded.
Turn = Callable[[], Awaitable[None]]
# The paths of what a service does for its callers; others tell of the service.
OPERATIONS = "/v1/"
# How metrics call the routes of what was refused because it matters less: which one it was nobody has looked up.
SHED = "shed"
# Refusals that are at hand: one for each path, and how soon to come back.
SAID_MAX = 256
# So long an impatient caller gets the same answer: the seconds in it are too many by no more than that.
SAME_SECONDS_MAX = 0.25
MONOTONIC = SystemClock().monotonic
# In the scope of a request that has to wait before it is read.
_TURN, _WAITED = "dockyard.turn", "dockyard.waited"
_SAFE = frozenset({"GET", "HEAD"})
_PRIORITY = PRIORITY.encode()


def request_priority(scope: Scope, ordinary: Priority) -> Priority:
    """How much a request matters, where others matter as much as is `ordinary`.

    Lists, exports and timelines matter less: their paths end with the name of a collection. So does what its caller
    says matters less; who could say that everything is urgent would say so.
    """
    path = scope["path"]
    if (
        ordinary is Priority.NORMAL
        and scope["method"] in _SAFE
        and path.startswith(OPERATIONS)
        and path.count("/") % 2 == 0
    ):
        return Priority.SHEDDABLE
    for name, value in scope["headers"]:
        if name == _PRIORITY:
            return max(ordinary, priority_of(value.decode("latin-1")))
    return ordinary


def waited_seconds(scope: Scope) -> float:
    """How long the request has waited for its turn, before the application saw it."""
    return float(scope.get(_WAITED, 0.0))


class Impatient(Protocol):
    """Callers of one operation who were told when to come back, and may not wait."""

    @property
    def are_any(self) -> bool:
        """Whether it is worth while to look who asks."""

    def caller(self, body: bytes) -> str:
        """The caller that a request's body names; "" where it names none."""

    def refusal(self, caller: str) -> TooOften | None:
        """What that caller is told who is to come back later; None for everybody else."""


class Admission:
    """Asks before an operation begins whether there is room; whoever does the work takes its place there.

    While the service is under `pressure`, it also refuses whatever matters less than that work. The server asks it
    (`libs.edge.http_protocol`) before it makes a request of what it has read: when most are refused, that is most of
    what the process does. Who is `impatient` is known by the body, and is refused before anything else is looked at.
    """

    def __init__(
        self,
        has_room: Mapping[Operation, Callable[[], Turn | None]],
        pressure: Callable[[], bool] = lambda: False,
        impatient: Mapping[Operation, Impatient] | None = None,
        monotonic: Callable[[], float] = MONOTONIC,
    ) -> None:
        self._monotonic = monotonic
        self._has_room = has_room
        self._pressure = pressure
        self._impatient = impatient or {}
        # What impatient callers were told, and until when they are told the same.
        self._told: dict[tuple[Operation, str], tuple[float, Response]] = {}
        # Callers with a request that waits for its turn.
        self._waiting: set[str] = set()

    def wants_body(self, scope: Scope) -> bool:
        """Whether the request may be an impatient caller's: `refusal` can tell that by its body."""
        impatient = self._impatient.get((scope["method"], scope["path"]))
        return impatient is not None and impatient.are_any

    def around(self, app: ASGIApp) -> ASGIApp:
        """The application for requests that were not refused: those that are to wait for their turn do so first."""

        async def in_turn(scope: Scope, receive: Receive, send: Send) -> None:
            came, answer, received = self._monotonic(), app, [await receive()]
            try:
                await self._wait(scope, received[0])
            except Overloaded as error:
                answer = _overloaded(error, scope, scope["path"])
            scope[_WAITED] = self._monotonic() - came

            async def from_the_beginning() -> Message:
                return received.pop() if received else await receive()

            await answer(scope, from_the_beginning, send)

        return lambda scope, receive, send: (in_turn if scope.get(_TURN) else app)(scope, receive, send)

    async def _wait(self, scope: Scope, first: Message) -> None:
        """Only a whole request that names its caller takes room here, and one of each caller. All others go on to the
        application, which looks at their bodies and their callers' rates before it lets them wait.
        """
        callers = self._impatient.get((scope["method"], scope["path"]))
        caller = callers.caller(first.get("body", b"")) if callers and not first.get("more_body") else ""
        if caller and caller not in self._waiting:
            self._waiting.add(caller)
            try:
                await scope[_TURN]()
            finally:
                self._waiting.remove(caller)

    def before(self, app: ASGIApp) -> ASGIApp:
        """The application for a request whose turn comes later: it is asked about then."""

        def when_its_turn_comes(scope: Scope, receive: Receive, send: Send) -> Awaitable[None]:
            return (self.refusal(scope) or app)(scope, receive, send)

        return when_its_turn_comes

    def refusal(self, scope: Scope, body: bytes = b"") -> Response | None:
        """The answer to a request that is refused; None for one that is welcome."""
        method, path = scope["method"], scope["path"]
        if body and (again := self._told_again((method, path), body)) is not None:
            _refused(method, path, again.status_code).inc()
            return again
        check = self._has_room.get((method, path))
        try:
            if check is not None:
                scope[_TURN] = check()
            elif self._pressure() and request_priority(scope, Priority.NORMAL) is Priority.SHEDDABLE:
                raise Overloaded("there is more important work to be done; come back later")
        except Overloaded as error:
            return _overloaded(error, scope, path if check else SHED)
        return None

    def _told_again(self, operation: Operation, body: bytes) -> Response | None:
        impatient, now = self._impatient[operation], self._monotonic()
        caller = impatient.caller(body)
        until, answer = self._told.get((operation, caller), (now, None))
        if now < until:
            return answer
        error = impatient.refusal(caller)
        if error is None:
            return None
        if len(self._told) >= SAID_MAX:
            self._told.clear()
        answer = problem_of(error, operation[1])
        self._told[operation, caller] = now + min(error.retry_after_seconds or 0, SAME_SECONDS_MAX), answer
        return answer


def _overloaded(error: Overloaded, scope: Scope, route: str) -> Response:
    answer = _said(error.code, error.message, math.ceil(retry_after(error) or 0), scope["path"])
    _refused(scope["method"], route, answer.status_code).inc()
    return answer


@lru_cache(maxsize=SAID_MAX)
def _refused(method: str, route: str, status: int) -> Counter:
    return metrics.HTTP_REQUESTS.labels(method, route, status)


@lru_cache(maxsize=SAID_MAX)
def _said(code: str, message: str, seconds: int, path: str) -> Response:
    return problem_of(Overloaded(message, code=code, retry_after_seconds=seconds or None), path)
