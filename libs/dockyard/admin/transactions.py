"""The queries and operator actions behind the admin API, and the audit log that also makes the actions idempotent.

An action's saga log entry, local steps and audit log record commit in one database transaction.
"""

import asyncio
import hashlib
import json
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from typing import Any

from sqlalchemy import text

from dockyard.admin import repair_rules as rules
from dockyard.admin import signals
from dockyard.admin.audit_trail import AuditTrail, read_trail, trail_for_caller, trail_from_proto
from dockyard.admin.choreographies import ChoreographySource
from dockyard.admin.repair_rules import ExpectedEffect
from dockyard.admin.saga_timeline import (
    SagaTarget,
    build_timeline,
    describe_progress,
    hide_abort_message,
    hide_results,
    summarise,
)
from dockyard.admin.timeline_entries import Trails, count_outside_failures, mark_undone_effects
from dockyard.admin.types import (
    DistributedTransactionDetail,
    DistributedTransactionPage,
    DistributedTransactionQuery,
    DistributedTransactionSource,
    DistributedTransactionSummary,
    DryRunResult,
    OperatorAction,
    OperatorActionPage,
    OperatorActionResult,
    OperatorActionType,
    OperatorRequest,
    StateCounts,
    Timeline,
    TimelineEntry,
    TimelineEntryKind,
    VersionList,
    VersionSummary,
)
from dockyard.auth.identity import is_restricted_operator
from dockyard.context.unit_of_work import open_unit
from dockyard.db.batch_sql import text_arrays
from dockyard.db.connection import Connection
from dockyard.errors import (
    ConflictError,
    DockyardError,
    HandlerTimeoutError,
    IdempotencyKeyReusedError,
    InvalidRequestError,
    NotFoundError,
)
from dockyard.http.page_tokens import PAGE_SIZE, decode_page_token, encode_page_token
from dockyard.payloads import describe_exception
from dockyard.request.metadata import callers_key
from dockyard.saga.coordinator.runtime import CoordinatorRuntime, other_steps_error, participants_of
from dockyard.saga.coordinator.versions import list_unfinished
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import Decision, SagaPlan
from dockyard.saga.declaration.run import transaction_id_of
from dockyard.saga.log import decisions
from dockyard.saga.log.entries import AnyLogEntry, Skipped
from dockyard.saga.log.interface import (
    ENDED,
    LogAppendRequest,
    LogConflictError,
    LogRecord,
    StoredSaga,
)
from dockyard.saga.log.postgres import append_records
from dockyard.saga.steps.local import run_in_unit
from dockyard.saga.steps.waits import SignalOutcome, store_signal
from dockyard.telemetry.logs import get_logger
from dockyard.transaction import Transaction
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from dockyard.validation import TRANSACTION_ID, invalid_fields_error

ACTIVE_STATES = ("running", "compensating", "parked")
ENDED_STATES = ("completed", "compensated")
UNFINISHED_STATES = (*ACTIVE_STATES, "waiting")
# The states that each value of the `state` filter selects. By default, waiting sagas must not bury the others.
STATE_FILTERS = {
    "": ACTIVE_STATES,
    **{state: (state,) for state in (*UNFINISHED_STATES, *ENDED_STATES)},
    "unfinished": UNFINISHED_STATES,
    "all": (*UNFINISHED_STATES, *ENDED_STATES),
}
# Sorts after every transaction id.
MAX_ID = "\x7f"
EVIDENCE_CHECK_TIMEOUT_SECONDS = 5.0
OUTCOMES = {
    OperatorActionType.RETRY: "resumed",
    OperatorActionType.SKIP: "skipped",
    OperatorActionType.COMPENSATE: "aborted",
    OperatorActionType.CLOSE: "closed-rejected",
}

