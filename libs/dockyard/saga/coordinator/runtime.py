"""The running coordinator: its scheduler and participants, and starting, signalling, aborting and awaiting sagas."""

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import msgspec
from opentelemetry.context import get_current
from sqlalchemy import text

from dockyard.batching.cohorts import CohortScheduler
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.context.watcher import Watcher
from dockyard.db.backlog_monitor import POLL_INTERVAL_SECONDS, BacklogMonitor
from dockyard.db.batch_sql import bigint_arrays, text_arrays
from dockyard.db.purge import PurgeTask
from dockyard.errors import (
    ROLLOUT_WAIT_SECONDS,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    UnavailableError,
)
from dockyard.grpc.client import describe_address
from dockyard.handlers.signatures import name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.jobs.suspects import Suspects
from dockyard.participant.action import Action
from dockyard.participant.grpc_commands import RPC_ATTRIBUTES
from dockyard.participant.registered_actions import ParticipantRuntime
from dockyard.payload_notes import Payload, split_note, with_note
from dockyard.payloads import MAX_SAGA_VALUE_BYTES, check_size, contains_nul
from dockyard.personal_data import marked_keys, require_subjects
from dockyard.redaction import redact, redact_code
from dockyard.saga.coordinator.direct_start import DirectStarter
from dockyard.saga.coordinator.isolation_detector import IsolationDetector
from dockyard.saga.coordinator.scheduler import SagaScheduler
from dockyard.saga.coordinator.versions import DeclaredSagas
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import EXTERNAL, FINDER, LOCAL, WAIT, Activity, Decision
from dockyard.saga.declaration.run import Failure, SagaStatus, transaction_id_of
from dockyard.saga.log import decisions
from dockyard.saga.log.entries import COORDINATOR_AS_OPERATOR, Resumed
from dockyard.saga.log.interface import (
    ENDED,
    PARKED,
    RUNNING,
    WAITING,
    LogAppendRequest,
    LogConflictError,
    LogRecord,
    SagaInstance,
    StoredSaga,
)
from dockyard.saga.log.postgres import PostgresSagaLog, append_records, insert_sagas, saga_purge
from dockyard.saga.state_machine import COMPENSATED, SagaState, describe_state, fold
from dockyard.saga.steps import waits
from dockyard.saga.steps.external import ExternalStepRunner
from dockyard.saga.steps.invoker import SagaParticipant, StepInvoker, attempt_timeout_seconds
from dockyard.saga.steps.local import LocalStepRunner
from dockyard.saga.steps.remote import open_participant
from dockyard.saga.steps.undo_other_saga import StepFinder
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import current_traceparent, ensure_trace, has_trace, link_to_wait
from dockyard.transaction import Transaction
from dockyard.validation import TRANSACTION_ID

