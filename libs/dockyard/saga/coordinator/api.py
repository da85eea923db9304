"""The public API that starts, signals, aborts, awaits and inspects sagas."""

import asyncio
import re
from collections.abc import Callable, Mapping, Sequence
from types import EllipsisType
from typing import Any, NamedTuple

from sqlalchemy import (
    Exists,
    ScalarSelect,
    SQLColumnExpression,
    Text,
    column,
    exists,
    literal_column,
    select,
    table,
)

from dockyard.admin.transactions import DistributedTransactionAdmin
from dockyard.admin.types import DistributedTransactionSource, Timeline
from dockyard.clock import is_sortable_id
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.transaction_guard import forbid_inside_transaction
from dockyard.errors import InDoubtError
from dockyard.execution_mode import ExecutionMode
from dockyard.idempotency.barrier import Operation
from dockyard.participant.action import Action
from dockyard.participant.termination import CoordinatorDirectory
from dockyard.process.failpoints import declare_failpoints
from dockyard.redaction import redact, redact_code
from dockyard.request.metadata import Deadline, current_request
from dockyard.saga.coordinator.outcome_service import OutcomeService
from dockyard.saga.coordinator.runtime import CoordinatorRuntime, NewSaga
from dockyard.saga.coordinator.versions import register_sagas
from dockyard.saga.declaration.builder import (
    Saga,
    WaitStep,
    compile_saga,
    encode_signal,
    list_versions,
)
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import (
    TIMEOUT_SECONDS,
    InvalidSagaDefinitionError,
    RemoteActivity,
    SagaPlan,
)
from dockyard.saga.declaration.run import SagaStatus, to_abort_failure, transaction_id_of
from dockyard.saga.log.writer import saga_failpoints
from dockyard.saga.steps.invoker import ActivityAttempt
from dockyard.saga.steps.undo_other_saga import check_undo_steps, undoes_first_saga
from dockyard.saga.steps.waits import SignalOutcome
from dockyard.transaction import Transaction, must_be_awaited
from dockyard.validation import TRANSACTION_ID

# The alias tells it from an application's table of the same name.
SAGAS = table(
    "sagas",
    column("saga_id", Text),
    column("status", Text),
    column("parked_reason", Text),
    schema="dockyard",
).alias("dockyard_sagas")
SUFFIX_PATTERN = re.compile(r"(/[A-Za-z0-9_-]{1,40}){0,4}")


class RunningCoordinator(NamedTuple):
    """The parts of a coordinator that exist while its service runs."""

    runtime: CoordinatorRuntime
    outcomes: OutcomeService
    admin: DistributedTransactionAdmin