# The first three branches use partial indexes. The last one scans the primary key, and only if it can match.
_SELECT_IDS = """
    (SELECT saga_id FROM dockyard.sagas
      WHERE status IN ('running', 'compensating') AND status = ANY(:states) AND {page})
    UNION ALL
    (SELECT saga_id FROM dockyard.sagas WHERE status = 'parked' AND 'parked' = ANY(:states) AND {page})
    UNION ALL
    (SELECT saga_id FROM dockyard.sagas WHERE status = 'waiting' AND 'waiting' = ANY(:states) AND {page})
    UNION ALL
    (SELECT saga_id FROM dockyard.sagas WHERE status = 'ended' AND :states && ARRAY['completed', 'compensated']
        AND CASE outcome WHEN 'completed' THEN outcome ELSE 'compensated' END = ANY(:states) AND {page})
"""
_FILTERS = ":kind IN ('', saga) AND (:business_key = '' OR business_key = :business_key)"
# By the value of `newest_first`.
SELECT_IDS = {
    newest_first: text(_SELECT_IDS.format(page=f"{_FILTERS} AND {page} LIMIT :limit")).bindparams(
        *text_arrays("states")
    )
    for newest_first, page in (
        (False, "saga_id > :after ORDER BY saga_id"),
        (True, "saga_id < :after ORDER BY saga_id DESC"),
    )
}
MAX_COUNTED_ROWS = 10_000
# Reads the unfinished rows through partial indexes, and of the others only those with the highest ids.
COUNT_STATES = text(
    """
    SELECT CASE WHEN status = 'aborted' THEN 'compensating' WHEN status <> 'ended' THEN status
                WHEN outcome = 'completed' THEN outcome ELSE 'compensated' END AS state, count(*) AS total
      FROM (SELECT saga_id, status, outcome FROM dockyard.sagas
             WHERE status IN ('running', 'compensating') OR status = 'parked' OR status = 'waiting'
            UNION (SELECT saga_id, status, outcome FROM dockyard.sagas ORDER BY 1 DESC LIMIT :limit)
            UNION SELECT transaction_id, status, outcome FROM dockyard.tracked_choreographies WHERE status <> 'ended'
            UNION (SELECT transaction_id, status, outcome FROM dockyard.tracked_choreographies
                    ORDER BY 1 DESC LIMIT :limit)) AS counted
     GROUP BY 1
    """
)
# This scans the table, because ids with different prefixes do not sort by time. An index would slow every saga.
SELECT_LATEST_ID = text("SELECT saga_id FROM dockyard.sagas ORDER BY started_at DESC LIMIT 1")

# A concurrent request with the same key waits here until the first one ends. The table is append-only, so the action is
# inserted only when its outcome is known.
LOCK_KEY = text("SELECT pg_advisory_xact_lock(hashtext('operator_actions'), hashtext(:key))")
INSERT_ACTION = text(
    """
    INSERT INTO dockyard.operator_actions
           (action_id, idempotency_key, fingerprint, transaction_id, action_type, step, operator, justification,
            evidence, outcome, rejected, at, forced, records)
    VALUES (:action_id, :key, :fingerprint, :transaction_id, :action_type, :step, :operator, :justification,
            :evidence, :outcome, :rejected, :at, :forced, :records)
    ON CONFLICT (idempotency_key, fingerprint, outcome) WHERE rejected DO NOTHING
    """
)

_SELECT_ACTIONS = """
    SELECT action_id, transaction_id, action_type, step, operator, justification, evidence, outcome, at, forced,
           records, fingerprint FROM dockyard.operator_actions
"""
SELECT_ACTION_BY_KEY = text(_SELECT_ACTIONS + "WHERE idempotency_key = :key AND NOT rejected")
SELECT_ACTIONS = text(
    _SELECT_ACTIONS + "WHERE action_id < :before ORDER BY action_id DESC LIMIT :limit"
)
SELECT_ACTIONS_OF_TRANSACTION = text(
    _SELECT_ACTIONS
    + "WHERE transaction_id = :id AND action_id < :before ORDER BY action_id DESC LIMIT :limit"
)
SELECT_SIGNALS = text(
    """
    SELECT at, step, operator, outcome, justification FROM dockyard.operator_actions
     WHERE transaction_id = ANY(:saga_ids) AND action_type = 'signal' AND NOT rejected ORDER BY action_id LIMIT 100
    """
).bindparams(*text_arrays("saga_ids"))
# Sorts after every action id.
MAX_ACTION_ID = "act_~"

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class _AllowedAction:
    """An action that the target's state allows: its writes, its outcome, and what participants must have recorded."""

    apply: Callable[[Transaction], Awaitable[object]]
    outcome: str
    expected: Sequence[ExpectedEffect] = ()
    step: str = ""


