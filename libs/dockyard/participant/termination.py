"""The termination protocol: a participant asks the coordinator about its expired holds and prepared transactions.

A participant never decides alone. Releasing a hold is unsafe while a confirm may still arrive, and keeping it forever
after a coordinator crash blocks the resource. The hold therefore stays until any replica of the coordinator returns the
outcome, which it has committed first (`dockyard.saga.outcome_service`). See docs/coordination.md.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from contextlib import suppress
from enum import StrEnum
from typing import Any, NamedTuple, Protocol

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.execution_mode import ExecutionMode
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.execution.barrier import Operation
from dockyard.participant.action import Action
from dockyard.participant.action_command import ActionCommand
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.telemetry.logs import get_logger
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc

COORDINATOR_TIMEOUT_SECONDS = 5.0
# The number of distributed transactions in one request to the coordinator.
PAGE_SIZE = 100
# How long the next page waits for the confirms and cancels of this one. Slower ones continue in the background.
PAGE_WAIT_SECONDS_MAX = 1.0
# Few, so that handlers that keep failing or hanging leave the database connections to other work.
CONCURRENT_RETRIES_MAX = 4
BACKOFF_SECONDS_MAX = 10.0
# While a service has no holds, its checks are up to this many times further apart.
IDLE_INTERVAL_FACTOR = 5

# A hold without a coordinator is left to the client that created it.
SELECT_GROUPS = text(
    "SELECT coordinator, mode, min(expires_at) < now() FROM dockyard.holds"
    " WHERE coordinator <> '' GROUP BY coordinator, mode"
)
SELECT_EXPIRED = text(
    """
    SELECT DISTINCT transaction_id FROM dockyard.holds
     WHERE expires_at < now() AND coordinator = :coordinator AND mode = :mode AND transaction_id > :after
     ORDER BY transaction_id LIMIT :limit
    """
)
SELECT_STEPS = text(
    "SELECT action, step FROM dockyard.holds WHERE transaction_id = :transaction_id AND coordinator = :coordinator"
    " AND mode = :mode ORDER BY step"
)

log = get_logger(__name__)


class CoordinatorOutcome(StrEnum):
    """The coordinator's decision about a distributed transaction: confirm, cancel or not yet decided."""

    CONFIRM = "confirm"
    CANCEL = "cancel"
    UNDECIDED = "undecided"


OUTCOME_TO_PROTO: Mapping[CoordinatorOutcome, coordination_pb2.Outcome.ValueType] = {
    CoordinatorOutcome.CONFIRM: coordination_pb2.OUTCOME_CONFIRM,
    CoordinatorOutcome.CANCEL: coordination_pb2.OUTCOME_CANCEL,
    CoordinatorOutcome.UNDECIDED: coordination_pb2.OUTCOME_UNDECIDED,
}


def parse_outcome(value: int) -> CoordinatorOutcome:
    """Convert a protobuf outcome to `CoordinatorOutcome`. A newer coordinator's unknown value is `UNDECIDED`."""
    return next((key for key, known in OUTCOME_TO_PROTO.items() if known == value), CoordinatorOutcome.UNDECIDED)


# Tries to abort the sagas with the given ids, and returns the outcomes that are then stored.
AbortSagas = Callable[[Sequence[str]], Awaitable[Mapping[str, CoordinatorOutcome]]]
DecisionPolicy = Callable[[AbortSagas, Sequence[str]], Awaitable[Mapping[str, CoordinatorOutcome]]]


async def cancel_durably(abort: AbortSagas, transaction_ids: Sequence[str]) -> Mapping[str, CoordinatorOutcome]:
    """Decide undecided distributed transactions by aborting them: the default of `SafeguardFactories.decide`."""
    return await abort(transaction_ids)