class Coordinator:
    """A service's access to its sagas. `Service.coordinator` returns it."""

    def __init__(
        self,
        sagas: Mapping[tuple[str, int], CompiledSaga],
        running: Callable[[], RunningCoordinator],
    ) -> None:
        self._sagas = sagas
        self._running = running

    async def run[InputT](
        self,
        saga: Saga[InputT],
        saga_input: InputT,
        *,
        key: str | EllipsisType | None = ...,
        fingerprint: object = None,
        wait_seconds: float = 5.0,
        business_key: str = "",
    ) -> SagaStatus:
        """Start a saga once for each idempotency key, wait for it as `wait` does, and return its status.

        Use `start` instead if the saga must commit together with other writes.

        Args:
            saga: One of the sagas that were passed to `Service.coordinator`.
            saga_input: The value that the steps get as `run.input`.
            key: The client's idempotency key. A later request from the same caller with the same key gets the status
                of the first one's saga. Keys are kept for `IDEMPOTENCY_KEY_RETENTION_DAYS`, and until the saga has
                ended. Each saga has its own keys, which its variants share. With None, every call starts a saga.
                A route that declares `IdempotencyKey` must pass this argument. Elsewhere it defaults to None.
            fingerprint: The content that must be equal in requests with one key, as for a command. Defaults to the
                input.
            wait_seconds: How long to wait for the saga. Defaults to 5. With 0, this returns once the saga is stored.
            business_key: What the saga is about. See `start`. It is not the idempotency key.

        Raises:
            IdempotencyKeyReusedError: If the key was used with a different request.
            InvalidRequestError: If the input is over 1 MiB, or has a NUL character, which PostgreSQL cannot store.
            UnavailableError: If this call has started nothing. Retry.
            InDoubtError: If the saga may have started. Retry with the same key.
            RuntimeError: If the caller is inside a transaction.
        """
        forbid_inside_transaction(
            f"run the saga {saga.name}", "write `sagas.start(tx, saga, saga_id, input)`"
        )
        if key is ... and current_request().has_idempotency_key:
            raise TypeError(
                "this route declares `IdempotencyKey`: pass `key=key` to `sagas.run`, or else `key=None`"
            )

        runtime = self._running().runtime
        saga_id = runtime.context.ids.new("saga")
        new = NewSaga.of(self._find(saga, saga_id), saga_id, saga_input, business_key)
        return await runtime.run(new, None if key is ... else key, fingerprint, wait_seconds)

    def start[InputT](
        self,
        tx: Transaction,
        saga: Saga[InputT],
        saga_id: str,
        saga_input: InputT,
        *,
        business_key: str = "",
    ) -> None:
        """Start a saga if and when `tx` commits. From then on it reaches an end or is parked, even after a crash.

        Args:
            tx: The transaction that stores the saga together with the caller's other writes.
            saga: One of the sagas that were passed to `Service.coordinator`.
            saga_id: A transaction id from `tx.new_id`. A later saga of the same distributed transaction adds a suffix,
                as in `f"{trip_id}/refund-2"`, and has its own effects. Repeating a start has no effect. The commit
                fails with `ConflictError` if the id belongs to another saga, or to one with another input.
            saga_input: The value that the steps get as `run.input`.
            business_key: What the saga is about, such as `account:42`, in up to 260 visible ASCII characters.
                Operators find sagas by it, and those of a saga with `one_per_key=True` take turns. No erasure removes
                it, so it must not be personal data.

        Raises:
            ValueError: If the coordinator does not have the saga, the id has another form, or a needed key is missing.
            InvalidRequestError: If the input is over 1 MiB, or has a NUL character, which PostgreSQL cannot store.
            UnavailableError: If this replica is cut off from a participant that another replica can reach.
        """
        new = NewSaga.of(self._find(saga, saga_id), saga_id, saga_input, business_key)
        tx.start_saga(new, lambda: self._running().runtime.start(tx, new))

    @must_be_awaited
    async def abort(self, tx: Transaction, saga_id: str, code: str, message: str) -> bool:
        """Make a saga compensate, on whichever replica it runs, unless it has reached its pivot.

        The decision and the saga's `on_abort` function commit with `tx`. The pivot cannot commit at the same time. A
        waiting saga stops waiting at once. A parked saga compensates only after an operator has resumed it. A saga
        whose first step is a pivot in another system can be aborted only while it waits for its business key.

        Args:
            tx: The transaction that records the decision. It locks the saga until it ends.
            saga_id: The id that was passed to `start` in an earlier transaction.
            code: A stable identifier of the reason, such as `cancel-requested`. It becomes `run.failure.code`, unless
                a step has already failed.
            message: The reason for humans. It is cut to 1,000 characters. It may be a user's own text, so traces
                leave it out, and the admin API shows it only with the scope `operator:events`.

        Returns:
            True if the saga will not complete, even if that was decided earlier. False if it is too late.

        Raises:
            NotFoundError: If there is no such saga.
            UnavailableError: If the saga is undecided, and this replica does not declare the steps it started with.
        """
        payloads = tx.unit.payloads
        failure = to_abort_failure(redact_code(code, payloads), redact(message, payloads))
        TRANSACTION_ID.check("saga_id", saga_id)
        return await self._running().runtime.abort(tx, saga_id, failure)

    @must_be_awaited
    async def signal[SignalT](
        self, tx: Transaction, saga_id: str, wait: WaitStep[SignalT], signal: SignalT
    ) -> SignalOutcome:
        """Send a signal to a saga's wait if and when `tx` commits, and return the outcome.

        Of a signal, the wait's timeout and an abort, the first one ends the wait. An abort that follows an accepted
        signal still stops the saga before its pivot. Another service sends an event or a command, whose handler in
        this service calls this method.

        Args:
            tx: The transaction that stores the signal. It locks the saga until it ends. Send the signal before `tx`
                changes a row that the pivot or `on_abort` changes: they lock the saga first, so the two could deadlock.
            saga_id: The id that was passed to `start` in an earlier transaction.
            wait: The result of `Saga.wait`. It also addresses the wait of the same name in another version.
            signal: The value that later steps get as `run[wait]`.

        Raises:
            NotFoundError: If there is no such saga, or its version has no such wait.
            TypeError: If `wait` is not a wait, or the signal has another type.
            InvalidRequestError: If the signal is over 1 MiB, or has a NUL character.
            UnavailableError: If this replica does not declare the steps that the saga started with.
        """
        TRANSACTION_ID.check("saga_id", saga_id)
        stored = encode_signal(wait, signal)
        return await self._running().runtime.signal(tx, saga_id, wait.name, stored)

    async def wait(self, saga_id: str, timeout_seconds: float) -> SagaStatus:
        """Wait until a saga has ended, is waiting or is parked, on whichever replica it runs, and return its status.

        Call it after the transaction that started or signalled the saga has committed. After `timeout_seconds`, or when
        the service shuts down, it returns the status `running` or `compensating`, and the saga continues.

        Raises:
            NotFoundError: If there is no such saga, or it was purged after the retention period.
            UnavailableError: If the status had to be read from the database, and that failed.
            RuntimeError: If the caller is inside a transaction, unless the timeout is 0.
        """
        if timeout_seconds > 0:
            forbid_inside_transaction("wait for a saga")

        runtime = self._running().runtime
        return await runtime.wait(TRANSACTION_ID.check("saga_id", saga_id), timeout_seconds)

    async def timeline(self, transaction_id: str) -> Timeline:
        """Return what a distributed transaction's sagas and participants have done, in order, with its trace id.

        A participant that does not respond within `audit_trail_timeout_seconds` is shown as unavailable.

        Raises:
            NotFoundError: If there is no such transaction.
        """
        return await self._running().admin.get_timeline(transaction_id)

    def parked_reason(self, transaction_id: SQLColumnExpression[str]) -> ScalarSelect[str]:
        """Return a SQL expression for the reason why a saga of a distributed transaction is parked, or NULL.

        Use it to show the reason in the service's own queries: `select(Trip, sagas.parked_reason(Trip.id))`.
        """
        # The ids of a transaction's sagas are its own id, and that id followed by "/", which sorts just before "0".
        in_transaction = SAGAS.c.saga_id.between(transaction_id, transaction_id.concat("0"))
        # A literal, so that the partial index applies.
        is_parked = SAGAS.c.status == literal_column("'parked'")

        return (
            select(SAGAS.c.parked_reason)
            .where(in_transaction, is_parked)
            .limit(1)
            .scalar_subquery()
        )

    def is_unfinished(self, saga_id: SQLColumnExpression[str] | str) -> Exists:
        """Return a SQL expression that is true while a saga is running, waiting, compensating or parked."""
        return exists().where(SAGAS.c.saga_id == saga_id, SAGAS.c.status != "ended")

    async def call[RequestT, ResultT](
        self,
        action: Action[RequestT, ResultT],
        transaction_id: str,
        request: RequestT,
        timeout_seconds: float = TIMEOUT_SECONDS,
    ) -> ResultT:
        """Call an action once, outside any saga: nothing logs, retries or compensates it.

        One of the coordinator's sagas must use the same participant. A repeated call with the same transaction id
        returns the first result.

        Raises:
            RejectedError: If the participant rejects the request.
            UnavailableError: If the call had no effect.
            InDoubtError: If the call may have taken effect.
            RuntimeError: If the caller is inside a transaction.
        """
        forbid_inside_transaction(f"call the action {action.name}", "make it a step of a saga")

        runtime = self._running().runtime
        timeout_seconds += runtime.context.settings.breakpoint_seconds
        deadline = Deadline.after(timeout_seconds, runtime.context.clock.monotonic())

        activity = RemoteActivity(action, action.name)
        encoded = action.request_codec.pack(request)
        attempt = ActivityAttempt(
            transaction_id, action.name, Operation.DO, 1, deadline, transaction_id, encoded
        )

        try:
            async with asyncio.timeout(timeout_seconds):
                result = await runtime.participants[action.participant].execute(activity, attempt)
        except TimeoutError:
            message = f"{action.participant} did not respond in time"
            raise InDoubtError(message, code="timeout") from None

        return action.result_codec.from_json(result)

    def _find(self, saga: Saga[Any], saga_id: str) -> CompiledSaga:
        compiled = self._sagas.get((saga.name, saga.version))
        if compiled is None:
            raise ValueError(
                f"version {saga.version} of saga {saga.name} was not passed to `service.coordinator`"
            )

        _check_saga_id(saga_id, compiled.plan)
        return compiled