class DistributedTransactionAdmin:
    """The operator's view of a coordinator's sagas, and of the distributed transactions that `source` adds."""

    def __init__(
        self,
        runtime: CoordinatorRuntime,
        source: DistributedTransactionSource | None,
        participants: Sequence[str],
    ) -> None:
        self._runtime = runtime
        self._context = runtime.context
        self._source = source
        # The participants of both sagas and choreographies.
        self._participants = [*dict.fromkeys([*runtime.participants, *participants])]

    async def list_transactions(
        self,
        state: str,
        page_size: int,
        page_token: str,
        *,
        kind: str = "",
        prefix: str = "",
        newest_first: bool = False,
        business_key: str = "",
    ) -> DistributedTransactionPage:
        """Return a page of distributed transactions in id order, omitting sagas whose log this replica cannot read."""
        if state not in STATE_FILTERS:
            choices = ", ".join(filter(None, STATE_FILTERS))
            raise invalid_fields_error(
                {"state": f"must be empty or one of {choices}, not {state[:40]!r}"}
            )

        scope = ("transactions", state, kind, prefix, str(newest_first), business_key)
        start = prefix + MAX_ID if newest_first else _id_before(prefix)
        after = decode_page_token(page_token, *scope) or start
        query = DistributedTransactionQuery(
            states=STATE_FILTERS[state],
            kind=kind,
            newest_first=newest_first,
            after=after,
            limit=page_size + 1,
        )

        async with self._context.database.read() as connection:
            params = {"states": [*query.states], "kind": kind, "after": after, "limit": query.limit}
            rows = await connection.execute(
                SELECT_IDS[newest_first], params | {"business_key": business_key}
            )

        others = await self._source.list_page(query) if self._source and not business_key else ()
        found = {*rows.column(), *(other.transaction_id for other in others)}
        ids = sorted((key for key in found if key.startswith(prefix)), reverse=newest_first)
        page = ids[:page_size]

        sagas = [self._summarise(stored) async for stored in self._runtime.log.load_each(page)]
        summaries = [*others, *sagas]
        by_id = {summary.transaction_id: self._with_state_and_age(summary) for summary in summaries}

        last_id = page[-1] if len(ids) > page_size else ""
        next_token = encode_page_token(last_id, *scope)
        return DistributedTransactionPage([by_id[key] for key in page if key in by_id], next_token)

    async def find_latest(self) -> DistributedTransactionPage:
        """Return a page with the distributed transaction that started last, or an empty page if there is none."""
        async with self._context.database.read() as connection:
            rows = await connection.execute(SELECT_LATEST_ID)
            saga_ids = rows.column()

        query = DistributedTransactionQuery(
            states=STATE_FILTERS["all"], kind="", newest_first=True, after=MAX_ID, limit=1
        )
        others = await self._source.list_page(query) if self._source else ()
        sagas = await self._runtime.log.load(saga_ids)
        summaries = [*others, *map(self._summarise, sagas.values())]
        if not summaries:
            return DistributedTransactionPage([], "")

        latest = max(summaries, key=lambda summary: summary.started_at)
        summary = await self._get_summary(latest.transaction_id)
        return DistributedTransactionPage([summary], "")

    async def count_states(self) -> StateCounts:
        """Count the distributed transactions by state. The cost does not grow with the number of ended ones."""
        async with self._context.database.read() as connection:
            rows = await connection.execute(COUNT_STATES, {"limit": MAX_COUNTED_ROWS})

        counts = {row.state: row.total for row in rows}
        return StateCounts(counts, sum(counts.values()) >= MAX_COUNTED_ROWS)

    async def list_versions(self) -> VersionList:
        """Return the number of unfinished sagas of each version that has some."""
        async with self._context.database.read() as connection:
            all_unfinished = await list_unfinished(connection)

        versions = [
            VersionSummary(
                kind=unfinished.saga,
                version=unfinished.version,
                unfinished=unfinished.total,
                parked=unfinished.parked,
                waiting=unfinished.waiting,
                oldest_started_at=unfinished.oldest_started_at,
                differences=self._runtime.declared.find_differences(unfinished),
            )
            for unfinished in all_unfinished
        ]
        return VersionList(versions)

    async def get_transaction(self, transaction_id: str) -> DistributedTransactionDetail:
        """Return a distributed transaction, finished or not, with the latest actions on it. Raises `NotFoundError`."""
        summary = await self._get_summary(transaction_id)
        page = await self.list_actions(transaction_id, PAGE_SIZE, "")
        return DistributedTransactionDetail(summary, page.actions)

    async def list_actions(
        self, transaction_id: str, page_size: int, page_token: str
    ) -> OperatorActionPage:
        """Return a page of the audit log, newest first, for one transaction id or for all if it is empty."""
        before = decode_page_token(page_token, "actions", transaction_id)
        params = {"before": before or MAX_ACTION_ID, "limit": page_size + 1}

        async with self._context.database.read() as connection:
            if transaction_id:
                rows = await connection.execute(
                    SELECT_ACTIONS_OF_TRANSACTION, {**params, "id": transaction_id}
                )
            else:
                rows = await connection.execute(SELECT_ACTIONS, params)

        actions = [_to_action(columns) for *columns, _ in rows]
        last = actions[page_size - 1].action_id if len(actions) > page_size else ""
        next_token = encode_page_token(last, "actions", transaction_id)
        return OperatorActionPage(actions[:page_size], next_token)

    async def get_timeline(self, saga_id: str) -> Timeline:
        """Return the timeline of the distributed transaction that a saga belongs to. Raises `NotFoundError`."""
        context = self._context
        TRANSACTION_ID.check("transaction_id", saga_id)
        transaction_id = transaction_id_of(saga_id)

        saga_ids = await self._runtime.list_saga_ids(transaction_id)
        sagas = await self._load_readable(saga_ids)
        has_saga = transaction_id in saga_ids

        own = None
        if self._source:
            own = await self._source.get_timeline(transaction_id, has_saga=has_saga)
        if own is None and not sagas:
            raise NotFoundError(f"transaction {transaction_id} not found")

        definitions = [saga for _, saga in sagas if saga]
        knows_all_steps = has_saga and len(definitions) == len(sagas)
        participants = participants_of(*definitions) if knows_all_steps else self._participants
        trails = await self._fetch_trails(
            participants, transaction_id, context.settings.audit_trail_timeout_seconds
        )
        if own and isinstance(self._source, ChoreographySource):
            own = self._source.add_reactions(own, trails)

        plans = [
            (stored, SagaTarget.of(saga, stored).saga.plan if saga else None)
            for stored, saga in sagas
        ]
        if is_restricted_operator():
            plans = [(hide_results(stored), plan) for stored, plan in plans]
        timeline = build_timeline(context.name, own, plans, trails, context.clock.now())

        steps = mark_undone_effects(timeline.steps, trails)
        for stored, saga in sagas:
            if saga and stored.instance.saga_id == saga_id:
                target = SagaTarget.of(saga, stored)
                steps = tuple(describe_progress(context.name, saga.plan, target))
                steps = mark_undone_effects(steps, trails, target.saga.plan, stored.records)

        has_waits = any(saga is None or saga.plan.signal_steps for _, saga in sagas)
        entries = list(timeline.entries)
        if has_waits:
            entries += await self._list_signals(saga_ids)
        # A published event has the time of the effect that it reports, and follows it.
        entries.sort(key=lambda entry: (entry.at, entry.kind is TimelineEntryKind.MESSAGE))

        steps = count_outside_failures(steps, trails)
        return replace(timeline, entries=tuple(entries), steps=steps)

    async def act(self, request: OperatorRequest) -> OperatorActionResult:
        """Execute an operator's action once per idempotency key, and audit it even if it is rejected.

        Raises:
            InvalidRequestError: If a field is missing or malformed, or a signal does not fit its wait.
            NotFoundError: If the transaction does not exist.
            IdempotencyKeyReusedError: If the key was used with a different request.
            ConflictError: If the transaction's state does not allow the action, or has changed meanwhile.
        """
        draft = self._draft(request)
        try:
            action = await self._act(request, draft, frozenset())
        except (ConflictError, IdempotencyKeyReusedError, NotFoundError) as error:
            rejected = replace(draft, outcome=f"rejected: {error.code}")
            _log_action("admin action rejected", rejected)
            async with self._context.database.transaction() as connection:
                await _insert_action(connection, request, rejected, rejected=True)
            raise

        summary = await self._get_summary(request.transaction_id)
        return OperatorActionResult(action, summary)

    async def dry_run(
        self, action_type: OperatorActionType, transaction_id: str, *, force: bool
    ) -> DryRunResult:
        """Check an action as `act` does, but change nothing, audit nothing and run no handler.

        It assumes that the operator will give evidence, or a signal that fits.

        Raises:
            NotFoundError: If the transaction does not exist.
            ConflictError: If the action would be refused now.
        """
        request = OperatorRequest(
            key="",
            action_type=action_type,
            transaction_id=transaction_id,
            operator="",
            justification="",
            evidence="assumed",
            force=force,
        )
        target = await self._load_target(transaction_id)
        if action_type is OperatorActionType.SIGNAL:
            await self._check_signal(request, target)
            return DryRunResult(step="")

        trails = await self._fetch_evidence(request, target)
        async with self._context.database.transaction() as connection:
            allowed = await self._decide(connection, request, target, trails)
        return DryRunResult(allowed.step)

    async def _act(
        self, request: OperatorRequest, draft: OperatorAction, skipped: frozenset[str]
    ) -> OperatorAction:
        """Execute an action. A forced close starts again without each local step whose timeout has rolled it back."""
        try:
            return await self._try_action(request, draft, skipped)
        except _StepTimedOutError as error:
            return await self._act(request, draft, skipped | {error.step})

    async def _try_action(
        self, request: OperatorRequest, draft: OperatorAction, skipped: frozenset[str]
    ) -> OperatorAction:
        target = await self._load_target(request.transaction_id)
        # Before the database transaction, which must not wait for other services.
        trails = await self._fetch_evidence(request, target)
        records = [rules.describe_records(name, trail) for name, trail in trails.items()]
        draft = replace(draft, records="; ".join(records))

        async with open_unit(self._context) as unit:
            previous = await _claim_key(unit.connection, request)
            if previous is not None:
                return previous

            tx = Transaction(unit, transaction_id_of(request.transaction_id))
            if request.action_type is OperatorActionType.SIGNAL:
                step, outcome = await self._signal(tx, request, target)
            else:
                allowed = await self._decide(unit.connection, request, target, trails, skipped)
                await allowed.apply(tx)
                step = allowed.step
                outcome = allowed.outcome

            action = replace(draft, step=step, outcome=outcome)
            await _insert_action(unit.connection, request, action, rejected=False)

        _log_action("admin action executed", action)
        if isinstance(target, SagaTarget) and target.state.parked is not None:
            self._runtime.scheduler.poll_soon()
        return action

    async def _signal(
        self,
        tx: Transaction,
        request: OperatorRequest,
        target: SagaTarget | DistributedTransactionSummary,
    ) -> tuple[str, str]:
        """Send an operator's signal, and return the name of its wait and its outcome."""
        step = signals.choose_step(self._get_plan_for_signal(request, target), request.step)
        signal = signals.to_stored_signal(step, request.evidence)
        outcome = await self._runtime.signal(tx, request.transaction_id, step.name, signal)
        if outcome is SignalOutcome.TOO_LATE:
            raise signals.too_late_error(step.name)
        return step.name, outcome.value

    async def _check_signal(
        self, request: OperatorRequest, target: SagaTarget | DistributedTransactionSummary
    ) -> None:
        """Raise `ConflictError` unless one of a saga's waits would take a new signal."""
        plan = self._get_plan_for_signal(request, target)
        # `choose_step` has the refusal for a saga without a wait.
        names = [step.name for step in plan.signal_steps or [signals.choose_step(plan, "")]]
        saga_id = request.transaction_id

        # The rules are in the statement that stores a signal, so store an empty one and roll it back.
        with suppress(rules.DryRunRollbackError):
            async with self._context.database.transaction() as connection:
                row = await decisions.lock(connection, saga_id)
                is_aborted = row.decision == Decision.ABORT
                for name in names:
                    outcome = await store_signal(
                        connection, saga_id, name, {}, lambda data: data, is_aborted=is_aborted
                    )
                    if outcome in {SignalOutcome.ACCEPTED, SignalOutcome.KEPT}:
                        raise rules.DryRunRollbackError
                raise signals.too_late_error(" or ".join(names))

    def _get_plan_for_signal(
        self, request: OperatorRequest, target: SagaTarget | DistributedTransactionSummary
    ) -> SagaPlan:
        saga = None
        if isinstance(target, SagaTarget):
            saga = self._runtime.find_definition(target.stored.instance)
        if saga is None:
            raise ConflictError(
                f"{request.transaction_id} is not a saga, so it takes no signal",
                code="unknown-wait",
            )
        return saga.plan

    async def _decide(
        self,
        connection: Connection,
        request: OperatorRequest,
        target: SagaTarget | DistributedTransactionSummary,
        trails: Trails,
        skipped: frozenset[str] = frozenset(),
    ) -> _AllowedAction:
        """Lock the target, and check an action or its dry run against all rules. This writes nothing."""
        if isinstance(target, SagaTarget):
            allowed = await self._decide_for_saga(connection, request, target, skipped)
        else:
            allowed = await self._decide_for_other(connection, request, target)

        if not request.force:
            rules.verify_evidence(allowed.expected, trails)
        return allowed

    async def _decide_for_saga(
        self,
        connection: Connection,
        request: OperatorRequest,
        target: SagaTarget,
        skipped: frozenset[str],
    ) -> _AllowedAction:
        saga_id = request.transaction_id
        outcome = OUTCOMES[request.action_type]
        row = await decisions.lock(connection, saga_id)
        decision = Decision(row.decision)

        entry = rules.decide_log_entry(request, target, decision)
        if entry is None and row.status != target.stored.status:
            raise rules.concurrent_update_error()

        async def apply(tx: Transaction) -> None:
            if entry is not None:
                preceding = rules.list_preceding_entries(request, target)
                await _append_entries(tx, target.stored, [*preceding, entry])

            is_abort = request.action_type is OperatorActionType.COMPENSATE
            if is_abort and not await self._runtime.abort(tx, saga_id, rules.OPERATOR_ABORT):
                raise rules.concurrent_update_error()  # The saga was queued, and has just started.

            if request.action_type is OperatorActionType.CLOSE:
                await _close(tx, request, target, decision, skipped)
                tx.after_commit(partial(self._runtime.announce_close, saga_id))

        if isinstance(entry, Skipped):
            expected = rules.expect_after_skip(target, entry.step)
            return _AllowedAction(apply, outcome, expected, entry.step)

        if request.action_type is OperatorActionType.CLOSE:
            outcome = "closed-completed" if target.completes(decision) else outcome
            return _AllowedAction(apply, outcome, rules.expect_after_close(target, decision))

        return _AllowedAction(apply, outcome)

    async def _decide_for_other(
        self,
        connection: Connection,
        request: OperatorRequest,
        target: DistributedTransactionSummary,
    ) -> _AllowedAction:
        if target.status == ENDED:
            raise ConflictError(f"the transaction has ended: {target.reason}", code="already-ended")

        source = self._source
        flow_id = transaction_id_of(request.transaction_id)
        if not isinstance(source, ChoreographySource) or not await source.is_tracked(
            connection, flow_id
        ):
            raise ConflictError(
                f"{request.action_type} is not possible because the transaction is neither a saga nor a choreography",
                code="no-coordinator",
            )

        apply = await source.decide(connection, request, target)

        checked = self._participants if request.action_type is OperatorActionType.CLOSE else ()
        expected = [ExpectedEffect(name, "", is_applied=False) for name in checked]
        return _AllowedAction(apply, OUTCOMES[request.action_type], expected)

    async def _fetch_evidence(
        self, request: OperatorRequest, target: SagaTarget | DistributedTransactionSummary
    ) -> Trails:
        if request.action_type not in {OperatorActionType.SKIP, OperatorActionType.CLOSE}:
            return {}

        participants = (
            participants_of(target.saga) if isinstance(target, SagaTarget) else self._participants
        )
        transaction_id = transaction_id_of(request.transaction_id)
        trails = await self._fetch_trails(
            participants, transaction_id, EVIDENCE_CHECK_TIMEOUT_SECONDS
        )

        own = trails.get(self._context.name)
        if isinstance(target, SagaTarget) and isinstance(own, AuditTrail):
            return {**trails, self._context.name: rules.add_logged_calls(target, own)}
        return trails

    async def _fetch_trails(
        self, participants: Sequence[str], transaction_id: str, timeout_seconds: float
    ) -> Trails:
        """Ask the participants concurrently, and return each one's audit trail or error."""
        request = participant_pb2.GetTrailRequest(transaction_id=transaction_id)

        async def fetch(participant: str) -> AuditTrail | DockyardError:
            try:
                if participant == self._context.name:
                    return trail_for_caller(await read_trail(self._context, transaction_id))

                client = self._context.grpc_client(participant)
                stub = client.stub(participant_pb2_grpc.ParticipantServiceStub)
                response = await client.read(stub.GetTrail, request, timeout_seconds)
            except DockyardError as error:
                return error
            return trail_for_caller(trail_from_proto(transaction_id, response.trail))

        async with asyncio.TaskGroup() as group:
            tasks = {
                participant: group.create_task(fetch(participant)) for participant in participants
            }
        return {participant: task.result() for participant, task in tasks.items()}

    async def _list_signals(self, saga_ids: Sequence[str]) -> list[TimelineEntry]:
        """Return an entry for each signal that an operator has sent. The saga log does not know a signal's sender."""
        async with self._context.database.read() as connection:
            rows = await connection.execute(SELECT_SIGNALS, {"saga_ids": list(saga_ids)})

        service = self._context.name
        kind = TimelineEntryKind.LOG
        return [
            TimelineEntry(
                at,
                service,
                f"{step} signalled by {operator}",
                step,
                0,
                f"{outcome}; {reason}",
                kind,
            )
            for at, step, operator, outcome, reason in rows
        ]

    async def _load_target(self, transaction_id: str) -> SagaTarget | DistributedTransactionSummary:
        """Load the target of an action. Raises `UnavailableError` for a saga whose steps this replica lacks."""
        found = await self._load(transaction_id)
        if not isinstance(found, StoredSaga):
            return found

        saga = self._runtime.find_definition(found.instance)
        if saga is None:
            raise other_steps_error(found.instance.saga, found.instance.version)
        return SagaTarget.of(saga, found)

    async def _load(self, transaction_id: str) -> StoredSaga | DistributedTransactionSummary:
        stored = await self._runtime.load(transaction_id)
        if stored is not None:
            return stored

        if self._source is not None:
            summary = await self._source.get(transaction_id)
            if summary is not None:
                return summary

        raise NotFoundError(f"transaction {transaction_id} not found")

    async def _load_readable(
        self, saga_ids: Sequence[str]
    ) -> list[tuple[StoredSaga, CompiledSaga | None]]:
        """Load, in the given order, the sagas whose log this replica can read, with their definitions if it has any."""
        by_id = await self._runtime.log.load(saga_ids)
        sagas = [_for_caller(by_id[saga_id]) for saga_id in saga_ids if saga_id in by_id]
        return [(stored, self._runtime.find_definition(stored.instance)) for stored in sagas]

    def _summarise(self, stored: StoredSaga) -> DistributedTransactionSummary:
        saga = self._runtime.find_definition(stored.instance)
        summary = summarise(_for_caller(stored), saga)
        if saga is None or stored.status == ENDED:
            return summary

        try:
            saga.check_decodable(stored.instance.input, stored.entries)
        except InvalidRequestError as error:
            blocker = summary.waits_for.partition(": ")[0]
            cause = f"this replica cannot decode its input or a result: {error.message}"
            return replace(summary, waits_for=f"{blocker}: {cause}")
        return summary

    async def _get_summary(self, transaction_id: str) -> DistributedTransactionSummary:
        found = await self._load(transaction_id)
        summary = self._summarise(found) if isinstance(found, StoredSaga) else found
        return self._with_state_and_age(summary)

    def _with_state_and_age(
        self, summary: DistributedTransactionSummary
    ) -> DistributedTransactionSummary:
        outcome = "compensated" if summary.failure else "completed"
        state = summary.state or (outcome if summary.status == ENDED else summary.status)
        age = self._context.clock.now() - summary.since
        return replace(summary, state=state, age_seconds=max(age.total_seconds(), 0.0))

    def _draft(self, request: OperatorRequest) -> OperatorAction:
        return OperatorAction(
            action_id=self._context.ids.new("act"),
            transaction_id=request.transaction_id,
            action_type=request.action_type,
            step=request.step,
            operator=request.operator,
            justification=request.justification,
            evidence=request.evidence,
            outcome="",
            at=self._context.clock.now(),
            forced=request.force,
            records="",
        )