class OutcomeSource(Protocol):
    """A coordinator as a participant sees it, in another service or in its own.

    The methods raise `UnavailableError` or `InDoubtError` if the coordinator does not respond.
    """

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        """Return the outcome of each distributed transaction in order. The coordinator tries to cancel undecided ones.

        A decision is durable before it is returned. `UNDECIDED` means that no decision could be made now.
        """
        ...

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Return those of the distributed transactions whose records may be purged. This changes nothing."""
        ...

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        """Return the first ids above `after` and up to `upto` whose records may not be purged, in ascending order."""
        ...

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        """Durably tell the coordinator that pending actions of these distributed transactions have their results."""
        ...


class CoordinatorClient:
    """The `OutcomeSource` that calls another service through gRPC."""

    def __init__(self, peer: GrpcServiceClient) -> None:
        self._peer = peer
        self._stub = peer.stub(coordination_pb2_grpc.CoordinatorServiceStub)

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        """Request the outcomes. The call bypasses the circuit breaker, because its result releases locks and holds."""
        request = coordination_pb2.ResolveRequest(transaction_ids=transaction_ids)
        response = await self._peer.send(self._stub.Resolve, request, COORDINATOR_TIMEOUT_SECONDS)
        if len(response.outcomes) != len(transaction_ids):
            raise InDoubtError(
                f"the coordinator returned {len(response.outcomes)} outcomes for {len(transaction_ids)} transactions"
            )
        return [parse_outcome(value) for value in response.outcomes]

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        """Request the ids of those transactions that have ended."""
        request = coordination_pb2.ListEndedRequest(transaction_ids=transaction_ids)
        response = await self._peer.read(self._stub.ListEnded, request, COORDINATOR_TIMEOUT_SECONDS)
        return tuple(response.transaction_ids)

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        """Request one page of the transactions in a range whose records may not be purged."""
        request = coordination_pb2.ListRetainedRequest(after=after, upto=upto)
        response = await self._peer.read(self._stub.ListRetained, request, COORDINATOR_TIMEOUT_SECONDS)
        return tuple(response.transaction_ids)

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        """Ask the coordinator to repeat the transactions' pending commands."""
        request = coordination_pb2.WakeRequest(transaction_ids=transaction_ids)
        await self._peer.send(self._stub.Wake, request, COORDINATOR_TIMEOUT_SECONDS)