async def open_coordinator(
    context: FrameworkContext,
    sagas: Mapping[tuple[str, int], CompiledSaga],
    source: DistributedTransactionSource | None,
    participants: Sequence[str],
) -> RunningCoordinator:
    """Create the coordinator at startup. Raises `StartupError` if its sagas would strand unfinished ones."""
    declared = await register_sagas(context, sagas)
    runtime = CoordinatorRuntime(context, declared)

    outcomes = OutcomeService(runtime, source)
    context.get(CoordinatorDirectory).add(context.name, outcomes)

    admin = DistributedTransactionAdmin(runtime, source, participants)
    return RunningCoordinator(runtime, outcomes, admin)


def compile_sagas(
    coordinator: str, sagas: Sequence[Saga[Any]], choreographed: Sequence[Action[Any, Any]]
) -> dict[tuple[str, int], CompiledSaga]:
    """Compile a service's sagas, and return them by name and version. Raises `InvalidSagaDefinitionError`."""
    compiled: dict[tuple[str, int], CompiledSaga] = {}
    for saga in sagas:
        for version in list_versions(saga):
            if (saga.name, version) in compiled:
                raise InvalidSagaDefinitionError(
                    f"version {version} of saga {saga.name} is declared twice"
                )
            compiled[saga.name, version] = compile_saga(saga, coordinator, version)
            declare_failpoints(*saga_failpoints(compiled[saga.name, version].plan))

    check_undo_steps([saga.plan for saga in compiled.values()], choreographed)
    return compiled


def _check_saga_id(saga_id: str, plan: SagaPlan) -> None:
    transaction_id = transaction_id_of(saga_id)
    has_valid_suffix = SUFFIX_PATTERN.fullmatch(saga_id, len(transaction_id))
    if not (is_sortable_id(transaction_id) and has_valid_suffix):
        raise ValueError(
            f"a saga id must be a result of `tx.new_id(prefix)` with an optional `/suffix`, not {saga_id!r}:"
            " the time in the id tells when its records may be purged"
        )

    if saga_id != transaction_id and plan.mode is not ExecutionMode.IMMEDIATE:
        raise ValueError(
            f"the id of a TCC or two-phase transaction cannot have a suffix, as {saga_id!r} does"
        )
    if saga_id == transaction_id and undoes_first_saga(plan):
        raise ValueError(
            f'saga {plan.name} undoes another saga, so its id must be that saga\'s with a suffix, as in "ID/cancel",'
            f" and not {saga_id!r}"
        )