async def _append_entries(
    tx: Transaction, stored: StoredSaga, entries: Sequence[AnyLogEntry]
) -> None:
    now = tx.unit.context.clock.now()
    first_seq = len(stored.records) + 1
    records = [LogRecord(seq, now, entry) for seq, entry in enumerate(entries, first_seq)]

    try:
        await append_records(tx.connection, [LogAppendRequest(stored.instance.saga_id, records)])
    except LogConflictError:
        raise rules.concurrent_update_error() from None


class _StepTimedOutError(Exception):
    """An error for a local step of a forced close that has timed out, which has ended the database transaction."""

    def __init__(self, step: str) -> None:
        super().__init__(step)
        self.step = step


async def _close(
    tx: Transaction,
    request: OperatorRequest,
    target: SagaTarget,
    decision: Decision,
    skipped: frozenset[str],
) -> None:
    """Run the local steps or compensations that a closed saga still needs. A forced close ignores their failures."""
    instance = target.stored.instance
    failure = rules.get_closing_failure(target, decision)
    run = target.saga.plan.new_run(instance.saga_id, instance.input, target.state.results, failure)
    if failure is not None:
        await decisions.record(tx.connection, {instance.saga_id: Decision.ABORT})

    for activity in rules.list_closing_activities(target, decision):
        try:
            if activity.key not in skipped:
                await run_in_unit(tx.unit, activity, run)
        except Exception as error:
            if tx.connection.is_closed and not isinstance(error, HandlerTimeoutError):
                raise

            log.exception(
                "local step failed while a saga was closed",
                extra={"saga_id": run.saga_id, "step": activity.key},
            )
            if not request.force:
                message = (
                    error.message if isinstance(error, DockyardError) else describe_exception(error)
                )
                raise ConflictError(
                    f"the local step {activity.key} failed: {message}; use `force` to close without it",
                    code="steps-outstanding",
                    details={"outstanding": activity.key},
                ) from error
            if tx.connection.is_closed:
                raise _StepTimedOutError(activity.key) from error


