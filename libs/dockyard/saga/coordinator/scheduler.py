"""The scheduler, which claims runnable sagas for a replica, up to a concurrency limit for each kind.

A saga is runnable if it is new, if its wait has ended, if an operator has resumed it, or if its owner has failed. Until
a replica has room, it is only a row. Each kind of saga (its name) has its own limit, so no kind delays another. An
urgent saga, which has a hold or must compensate, does not wait for that limit. Large sagas reach a limit in bytes
first. A saga that takes turns by its business key is runnable once it has got its turn.

The query only finds candidates. The claim is the driver's first log entry, and if two replicas write one, the log
accepts the first. See docs/explanation/coordination.md and docs/operate/replicas.md.
"""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from contextvars import Context

import msgspec

from dockyard.clock import Clock, IdGenerator
from dockyard.cluster.membership import ClusterMembership
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.jobs.suspects import UNGUARDED, AttemptGuard
from dockyard.saga.declaration.definition import SagaPlan
from dockyard.saga.driver import DriverContext, LocalStepCommitter, SagaDriver
from dockyard.saga.log.entries import CANCEL_REQUESTED, CancelRequested
from dockyard.saga.log.interface import (
    MAX_RUNNING_BYTES,
    PARKED,
    RUNNING,
    LogConflictError,
    Room,
    SagaInstance,
    SagaLog,
    StoredSaga,
)
from dockyard.saga.log.writer import LogWriter
from dockyard.saga.state_machine import COMPENSATED, COMPLETED, SagaState
from dockyard.saga.steps.invoker import StepInvoker
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import restore_context, use_context

# The number of sagas of one kind that a process runs at once, including urgent ones. Each takes about 10 KiB.
MAX_IN_FLIGHT = 2000
POLL_INTERVAL_SECONDS = 0.5
# A replica leaves a saga alone for this long after it has failed to drive it, or to decode it.
RETRY_SECONDS = 2.0
UNDECODABLE_SECONDS = 10.0
REJOIN_DELAY_SECONDS = 1.0
# A replica passes a key's turn on when it starts or ends a saga. This interval covers a crash just then.
ALL_TURNS_INTERVAL_SECONDS = 5.0

log = get_logger(__name__)