# The lag is the longest time since an unfinished saga changed its status.
SAGA_BACKLOG = text(
    """
    SELECT 'sagas', coalesce(extract(epoch FROM now() - min(updated_at)), 0)::float8, count(*),
           (SELECT count(*) FROM dockyard.sagas WHERE status = 'parked')
      FROM dockyard.sagas WHERE status IN ('running', 'compensating') AND queued_as IS NULL
    """
)
# Waiting is not lag. Only a wake-up that is overdue is.
WAITING_SAGA_BACKLOG = text(
    """
    SELECT 'waiting sagas', coalesce(extract(epoch FROM now() - min(wake_at)), 0)::float8, count(*), 0
      FROM dockyard.sagas WHERE status = 'waiting'
    """
)
# A few slow sagas of a kind are normal. This lag is the age of the oldest one after 50 of them, so it shows a general
# stall. It includes the wait for a turn, but not the time of a suspension. Sagas that wait for another release are left
# out, or they would cause backpressure after a rollback.
STALLED_SAGA_BACKLOG = text(
    """
    SELECT 'stalled sagas ' || kind, coalesce(max(extract(epoch FROM now() - since)), 0)::float8, count(since), 0
      FROM unnest(CAST(:kinds AS text[])) AS kind LEFT JOIN LATERAL (
            SELECT CASE status WHEN 'waiting' THEN wake_at ELSE coalesce(woke_at, started_at) END AS since
              FROM dockyard.sagas
             WHERE status IN ('running', 'compensating', 'waiting') AND saga = kind COLLATE "C"
               AND queued_as IS NULL AND is_urgent = ANY('{true, false}') AND coalesce(wake_at, '-infinity') <= now()
               AND concat_ws(' ', saga, version, steps_hash) = ANY(:runnable_keys)
             ORDER BY since OFFSET 50) AS slow ON true
     GROUP BY kind
    """
)
# Short, because a service may apply backpressure when sagas stall.
STALL_POLL_INTERVAL_SECONDS = 1.0
COUNT_STRANDED = text(
    """
    SELECT count(*) FROM dockyard.sagas
     WHERE (status IN ('running', 'compensating') OR (status = 'waiting' AND wake_at <= now()))
       AND owner_token <> ALL(:peer_tokens)
       AND concat_ws(' ', saga, version, steps_hash) <> ALL(:runnable_keys)
    """
).bindparams(*bigint_arrays("peer_tokens"), *text_arrays("runnable_keys"))
SELECT_CHANGES = text(
    """
    SELECT saga_id, status, abort_code, abort_message FROM dockyard.sagas
     WHERE saga_id = ANY(:saga_ids) AND (status IN ('waiting', 'parked', 'ended') OR abort_code <> '')
    """
).bindparams(*text_arrays("saga_ids"))
SELECT_EXISTS = text("SELECT true FROM dockyard.sagas WHERE saga_id = :saga_id")
# '0' follows '/' in ASCII, so the range has the ids that start with `ID/`.
SELECT_SAGAS_OF_TRANSACTION = text(
    """
    SELECT saga_id FROM dockyard.sagas WHERE saga_id = :id OR (saga_id > :id || '/' AND saga_id < :id || '0')
     ORDER BY started_at
    """
)

RESUME_PAGE_SIZE = 100
RESUMED = Resumed(
    COORDINATOR_AS_OPERATOR, "a participant's call to an outside system has its result"
)

# A waiting saga needs no flag, because the report wakes it.
REQUEST_RESUMPTION = text(
    """
    UPDATE dockyard.sagas SET should_resume = true
     WHERE saga_id IN (SELECT saga_id FROM dockyard.sagas
                        WHERE saga_id = ANY(:saga_ids) AND status NOT IN ('waiting', 'ended')
                        ORDER BY saga_id FOR NO KEY UPDATE)
    """
).bindparams(*text_arrays("saga_ids"))
TAKE_RESUMPTIONS = text(
    """
    WITH due AS MATERIALIZED (
        SELECT saga_id FROM dockyard.sagas
         WHERE status = 'parked' AND should_resume AND concat_ws(' ', saga, version, steps_hash) = ANY(:runnable_keys)
         LIMIT :limit FOR NO KEY UPDATE SKIP LOCKED
    )
    UPDATE dockyard.sagas SET should_resume = false WHERE saga_id IN (SELECT saga_id FROM due)
    RETURNING saga_id, (SELECT max(seq) FROM dockyard.saga_log WHERE saga_log.saga_id = sagas.saga_id)
    """
).bindparams(*text_arrays("runnable_keys"))

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _Change:
    """News about a saga: it has ended, waits or is parked, or it was aborted. Only its replica knows its `status`."""

    has_stopped: bool
    abort: Failure | None = None
    status: SagaStatus | None = None


