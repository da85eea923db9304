"""The read side of CQRS: a background projector that keeps a read model up to date with the event store.

Commands append events (`libs.eventsourcing.store`), and queries read a separate table that is derived from them. The
read model is eventually consistent. A client that needs to read its own write waits for that write's position.
"""

import asyncio
from collections.abc import Callable, Sequence

from libs.eventsourcing.feeding import Apply, Aside, Feeding
from libs.eventsourcing.position import START, not_ours
from libs.eventsourcing.progress import Progress
from libs.eventsourcing.store import PostgresEventStore, Recorded, Stretch
from libs.kernel.errors import InDoubt, Unavailable
from libs.runtime import behind
from libs.runtime.clock import Clock
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.telemetry import metrics, names
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import batch_context, restore_context, start_child, use_context

# How long a projector sleeps when nobody nudges it: while something waits for a writer that may give up or for another
# try, and when it is idle, or another one feeds the view.
POLL_SECONDS = 0.25
IDLE_SECONDS = 2.0
FAILED_SECONDS = 1.0
# How long events collect after a round, so that a view is fed a few dozen at a time; cut short by who waits. Nobody
# else notices: a list is as old when it has been looked at.
LINGER_SECONDS = 0.25

log = get_logger(__name__)


class Projector:
    """Feeds one view; `run` until cancelled. Whatever fails delays a stream, or the view: an event is never skipped.

    Of several that feed the same view, the one that `leads` does it; the others look whether it does, and feed it for
    their own readers.
    """

    def __init__(
        self, database: Database, name: str, apply: Apply, clock: Clock, leads: Callable[[], bool] = lambda: True
    ) -> None:
        self._database = database
        self._name = name
        self._clock = clock
        self._leads = leads
        self._nudged = asyncio.Event()
        self._hurried = asyncio.Event()
        # Readers who wait for a position.
        self._awaited = 0
        self._moved = asyncio.Condition()
        self._feeding = Feeding(database, name, _traced(name, apply))
        self._is_idle = False
        self._progress = Progress(clock.monotonic())
        self.position = START
        behind.watch(f"projection {name}", lambda: self._progress.behind_seconds(clock.monotonic()))
        behind.watch(f"event writer blocking projection {name}", lambda: self._progress.held_seconds(clock.monotonic()))

    def nudge(self) -> None:
        """Something was committed: look soon."""
        self._nudged.set()

    async def run(self) -> None:
        failures = 0
        while True:
            try:
                advanced = await self.step()
            except (Unavailable, InDoubt) as error:
                failures += 1
                if failures == 1:
                    log.warning(
                        "projection waits for its database", extra={"projection": self._name, "error": error.message}
                    )
            except Exception:  # the outermost loop of a view: a bug in it must not take the writers along
                failures += 1
                if failures == 1:
                    log.exception(
                        "projection stands still", extra={"projection": self._name, "position": self.position}
                    )
            else:
                if failures:
                    log.info("projection goes on", extra={"projection": self._name, "failures": failures})
                failures = 0
                await self._wait(linger=advanced)
                continue
            await self._clock.sleep(FAILED_SECONDS)

    async def step(self) -> bool:
        """Applies the next events; False when there were none, or somebody else does it.

        Raises what is not one stream's fault.
        """
        began = self._clock.monotonic()
        seen = await self._fed_by_another()
        stretch, aside = seen or await self._feeding.advance()
        metrics.PARKED.labels(f"quarantined streams of {self._name}").set(aside.count)
        behind.tell(f"quarantined streams of {self._name}", aside.oldest_seconds, self._clock)
        self._progress.note(began, stretch)
        self._is_idle = stretch.reached >= stretch.newest and not aside.count
        async with self._moved:
            self.position = stretch.reached
            self._moved.notify_all()
        return bool(stretch.events)

    def _is_wanted(self) -> bool:
        """Whether this process is to feed the view: for all, or for a reader of its own."""
        return self._leads() or self._awaited > 0

    async def _fed_by_another(self) -> tuple[Stretch, Aside] | None:
        """How the view is, if somebody else has brought it further since this process saw it: then it need not.

        Who has just begun feeds it in any case: it may be able to do what others were not.
        """
        if self._is_wanted() or self.position == START:
            return None
        seen = await self._feeding.seen()
        return seen if seen[0].reached > self.position else None

    async def wait_for(self, position: int, seconds: float) -> bool:
        """Whether the view reached the position within the time. Raises Invalid for one that nobody can have got."""
        if self.position >= position:
            return True
        async with self._database.read() as connection:
            if position > await PostgresEventStore(connection).newest():
                raise not_ours(position)
        self._awaited += 1
        self._hurried.set()
        self.nudge()
        try:
            async with asyncio.timeout(seconds), self._moved:
                await self._moved.wait_for(lambda: self.position >= position)
        except TimeoutError:
            return False
        finally:
            self._awaited -= 1
        return True

    async def _wait(self, linger: bool) -> None:
        """Lingers after a round, then waits to be nudged; who waits for a position ends either."""
        if not linger and not self._is_wanted():
            await _set_within(self._hurried, IDLE_SECONDS)
            self._hurried.clear()
            return
        if linger:
            await _set_within(self._hurried, LINGER_SECONDS)
        if not self._hurried.is_set():
            await _set_within(self._nudged, IDLE_SECONDS if self._is_idle else POLL_SECONDS)
        self._nudged.clear()
        self._hurried.clear()


async def _set_within(event: asyncio.Event, seconds: float) -> None:
    try:
        async with asyncio.timeout(seconds):
            await event.wait()
    except TimeoutError:
        return


def _traced(view: str, apply: Apply) -> Apply:
    """Wrap `apply` so that each event gets a span `project <type>` in the trace that recorded the event.

    A batch that fails is applied again, so its spans are not exported.
    """

    async def traced(connection: Connection, events: Sequence[Recorded]) -> None:
        spans = [
            start_child(f"project {one.type}", restore_context(one.traceparent), attributes={names.PROJECTION: view})
            for one in events
        ]
        with use_context(batch_context(spans)):
            await apply(connection, events)
        for span in spans:
            span.end()

    return traced