class CoordinatorDirectory:
    """The coordinators of a running service: its peers, and itself if it coordinates distributed transactions."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._coordinators: dict[str, OutcomeSource] = {}

    def add(self, name: str, coordinator: OutcomeSource) -> None:
        """Use `coordinator` instead of a gRPC client for the peer `name`."""
        self._coordinators[name] = coordinator

    def get(self, name: str) -> OutcomeSource:
        """Return a coordinator. Raises `UnavailableError` if the settings have no address for it."""
        if name not in self._coordinators:
            if name not in self._context.settings.peers:
                raise UnavailableError(
                    f"the address of the coordinator {name} is unknown: add it to the peers of {self._context.name}"
                )
            self._coordinators[name] = CoordinatorClient(self._context.grpc_client(name))
        return self._coordinators[name]


class _ExpiredHolds(NamedTuple):
    coordinator: str
    mode: ExecutionMode
    transaction_id: str


class HoldResolver:
    """A background task that confirms or cancels expired holds and prepared transactions, as their coordinators decide.

    Each coordinator and mode is polled separately. A coordinator that is down therefore delays only its own holds, and
    a reservation that waits for a row of a prepared transaction does not delay the resolution of that transaction. Each
    decided distributed transaction has its own task, so one whose handler fails or hangs does not stop the others.
    """

    def __init__(
        self,
        context: ServiceContext,
        get_action: Callable[[str], Action[Any, Any]],
        execute: Callable[[ActionCommand], Awaitable[object]],
    ) -> None:
        self._context = context
        self._get_action = get_action
        self._execute = execute
        self._in_flight: set[_ExpiredHolds] = set()
        self._retry_slots: dict[ExecutionMode, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(CONCURRENT_RETRIES_MAX)
        )

    async def run(self) -> None:
        """Resolve expired holds until cancelled."""
        started: set[tuple[str, str]] = set()
        self._in_flight.clear()  # A task that was cancelled before it started has not removed its entry.
        async with asyncio.TaskGroup() as tasks:
            while True:
                groups: Sequence[Any] = ()
                # An outage is not logged here: the components that need the database already report it.
                with suppress(UnavailableError):
                    groups = await self._list_groups()
                for coordinator, mode, has_expired in groups:
                    if has_expired and (coordinator, mode) not in started:
                        started.add((coordinator, mode))
                        tasks.create_task(self._poll_forever(coordinator, ExecutionMode(mode), tasks))
                await (self._sleep(failures=0) if groups else self._sleep_while_idle())

    async def poll(self, coordinator: str, mode: ExecutionMode, tasks: asyncio.TaskGroup) -> None:
        """Ask a coordinator about all its expired holds, page by page, and apply each decision in a task of `tasks`.

        Raises:
            DockyardError: If the database or the coordinator does not respond, or the coordinator refuses the request.
        """
        after = ""
        while transaction_ids := await self._list_expired(coordinator, mode, after):
            after = transaction_ids[-1]
            page = [_ExpiredHolds(coordinator, mode, transaction_id) for transaction_id in transaction_ids]
            if waiting := [expired for expired in page if expired not in self._in_flight]:
                await self._resolve_page(coordinator, waiting, tasks)

    async def _poll_forever(self, coordinator: str, mode: ExecutionMode, tasks: asyncio.TaskGroup) -> None:
        failures = 0
        while True:
            try:
                await self.poll(coordinator, mode, tasks)
            except DockyardError as error:
                failures += 1
                if failures == 1:
                    extra = {"coordinator": coordinator, "error": error.message}
                    log.warning("hold resolver poll failed; retrying with backoff", extra=extra)
            else:
                failures = 0
            await self._sleep(failures)

    async def _resolve_page(self, coordinator: str, page: Sequence[_ExpiredHolds], tasks: asyncio.TaskGroup) -> None:
        source = self._context.get(CoordinatorDirectory).get(coordinator)
        outcomes = await source.resolve([expired.transaction_id for expired in page])
        started = []
        for expired, outcome in zip(page, outcomes, strict=True):
            if outcome is not CoordinatorOutcome.UNDECIDED:
                self._in_flight.add(expired)
                started.append(tasks.create_task(self._apply_until_done(expired, outcome)))
        if started:
            await asyncio.wait(started, timeout=PAGE_WAIT_SECONDS_MAX)

    async def _apply_until_done(self, expired: _ExpiredHolds, outcome: CoordinatorOutcome) -> None:
        """Retry with backoff until the transaction has no holds left. A decision never changes."""
        failures = 0
        try:
            is_applied = await self._try_to_apply(expired, outcome)
            while not is_applied:
                failures += 1
                await self._sleep(failures)
                async with self._retry_slots[expired.mode]:
                    is_applied = await self._try_to_apply(expired, outcome)
        finally:
            self._in_flight.discard(expired)

    async def _try_to_apply(self, expired: _ExpiredHolds, outcome: CoordinatorOutcome) -> bool:
        extra = {"transaction_id": expired.transaction_id, "outcome": outcome.value}
        try:
            await self._apply(expired, Operation.CONFIRM if outcome is CoordinatorOutcome.CONFIRM else Operation.UNDO)
        except DockyardError as error:
            log.warning("hold resolver could not apply an outcome", extra={**extra, "error": error.message})
            return False
        except Exception:  # A bug that affects one transaction must not stop the others.
            log.exception("hold resolver failed unexpectedly to apply an outcome", extra=extra)
            return False
        log.info("expired hold resolved", extra=extra)
        return True

    async def _apply(self, expired: _ExpiredHolds, operation: Operation) -> None:
        """Confirm or cancel all holds of a distributed transaction. The coordinator's commands are then duplicates."""
        coordinator, mode, transaction_id = expired
        async with self._context.database.read() as connection:
            steps = await connection.execute(
                SELECT_STEPS, {"transaction_id": transaction_id, "coordinator": coordinator, "mode": mode.value}
            )
        for name, step in steps:
            action = self._get_action(name)
            await self._execute(
                ActionCommand(action, transaction_id, operation, step=step, mode=mode, coordinator=coordinator)
            )

    async def _list_groups(self) -> Sequence[Any]:
        async with self._context.database.read() as connection:
            return await connection.execute(SELECT_GROUPS)

    async def _list_expired(self, coordinator: str, mode: ExecutionMode, after: str) -> Sequence[str]:
        values = {"coordinator": coordinator, "mode": mode.value, "after": after, "limit": PAGE_SIZE}
        async with self._context.database.read() as connection:
            return (await connection.execute(SELECT_EXPIRED, values)).column()

    async def _sleep(self, failures: int) -> None:
        interval_seconds = self._context.settings.hold_resolve_interval_seconds
        backoff_seconds = min(interval_seconds * 2 ** min(failures, 10), BACKOFF_SECONDS_MAX)
        await self._context.clock.sleep(max(interval_seconds, backoff_seconds))

    async def _sleep_while_idle(self) -> None:
        """Sleep longer, but not beyond the time at which a new hold with a default timeout could expire."""
        settings = self._context.settings
        interval_seconds = settings.hold_resolve_interval_seconds
        timeout_seconds = min(settings.hold_timeout_seconds, settings.prepared_tx_resolve_after_seconds)
        seconds = min(IDLE_INTERVAL_FACTOR * interval_seconds, timeout_seconds)
        await self._context.clock.sleep(max(interval_seconds, seconds))