async def _claim_key(connection: Connection, request: OperatorRequest) -> OperatorAction | None:
    """Lock a request's idempotency key, and return the action that was accepted with it before, if there is one.

    Raises:
        IdempotencyKeyReusedError: If the key was used with a different request.
    """
    key = {"key": callers_key(request.key)}
    await connection.execute(LOCK_KEY, key)

    rows = await connection.execute(SELECT_ACTION_BY_KEY, key)
    row = rows.one_or_none()
    if row is None:
        return None

    *columns, fingerprint = row
    if fingerprint != _fingerprint(request):
        raise IdempotencyKeyReusedError(
            "this Idempotency-Key was used with a different request; use a new key"
        )
    return _to_action(columns)


async def _insert_action(
    connection: Connection, request: OperatorRequest, action: OperatorAction, *, rejected: bool
) -> None:
    values = {
        **asdict(action),
        "key": callers_key(request.key),
        "fingerprint": _fingerprint(request),
        "rejected": rejected,
    }
    await connection.execute(INSERT_ACTION, values)


def _fingerprint(request: OperatorRequest) -> bytes:
    """Return a hash of a request's content, which detects the reuse of a key."""
    evidence = request.evidence
    if request.action_type is OperatorActionType.SIGNAL:
        evidence = json.dumps(json.loads(evidence), sort_keys=True)

    target = request.action_type, request.transaction_id
    content = (
        request.operator,
        request.justification,
        request.step,
        evidence,
        str(request.force),
    )
    return hashlib.sha256("\0".join((*target, *content)).encode()).digest()


def _to_action(columns: list[Any]) -> OperatorAction:
    action = OperatorAction(*columns)
    action_type = OperatorActionType(action.action_type)

    # The evidence of a signal is its JSON.
    is_hidden = action_type is OperatorActionType.SIGNAL and is_restricted_operator()
    return replace(action, action_type=action_type, evidence="" if is_hidden else action.evidence)


def _log_action(message: str, action: OperatorAction) -> None:
    fields = ("transaction_id", "action_type", "step", "operator", "justification", "outcome")
    log.warning(message, extra={name: getattr(action, name) for name in fields})


def _for_caller(stored: StoredSaga) -> StoredSaga:
    return hide_abort_message(stored) if is_restricted_operator() else stored


def _id_before(prefix: str) -> str:
    """Return a text that sorts directly before all transaction ids that start with `prefix`."""
    if not prefix:
        return ""

    previous_character = chr(prefix.encode()[-1] - 1)
    return prefix[:-1] + previous_character + MAX_ID