class NewSaga(NamedTuple):
    """A saga to start, with checked arguments."""

    saga: CompiledSaga
    saga_id: str
    input: Any
    stored_input: Any
    business_key: str

    @classmethod
    def of(cls, saga: CompiledSaga, saga_id: str, saga_input: Any, business_key: str) -> NewSaga:
        """Check the input and the key. Raises as `Coordinator.start` does."""
        stored_input = saga.plan.input_codec.pack_json(saga_input, saga.declaration.sensitive)
        name = f"the input of saga {saga.plan.name}"
        _check_storable(stored_input, name)

        data, _ = split_note(stored_input)
        require_subjects(saga.plan.input_codec.type, data, saga_id, name)

        if business_key:
            TRANSACTION_ID.check("business_key", business_key)
        if saga.declaration.one_per_key and not business_key:
            raise ValueError(f"saga {saga.plan.name} has `one_per_key=True`: pass a `business_key`")

        return cls(saga, saga_id, saga_input, stored_input, business_key)


class CoordinatorRuntime:
    """The components that run a service's sagas, from its startup to its shutdown."""

    def __init__(self, context: FrameworkContext, declared: DeclaredSagas) -> None:
        self.context = context
        self.declared = declared
        sagas = declared.sagas
        self.log = PostgresSagaLog(context.reserved_database, declared.runnable_keys)
        self._cohorts: set[CohortScheduler] = set()
        settings = context.settings

        self.participants = {
            name: open_participant(context, name) for name in participants_of(*sagas.values())
        }
        clients = [context.grpc_client(name) for name in self.participants if name != context.name]
        self.isolation = IsolationDetector(
            clients, context.membership, context.cluster_database, context.clock
        )

        self._undecodable_definitions: set[tuple[str, int]] = set()
        external_steps = ExternalStepRunner(context, self.load)
        local_steps = LocalStepRunner(context)
        self._watcher = Watcher(
            context,
            "sagas",
            self._load_changes,
            tracked=lambda: [
                saga_id
                for saga_id, driver in self.scheduler.drivers.items()
                if driver.is_cancellable
            ],
            on_remote_change=self._on_remote_change,
        )

        own_participants: dict[str, SagaParticipant] = {
            LOCAL: local_steps,
            EXTERNAL: external_steps,
            WAIT: waits.WaitRunner(context.database, lambda: context.time_offset),
            FINDER: StepFinder(context, self.load),
        }
        peer_attributes: dict[str, Mapping[str, str | int]] = {
            client.name: RPC_ATTRIBUTES | describe_address(client.address) for client in clients
        }
        all_participants = {**own_participants, **self.participants}
        invoker = StepInvoker(
            all_participants, context.clock, self._attempt_timeout, peer_attributes
        )

        self.scheduler: SagaScheduler = SagaScheduler(
            [saga.plan for saga in sagas.values()],
            invoker,
            self.log,
            context.membership,
            context.clock,
            max_in_flight=settings.max_sagas_in_flight,
            on_stop=self._on_stop,
            can_run=self._can_run,
            committer=local_steps,
            guard=context.get(Suspects).guard,
        )

        self._starter = DirectStarter(context, sagas.values())
        self._add_tasks()

    async def count_stranded_sagas(self) -> int:
        """Count the sagas that this replica cannot run because of their steps, and that no other replica is running."""
        membership = self.context.membership
        if not membership.token:
            return 0  # Without a lease, this replica does not know which others are alive.

        params = {
            "peer_tokens": list(membership.peer_tokens),
            "runnable_keys": self.declared.runnable_keys,
        }
        async with self.context.database.read() as connection:
            return int(await connection.scalar(COUNT_STRANDED, params))

    def start(self, tx: Transaction, new: NewSaga) -> None:
        """Store a new saga when `tx` is flushed, and offer it to this replica after the commit."""
        tx.unit.defer(self._insert, self._new_instance(new, tx.traceparent))

    async def run(
        self, new: NewSaga, key: str | None, fingerprint: object, seconds: float
    ) -> SagaStatus:
        """Store a new saga unless its key has started one, and wait for it. See `Coordinator.run`."""
        with ensure_trace(f"start {new.saga.plan.name}"):
            instance = self._new_instance(new, current_traceparent())

        is_explicit = fingerprint is not None
        content = fingerprint if is_explicit else new.input
        started_id = await self._starter.start(
            new.saga, instance, key, content, is_explicit=is_explicit
        )
        if started_id == new.saga_id:
            self._run_new([instance], None)
            if seconds <= 0:
                return self._to_status(instance, SagaState())

        try:
            return await self.wait(started_id, seconds)
        except UnavailableError as error:
            # That class would tell the caller that no saga has started.
            message = f"{started_id} has started, but {error.message}"
            raise InDoubtError(message, code=error.code) from error

    async def abort(self, tx: Transaction, saga_id: str, failure: Failure) -> bool:
        """Decide in `tx` to compensate a saga, and return whether the saga can no longer complete."""
        row = await decisions.lock(tx.connection, saga_id)
        saga = self.declared.find(row.saga, row.version, row.steps_hash)
        if saga is None:
            if row.decision == Decision.OPEN and row.status != ENDED:
                raise other_steps_error(row.saga, row.version)
            return bool(row.decision == Decision.ABORT or row.outcome == COMPENSATED)

        # If its first step is a pivot in another system, a saga can be aborted only while it waits for its key.
        is_abortable = saga.is_abortable or row.queued_as is not None or row.abort_code
        if row.decision == Decision.COMMIT or not is_abortable:
            return False

        if row.decision == Decision.OPEN and row.status != ENDED:
            stored_input = with_note(msgspec.json.decode(row.input), row.note)
            aborted = saga.plan.new_run(saga_id, stored_input, {})
            failure = Failure(redact_code(failure.code, aborted), redact(failure.message, aborted))
            tx.unit.payloads.append(aborted)

            await decisions.record_abort(tx.connection, saga_id, failure)
            if saga.declaration.on_abort is not None:
                run = saga.plan.new_run(saga_id, stored_input, {}, failure)
                hook_tx = Transaction(tx.unit, transaction_id_of(saga_id))
                on_abort = partial(saga.declaration.on_abort, hook_tx, run)
                timeout_seconds = saga.declaration.on_abort_timeout_seconds
                invocation = Invocation(name_of(on_abort), on_abort, timeout_seconds)
                await run_handler(self.context.settings, tx.connection, invocation)

            tx.after_commit(partial(self._announce_abort, saga_id, failure))
            if row.status == WAITING:
                await self.wake(tx, [saga_id])

        return True

    async def signal(
        self, tx: Transaction, saga_id: str, step: str, signal: Any
    ) -> waits.SignalOutcome:
        """Send a signal, as built-in types, to a saga's wait in `tx`. See `Coordinator.signal`."""
        _check_storable(signal, f"the signal for {step}")
        row = await decisions.lock(tx.connection, saga_id)
        if saga := self.declared.find(row.saga, row.version, row.steps_hash):
            _check_signal(saga, step, signal)
        elif row.status != ENDED:
            raise other_steps_error(row.saga, row.version)

        is_aborted = row.decision == Decision.ABORT
        decode = saga.plan.step(step).result_codec.from_json if saga else msgspec.to_builtins
        outcome = await waits.store_signal(
            tx.connection, saga_id, step, signal, decode, is_aborted=is_aborted
        )

        if outcome is waits.SignalOutcome.ACCEPTED:
            link_to_wait("signal", saga_id, step, row.traceparent)
            await self.wake(tx, [saga_id])
        return outcome

    async def wake(self, tx: Transaction, saga_ids: Sequence[str]) -> None:
        """Make sagas repeat their pending steps once `tx` has committed."""
        await waits.wake(tx.connection, saga_ids)
        tx.after_commit(self.scheduler.poll_soon)

    async def wake_or_resume(self, tx: Transaction, saga_ids: Sequence[str]) -> None:
        """Wake sagas whose participant has the result of an outside call, and resume those that are parked (ADR 12).

        This sets a flag in each saga's row, which also covers a saga that is parked just afterwards.
        """
        await tx.connection.execute(REQUEST_RESUMPTION, {"saga_ids": list(saga_ids)})
        await self.wake(tx, saga_ids)

    def announce_close(self, saga_id: str) -> None:
        """Wake the requests that wait for a saga that an operator has closed."""
        self._watcher.publish(saga_id, _Change(has_stopped=True))

    async def wait(self, saga_id: str, timeout_seconds: float) -> SagaStatus:
        """Return a saga's status as soon as it has ended, waits or is parked, and at the latest after the timeout."""
        deadline = asyncio.get_running_loop().time() + timeout_seconds
        with self._watcher.subscribe(saga_id) as subscription, suppress(TimeoutError):
            status = None if saga_id in self.scheduler.drivers else await self._load_status(saga_id)
            # A saga that has stopped may be running again, because a signal arrived while it was being suspended.
            while status is None or status.state in {"running", "compensating"}:
                async with asyncio.timeout_at(deadline):
                    change = await subscription.wait_until(lambda change: change.has_stopped)
                status = change.status or await self._load_status(saga_id)
            return status

        return await self._load_status(saga_id)

    def find_definition(self, instance: SagaInstance) -> CompiledSaga | None:
        """Return the definition with the steps that a saga started with, or None if this replica lacks it."""
        return self.declared.find(instance.saga, instance.version, instance.steps_hash)

    async def load(self, saga_id: str) -> StoredSaga | None:
        """Load a saga with its log. Raises `UnavailableError` if this replica cannot decode the log."""
        found = await self.log.load([saga_id])
        stored = found.get(saga_id)

        if stored is None:
            async with self.context.database.read() as connection:
                if await connection.scalar(SELECT_EXISTS, {"saga_id": saga_id}):
                    raise UnavailableError(
                        f"this replica cannot read the log of {saga_id}", code="history-unreadable"
                    )
        return stored

    async def list_saga_ids(self, transaction_id: str) -> list[str]:
        """Return the ids of a distributed transaction's sagas, oldest first."""
        async with self.context.database.read() as connection:
            rows = await connection.execute(SELECT_SAGAS_OF_TRANSACTION, {"id": transaction_id})
            return rows.column()

    def _add_tasks(self) -> None:
        context = self.context
        database = context.database
        clock = context.clock
        settings = context.settings

        purge = saga_purge(database, settings.transaction_history_retention_days, clock)
        runnable = {
            "kinds": list({name for name, _ in self.declared.sagas}),
            "runnable_keys": self.declared.runnable_keys,
        }
        stall_monitor = BacklogMonitor(
            database, [STALLED_SAGA_BACKLOG], clock, STALL_POLL_INTERVAL_SECONDS, runnable
        )
        backlog_monitor = BacklogMonitor(database, [SAGA_BACKLOG, WAITING_SAGA_BACKLOG], clock)

        context.add_poller(self._run_scheduler)
        context.add_poller(self.isolation.run)
        context.add_poller(backlog_monitor.run)
        context.add_poller(stall_monitor.run)
        context.add_poller(self._report_stranded_sagas)
        context.add_poller(self._resume_periodically)
        context.add_poller(PurgeTask("sagas", purge, clock, settings.purge_interval_seconds).run)

        context.on_drain(self.scheduler.drain)
        context.time_hooks.append(self.scheduler.poll_soon)
        for participant in self.participants.values():
            context.on_drain(participant.transport.drain)

    async def _run_scheduler(self) -> None:
        """Run sagas, except while this replica is isolated. It then gives up its lease, and the others take over."""
        while True:
            await self.isolation.may_work.wait()
            async with asyncio.TaskGroup() as group:
                running = group.create_task(self.scheduler.run())
                await self.isolation.isolated.wait()
                running.cancel()
            await self.context.membership.leave()

    async def _report_stranded_sagas(self) -> None:
        reported = 0
        while True:
            # The components that need the database already report an outage.
            with suppress(UnavailableError):
                count = await self.count_stranded_sagas()
                metrics.SAGAS_STRANDED.set(count)
                if count > reported:
                    message = "sagas wait for a replica that declares their steps; see `dockyard tx versions`"
                    log.warning(message, extra={"count": count})
                reported = count

            await self.context.clock.sleep(POLL_INTERVAL_SECONDS)

    def _attempt_timeout(self, activity: Activity) -> float:
        seconds = attempt_timeout_seconds(activity, self._action_timeout)
        return seconds + self.context.settings.breakpoint_seconds

    def _action_timeout(self, action: Action[Any, Any]) -> float | None:
        if action.participant != self.context.name:
            return action.timeout_seconds
        return self.context.get(ParticipantRuntime).find_timeout(action.name)

    def _new_instance(self, new: NewSaga, traceparent: str) -> SagaInstance:
        self.isolation.check()
        plan = new.saga.plan
        declaration = new.saga.declaration

        return SagaInstance(
            new.saga_id,
            plan.name,
            plan.version,
            new.stored_input,
            traceparent,
            self.context.clock.now(),
            get_current() if has_trace() else None,
            sensitive=(*declaration.sensitive, *marked_keys(plan.input_codec.type)),
            steps_hash=self.declared.hashes[plan.name, plan.version],
            business_key=new.business_key,
            turn=f"{declaration.name} {new.business_key}" if declaration.one_per_key else None,
        )

    async def _insert(self, unit: UnitOfWork, instances: list[SagaInstance]) -> None:
        new = await insert_sagas(unit.connection, instances)
        unit.after_commit(partial(self._run_new, new, unit.cache.get(CohortScheduler)))

    def _run_new(self, instances: Sequence[SagaInstance], cohorts: CohortScheduler | None) -> None:
        if cohorts is not None:
            self._cohorts.add(cohorts)
            cohorts.record_started(instance.saga_id for instance in instances)

        for instance in instances:
            self._watcher.mark_local(instance.saga_id)
        self.scheduler.offer(instances)

    def _can_run(self, stored: StoredSaga) -> bool:
        instance = stored.instance
        records = stored.records
        key = (instance.saga, instance.version)
        saga = self.find_definition(instance)
        if saga is None:
            return False

        last_entry_at = records[-1].at if records else instance.started_at
        idle_time = self.context.clock.now() - max(last_entry_at, stored.wake_at or last_entry_at)
        if idle_time.total_seconds() >= ROLLOUT_WAIT_SECONDS:
            return True

        try:
            saga.check_decodable(instance.input, stored.entries)
        except InvalidRequestError as error:
            if key not in self._undecodable_definitions:
                self._undecodable_definitions.add(key)
                extra = {"saga_id": instance.saga_id, "saga": instance.saga, "error": error.message}
                log.warning("saga cannot be decoded; leaving it to other replicas", extra=extra)
            return False
        return True

    async def _resume_periodically(self) -> None:
        """Resume the flagged sagas that this replica can run, until cancelled."""
        context = self.context
        values = {"runnable_keys": self.declared.runnable_keys, "limit": RESUME_PAGE_SIZE}

        while True:
            await context.clock.sleep(context.settings.recovery_interval_seconds)
            # An outage is not logged here: the components that need the database already report it.
            with suppress(UnavailableError, InDoubtError, LogConflictError):
                async with context.database.transaction() as connection:
                    appends = []
                    for saga_id, last_seq in await connection.execute(TAKE_RESUMPTIONS, values):
                        record = LogRecord(last_seq + 1, context.clock.now(), RESUMED)
                        appends.append(LogAppendRequest(saga_id, [record]))
                    if appends:
                        await append_records(connection, appends)

                if appends:
                    self.scheduler.poll_soon()

    def _announce_abort(self, saga_id: str, failure: Failure) -> None:
        """Make the saga compensate now. If this hint is lost, the saga compensates when its pivot is rejected."""
        if saga_id in self.scheduler.drivers:
            self.scheduler.request_cancel(saga_id, failure.message, failure.code)
        else:
            self.scheduler.poll_soon()

        # Also if this replica has a driver: that driver may be losing its claim to another replica.
        self._watcher.notify(saga_id)

    async def _load_status(self, saga_id: str) -> SagaStatus:
        stored = await self.load(saga_id)
        if stored is None:
            raise NotFoundError(f"saga {saga_id} not found")

        status = self._to_status(stored.instance, fold(stored.entries))
        is_asleep = (
            stored.status == WAITING
            and stored.wake_at
            and stored.wake_at > self.context.clock.now()
        )
        if status.state == WAITING and not is_asleep:
            status.state = RUNNING
            status.pending = ()
        return status

    def _to_status(self, instance: SagaInstance, state: SagaState) -> SagaStatus:
        # A status needs no steps, and all versions of a saga have the same mode.
        plans = (saga.plan for saga in self.declared.sagas.values())
        mode = next((plan.mode for plan in plans if plan.name == instance.saga), None)
        if mode is None:
            raise other_steps_error(instance.saga, instance.version)

        return SagaStatus(
            instance.saga_id,
            describe_state(state),
            state.failure,
            state.results,
            mode,
            state.pending,
        )

    def _on_stop(self, instance: SagaInstance, state: SagaState) -> None:
        for cohorts in self._cohorts:
            cohorts.record_finished([instance.saga_id])

        status = None if state.is_waiting else self._to_status(instance, state)
        self._watcher.publish(instance.saga_id, _Change(has_stopped=True, status=status))

    async def _load_changes(self, saga_ids: Sequence[str]) -> Mapping[str, _Change]:
        async with self.context.database.read() as connection:
            rows = await connection.execute(SELECT_CHANGES, {"saga_ids": list(saga_ids)})

        changes = {}
        for saga_id, status, code, message in rows:
            abort = Failure(code, message) if code else None
            changes[saga_id] = _Change(has_stopped=status in {WAITING, PARKED, ENDED}, abort=abort)
        return changes

    def _on_remote_change(self, saga_id: str, change: _Change) -> None:
        if change.abort is not None:
            self.scheduler.request_cancel(saga_id, change.abort.message, change.abort.code)