class SagaScheduler:
    """The scheduler of one replica's sagas. Run `run` as a background task. Any number of replicas may share a log.

    Args:
        sagas: Every saga definition, including older versions that may still have unfinished instances.
        invoker: Attempts the steps.
        saga_log: The durable store of sagas and their entries.
        membership: Provides this process's lease and fencing token, and the list of live replicas.
        clock: The source of time and delays.
        max_in_flight: The most sagas of one kind that this process runs at once, whatever their `max_concurrency`.
        on_stop: Called when a saga has ended, waits or is parked, after that entry is durable.
        can_run: Returns False for a stored saga that this process should leave to another replica for now.
        committer: Commits a step together with its log entries, if both are in the same database.
        guard: Counts the crashes during the first attempts after a takeover, so that a saga that causes them is parked.

    Attributes:
        drivers: The sagas that this process is running, by id.
    """

    def __init__(  # noqa: PLR0913  (independent keyword-only options)
        self,
        sagas: Sequence[SagaPlan],
        invoker: StepInvoker,
        saga_log: SagaLog,
        membership: ClusterMembership,
        clock: Clock,
        *,
        max_in_flight: int = MAX_IN_FLIGHT,
        on_stop: Callable[[SagaInstance, SagaState], None] = lambda instance, state: None,
        can_run: Callable[[StoredSaga], bool] = lambda stored: True,
        committer: LocalStepCommitter | None = None,
        guard: AttemptGuard = UNGUARDED,
    ) -> None:
        for saga in sagas:
            for outcome in (COMPLETED, COMPENSATED, PARKED):
                metrics.SAGAS_FINISHED.labels(saga.name, outcome)

        self._plans = {(saga.name, saga.version): saga for saga in sagas}
        # The versions of a saga share the limit of the newest.
        self._limits = {
            name: min(plan.max_concurrency, max_in_flight)
            for (name, _), plan in sorted(self._plans.items())
        }
        self._max_in_flight = max_in_flight

        writer = LogWriter(saga_log, membership, clock, max_in_flight * max(len(self._limits), 1))
        replica = IdGenerator(clock).new("run")
        self._context = DriverContext(replica, invoker, writer, committer, clock, on_stop, guard)

        self._log = saga_log
        self._membership = membership
        self._clock = clock
        self._can_run = can_run

        self._group: asyncio.TaskGroup | None = None
        self.drivers: dict[str, SagaDriver] = {}
        self._counts: Counter[str] = Counter()
        # The sizes that the running sagas had at their claim, by kind and urgency.
        self._bytes: Counter[tuple[str, bool]] = Counter()
        # The kinds that may have sagas waiting for their turn.
        self._backlogged: set[str] = set()
        self._skipped_until: dict[str, float] = {}
        self._new_owners_until: dict[int, float] = {}
        self._changed_turns: set[str] = set()
        self._all_turns_at = 0.0
        self._should_poll = asyncio.Event()

    async def run(self) -> None:
        """Join the cluster of replicas and run sagas until cancelled, joining again whenever the lease is lost."""
        while True:
            try:
                await self._membership.join()
                await self._run_as_member()
            except* (UnavailableError, InDoubtError) as errors:
                log.warning(
                    "saga scheduler paused; rejoining the cluster",
                    extra={"error": str(errors.exceptions[0])},
                )
            await self._clock.sleep(REJOIN_DELAY_SECONDS)

    async def drain(self) -> None:
        """Finish the log write in flight and release the lease, so that other replicas take over the sagas."""
        await self._context.writer.drain()
        await self._membership.leave()

    def offer(self, instances: Sequence[SagaInstance]) -> None:
        """Run sagas that this process has just stored, without the query, unless they must wait for their turn."""
        for instance in instances:
            if instance.turn:
                self._pass_turn_soon(instance.turn)
            elif instance.saga in self._backlogged or not self._room(instance.saga).ordinary:
                self._backlogged.add(instance.saga)
                self._poll_if_room(instance.saga)
            else:
                size_bytes = len(msgspec.json.encode(instance.input))
                self._start(StoredSaga(instance, RUNNING, (), size_bytes=size_bytes))

    def poll_soon(self) -> None:
        """Look for runnable sagas now, because a committed transaction has made one runnable."""
        self._should_poll.set()

    def request_cancel(self, saga_id: str, reason: str, code: str = CANCEL_REQUESTED) -> None:
        """Make a saga compensate if this process is running it, unless its pivot may have been applied."""
        if driver := self.drivers.get(saga_id):
            driver.request_cancel(CancelRequested(reason, code))

    async def _run_as_member(self) -> None:
        """Run sagas until the lease is lost, which raises `UnavailableError` inside an `ExceptionGroup`."""
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                group.create_task(self._poll_when_asked())
                group.create_task(self._ask_periodically())
                try:
                    await self._membership.keep_alive()
                finally:
                    self._group = None
        finally:
            self.drivers.clear()
            self._counts.clear()
            self._bytes.clear()

    async def _ask_periodically(self) -> None:
        while True:
            self.poll_soon()
            await self._clock.sleep(POLL_INTERVAL_SECONDS)

    async def _poll_when_asked(self) -> None:
        while True:
            await self._should_poll.wait()
            self._should_poll.clear()
            try:
                await self._poll()
            except (UnavailableError, InDoubtError) as error:
                log.warning("search for runnable sagas failed", extra={"error": error.message})
                await self._clock.sleep(RETRY_SECONDS)

    async def _poll(self) -> None:
        """Start as many runnable sagas as there is room for, the longest due first."""
        await self._pass_turns()

        now = self._clock.monotonic()
        self._skipped_until = {
            saga_id: until for saga_id, until in self._skipped_until.items() if until > now
        }

        rooms = {kind: self._room(kind) for kind in self._limits}
        excluded_ids = [*self.drivers, *self._skipped_until]
        found = await self._log.find_runnable(rooms, self._other_owners(), excluded_ids)

        ordinary = [stored for stored in found.values() if stored and not stored.is_urgent]
        self._backlogged = {kind for kind, room in rooms.items() if _fills(ordinary, kind, room)}

        for saga_id, stored in found.items():
            if (
                stored is None
                or _key(stored.instance) not in self._plans
                or not self._can_run(stored)
            ):
                self._skipped_until[saga_id] = now + UNDECODABLE_SECONDS
                # It used up a row of the query's limit, so more sagas may be runnable.
                self.poll_soon()
            elif not self._is_alive(stored.instance.owner_token):
                self._start(stored)

    def _pass_turn_soon(self, turn: str) -> None:
        self._changed_turns.add(turn)
        self.poll_soon()

    async def _pass_turns(self) -> None:
        turns = self._changed_turns
        self._changed_turns = set()

        now = self._clock.monotonic()
        if now >= self._all_turns_at:
            self._all_turns_at = now + ALL_TURNS_INTERVAL_SECONDS
            await self._log.pass_turns(None)
        elif turns:
            await self._log.pass_turns(turns)

    def _room(self, kind: str) -> Room:
        count = self._counts[kind]
        ordinary_bytes = MAX_RUNNING_BYTES - self._bytes[kind, False]
        urgent_bytes = MAX_RUNNING_BYTES - self._bytes[kind, True]

        ordinary = max(self._limits[kind] - count, 0) if ordinary_bytes > 0 else 0
        urgent = self._max_in_flight - count if urgent_bytes > 0 else 0
        return Room(ordinary, urgent, ordinary_bytes, urgent_bytes)

    def _poll_if_room(self, kind: str) -> None:
        if kind in self._backlogged and self._room(kind).ordinary:
            self.poll_soon()

    def _other_owners(self) -> Collection[int]:
        """Return the fencing tokens of the other replicas that count as alive."""
        highest = self._membership.highest_token
        self._new_owners_until = {
            token: until for token, until in self._new_owners_until.items() if token > highest
        }
        return [*self._membership.peer_tokens, *filter(self._is_alive, self._new_owners_until)]

    def _is_alive(self, token: int) -> bool:
        """Return whether a token belongs to another replica that counts as alive."""
        if token <= self._membership.highest_token:
            return token in self._membership.peer_tokens

        # It joined after this replica last renewed its lease. The next renewal lists it if it is alive.
        now = self._clock.monotonic()
        return now < self._new_owners_until.setdefault(token, now + self._membership.ttl_seconds)

    def _start(self, stored: StoredSaga) -> None:
        instance = stored.instance
        token = self._membership.token
        plan = self._plans[_key(instance)]
        room = self._room(instance.saga)
        free_slots = room.urgent if stored.is_urgent else room.ordinary

        if not free_slots:
            self._backlogged.add(instance.saga)
        elif self._group is not None and token and instance.saga_id not in self.drivers:
            driver = SagaDriver(self._context, plan, stored, token)
            self.drivers[instance.saga_id] = driver
            self._counts[instance.saga] += 1
            self._bytes[instance.saga, stored.is_urgent] += stored.size_bytes
            metrics.SAGAS_RUNNING.set(len(self.drivers))

            # A turn after a crash has none of the request's context variables, so the first one must not have them.
            self._group.create_task(self._drive(driver, stored), context=Context())

    async def _drive(self, driver: SagaDriver, stored: StoredSaga) -> None:
        """Run one turn of a saga. An error stops only this saga, which stays runnable."""
        instance = stored.instance
        try:
            await driver.run()
        except* Exception as errors:  # noqa: BLE001
            # The outermost loop of one saga: a bug here must not stop the other sagas.
            self._skipped_until[instance.saga_id] = self._clock.monotonic() + RETRY_SECONDS
            with use_context(restore_context(instance.traceparent)):
                _log_stop(instance, errors)
        finally:
            del self.drivers[instance.saga_id]
            self._counts[instance.saga] -= 1
            self._bytes[instance.saga, stored.is_urgent] -= stored.size_bytes
            metrics.SAGAS_RUNNING.set(len(self.drivers))
            self._poll_if_room(instance.saga)
            if instance.turn and driver.has_ended:
                self._pass_turn_soon(instance.turn)


def _fills(found: Sequence[StoredSaga], kind: str, room: Room) -> bool:
    """Return whether the ordinary sagas that a search has found use up a kind's room, so that more may be waiting."""
    sizes = [stored.size_bytes for stored in found if stored.instance.saga == kind]
    return len(sizes) >= room.ordinary or sum(sizes) >= room.ordinary_bytes


def _key(instance: SagaInstance) -> tuple[str, int]:
    return instance.saga, instance.version


def _log_stop(instance: SagaInstance, errors: ExceptionGroup[Exception]) -> None:
    """Log the error that has ended a saga's turn."""
    extra = {"saga_id": instance.saga_id, "saga": instance.saga}
    match errors.exceptions[0]:
        case LogConflictError():
            log.info("saga left to its new owner", extra=extra)
        case DockyardError(message=message):
            log.warning(
                "saga stopped; a replica will take it over", extra={**extra, "error": message}
            )
        case _:
            log.error(
                "saga failed unexpectedly; a replica will take it over",
                extra=extra,
                exc_info=errors,
            )
