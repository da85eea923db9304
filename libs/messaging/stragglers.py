"""Messages that were set aside get their turn while their group goes on with the others."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from libs.kernel.errors import InDoubt, Unavailable
from libs.messaging.event import Delivery
from libs.messaging.tracing import processing
from libs.messaging.waiting import WaitingMessages
from libs.runtime import behind
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger

# How often a message may fail by its own fault before it is parked.
FAILURES_MAX = 5
# The pause after a message's first failure, doubled each time, and the longest.
PAUSE_SECONDS, PAUSE_SECONDS_MAX = 0.1, 5.0
# How long those who have their turn together wait for a row that somebody locks; and then each of them, if that failed:
# they could not all wait for long, one after another.
PATIENCE_MS, PROMPT_PATIENCE_MS = 2000, 50
# How often an idle loop looks for what another process set aside, or an operator let go.
LOOK_SECONDS = 2.0
TURNS_MAX = 100
# A pause that is over for so long belongs to a message that somebody else took.
FORGOTTEN_SECONDS = 60.0

AfterCommit = Callable[[], None]
# Has the effects of these deliveries on the connection; answers what is to be done once they are committed.
Apply = Callable[[Connection, Sequence[Delivery]], Awaitable[AfterCommit | None]]

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Pause:
    """How often a message was tried here, and when it is tried again."""

    tries: int
    until: float


class Stragglers:
    """Gives each subject's first message its turn, again and again.

    All together at first: many may want one row, and by the time that each had waited for it alone others would have
    given them up. If that fails, each has a turn of its own, in which it hardly waits.

    A message that fails because something is away, locked or contended is tried for ever. One that fails by its own
    fault is parked after `FAILURES_MAX` turns, and what follows on its subject waits behind it.
    """

    def __init__(self, database: Database, group: str, apply: Apply, clock: Clock) -> None:
        self._database = database
        self._group = group
        self._apply = apply
        self._clock = clock
        self._pauses: dict[int, Pause] = {}
        self._nudged = asyncio.Event()

    def nudge(self) -> None:
        """Something was set aside: look now."""
        self._nudged.set()

    async def round(self) -> None:
        if not (await self._measure() and await self.step()):
            await self._wait()

    async def step(self) -> int:
        """Gives their turn to those who may have it now; how many had it. Raises Unavailable or InDoubt."""
        now = self._clock.monotonic()
        self._pauses = {place: one for place, one in self._pauses.items() if one.until > now - FORGOTTEN_SECONDS}
        later = [place for place, one in self._pauses.items() if one.until > now]
        async with self._database.read() as connection:
            turns = await WaitingMessages(connection, self._group).turns(later, TURNS_MAX)
        patience_ms = PATIENCE_MS
        if len(turns) > 1:
            had = await self._have_turn_together(turns)
            if had is not None:
                return had
            patience_ms = PROMPT_PATIENCE_MS
        for place in turns:
            await self._have_turn(place, patience_ms)
        return len(turns)

    async def _have_turn_together(self, places: Sequence[int]) -> int | None:
        """How many are applied: 0 where somebody else has them.

        None if that fails: whose fault it was shows when each has its own turn.
        """
        try:
            if not await self._try(places, PATIENCE_MS):
                return 0
        except Exception as error:  # noqa: BLE001  (whatever an effect raises: each message has a turn of its own then)
            extra = {"group": self._group, "messages": len(places), "error": repr(error)}
            log.info("messages that waited have their turns one by one", extra=extra)
            return None
        for place in places:
            self._pauses.pop(place, None)
        return len(places)

    async def _have_turn(self, place: int, patience_ms: int) -> None:
        tries = self._pauses[place].tries if place in self._pauses else 0
        try:
            if await self._try([place], patience_ms):
                self._pauses.pop(place, None)
                return
        except (Unavailable, InDoubt) as error:
            extra = {"group": self._group, "message_id": place, "error": error.message}
            log.info("a message waits for others", extra=extra)
        except Exception as error:  # noqa: BLE001  (the outermost loop of a message: the error is kept beside it)
            await self._blame(place, error)
        seconds = min(PAUSE_SECONDS * 2 ** min(tries, 10), PAUSE_SECONDS_MAX)
        self._pauses[place] = Pause(tries + 1, self._clock.monotonic() + seconds)

    async def _try(self, places: Sequence[int], patience_ms: int) -> bool:
        """Whether any is applied; False when somebody else has them at this moment."""
        with ExitStack() as spans:
            async with self._database.transaction() as connection:
                deliveries = await WaitingMessages(connection, self._group).take(places, patience_ms)
                if not deliveries:
                    return False
                after_commit = await self._apply(connection, spans.enter_context(processing(self._group, deliveries)))
            if after_commit is not None:
                after_commit()
        return True

    async def _blame(self, place: int, error: Exception) -> None:
        async with self._database.transaction() as connection:
            waiting = WaitingMessages(connection, self._group)
            parked = await waiting.failed(place, f"{type(error).__name__}: {error}", FAILURES_MAX)
        if parked:
            log.error("message parked", extra={"group": self._group, "message_id": place}, exc_info=error)

    async def _measure(self) -> bool:
        """Whether anything waits; how much, and for how long, is a metric."""
        async with self._database.read() as connection:
            parked, waiting, seconds = await WaitingMessages(connection, self._group).count()
        what = f"deferred messages of {self._group}"
        behind.tell(what, seconds, self._clock)
        metrics.PARKED.labels(what).set(parked)
        return waiting > 0

    async def _wait(self) -> None:
        """Returns when something was set aside, when a pause is over, or after a while."""
        now = self._clock.monotonic()
        over = min((one.until - now for one in self._pauses.values() if one.until > now), default=LOOK_SECONDS)
        try:
            async with asyncio.timeout(min(over, LOOK_SECONDS)):
                await self._nudged.wait()
        except TimeoutError:
            return
        finally:
            self._nudged.clear()