def _check_storable(payload: Payload[Any], name: str) -> None:
    value, _ = split_note(payload)
    check_size(msgspec.json.encode(value), name, MAX_SAGA_VALUE_BYTES)
    if contains_nul(value):
        raise InvalidRequestError(f"{name} must not contain a NUL character")


def _check_signal(saga: CompiledSaga, name: str, signal: Any) -> None:
    """Check that the version of a saga has a wait of this name, and can decode the signal."""
    plan = saga.plan
    steps = {step.name: step for step in plan.signal_steps}
    if name not in steps:
        choices = ", ".join(steps) or "none"
        raise NotFoundError(
            f"version {plan.version} of saga {plan.name} has no wait {name}; its waits: {choices}"
        )

    steps[name].result_codec.from_json(signal)


def other_steps_error(name: str, version: int) -> UnavailableError:
    """Return the error for a request that needs the steps of a saga, which only other replicas may have."""
    return UnavailableError(
        f"this replica does not declare version {version} of {name} with the steps that the saga started with;"
        " retry on a replica that does, or see `dockyard tx versions`",
        code="history-unreadable",
    )


def participants_of(*sagas: CompiledSaga) -> list[str]:
    """Return the names of the services that the sagas call, in the order of their first step."""
    names = (activity.action.participant for saga in sagas for activity in saga.remote_activities)
    return list(dict.fromkeys(names))
