"""The orchestrated saga's executor: it runs steps, records their results and resumes sagas after a crash.

The pure state machine in `libs.saga.state_machine` decides what to do next from the saga's log; this module does the I/O.
TCC and two-phase commit run on the same executor.

A saga waits for a durable log write at four points: its start (in the caller's transaction), the decision to run the
pivot, the decision to compensate or to park, and its end. Step results are written lazily, because a participant
returns its stored result when a command is repeated. A pivot or last compensation whose effect is in the log's own
database commits together with its log entries (`libs.saga.local_commit`). Each saga has a single writer: a run stops if
another run has appended to its log.

The process that starts a saga runs it under its lease. When the process stops or its lease expires, the remaining
replicas share its sagas.
"""

import asyncio
import zlib
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass, field
from functools import reduce

from msgspec.structs import replace

from libs.cluster.membership import ClusterMembership
from libs.kernel.errors import ConflictError, DockyardError, InDoubtError, OverloadedError, UnavailableError
from libs.participant.barrier import Operation
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, IdGenerator
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.request_context import BACKGROUND_CONTEXT, set_request_context
from libs.saga.definition import Command, Saga, Step
from libs.saga.entries import (
    CANCEL_REQUESTED,
    AnyEntry,
    CancelRequested,
    Ended,
    Parked,
    PivotDecided,
    Started,
    StepDone,
    StepFailed,
    TakenOver,
    UndoDone,
    UndoFailed,
)
from libs.saga.local_commit import LocalCommit, LocalCommitter
from libs.saga.log import ENDED, PARKED, LogAppend, LogRecord, SagaInstance, SagaLog
from libs.saga.state_machine import (
    COMPLETED,
    UNDONE,
    DoAction,
    LogAction,
    SagaAction,
    SagaPhase,
    SagaState,
    UndoAction,
    apply,
    fold,
    next_actions,
)
from libs.saga.step_invoker import SagaParticipant, StepInvoker, call_failpoints
from libs.saga.tracing import SagaTrace
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import current_traceparent

# Sagas run at once; the rest waits in the log. Bounds memory at about 10 KiB each.
IN_FLIGHT_MAX = 2000
# How often the log is searched for sagas nobody runs, and how many are taken up at a time. When somebody comes or goes
# it is searched at once.
SWEEP_INTERVAL_SECONDS = 2.0
SWEEP_PAGE_SIZE = 500
# What falls to another process and is not taken up by it is anybody's then: it may not have room, or the definition.
ORPHAN_GRACE_SECONDS = 3 * SWEEP_INTERVAL_SECONDS
REJOIN_DELAY_SECONDS = 1.0
# What a step answered is written down together with what follows it, and at the latest after twice this long: a saga
# that takes less than this writes its log for the pivot and at its end only.
FLUSH_INTERVAL_SECONDS = 0.5
LOG_BATCH_SIZE_MAX = 256

log = get_logger(__name__)


@dataclass(slots=True)
class _SagaRun:
    """A saga being run: its state, and the lines that are not durable yet.

    `runner` is the token under which it is: when this process has another one, or none, the run is not to go on.
    `taken_up`: somebody else may have run it before. `began` is by the monotonic clock. `seq` is the last
    line's. `stale`: the log is not this run's to write any more. `closing` is to be done in one commit with its lines,
    `closed` says that it was; `local_commit_tried`: that was tried.
    """

    instance: SagaInstance
    saga: Saga
    owner_token: int
    is_takeover: bool
    started_at: float
    trace: SagaTrace
    state: SagaState = field(default_factory=SagaState)
    seq: int = 0
    unsaved: list[LogRecord] = field(default_factory=list)
    queued: bool = False
    stale: bool = False
    local_commit: LocalCommit | None = None
    locally_committed: bool = False
    local_commit_tried: bool = False


# What is written while the saga waits for it; "entries" is every batch of lines, whatever is in it.
DURABLE_WRITES = ("entries", "TakenOver", "PivotDecided", "UndoDecided", "Parked", "Ended")

# Why a write was refused: the process noticed by itself, or the log did.
LEASE_EXPIRED, TAKEN_OVER = "lease-expired", "taken-over"

SagaStopHook = Callable[[SagaInstance, SagaState], None]


def saga_failpoints(saga: Saga) -> tuple[str, ...]:
    """Every place where a run of this saga can be killed: around each call and each durable write."""
    writes = tuple(f"saga.{when}-write:{write}" for write in DURABLE_WRITES for when in ("before", "after"))
    return (*call_failpoints(saga), *writes)


class SagaExecutor:
    """Runs sagas of one log; `run` until cancelled, in as many processes as you like.

    `sagas` holds every definition, older versions too while sagas of them may be unfinished; `on_stop` hears of each
    saga that ended or was parked, when that is durable.
    """

    def __init__(
        self,
        sagas: Mapping[str, Saga],
        participants: Mapping[str, SagaParticipant],
        saga_log: SagaLog,
        membership: ClusterMembership,
        clock: Clock,
        *,
        in_flight_max: int = IN_FLIGHT_MAX,
        on_stop: SagaStopHook = lambda instance, state: None,
        committer: LocalCommitter | None = None,
    ) -> None:
        for saga in sagas.values():
            declare(*saga_failpoints(saga))
            for outcome in (COMPLETED, UNDONE, PARKED):
                metrics.SAGAS_FINISHED.labels(saga.name, outcome)
        for reason in (LEASE_EXPIRED, TAKEN_OVER):
            metrics.SAGA_WRITES_FENCED.labels(reason)
        self._sagas = {(saga.name, saga.version): saga for saga in sagas.values()}
        self._semaphores = {
            saga.name: asyncio.Semaphore(saga.concurrency_max)
            for saga in sagas.values()
            if saga.concurrency_max is not None
        }
        self._invoker = StepInvoker(participants, clock)
        self._log = saga_log
        self._membership = membership
        self._clock = clock
        self._name = IdGenerator(clock).new("run")
        self._in_flight_max = in_flight_max
        self._on_stop = on_stop
        self._committer = committer
        self._runs: dict[str, _SagaRun] = {}
        self._ending_count = 0
        self._group: asyncio.TaskGroup | None = None
        self._unknown_definitions: set[tuple[str, int]] = set()
        # Sagas that fall to others and that nobody runs, and since when; found by one sweep and the next.
        self._orphaned_since: dict[str, float] = {}
        self._sweep_lock = asyncio.Lock()
        self._writer: Batcher[_SagaRun, None] = Batcher(
            "saga log",
            self._write,
            batch_size_max=LOG_BATCH_SIZE_MAX,
            queue_size_max=4 * in_flight_max,
            key=lambda run: run.instance.saga_id,
        )

    def start(self, instances: Sequence[SagaInstance]) -> None:
        """Runs sagas whose start is durable; those there is no room for are found by a sweep, here or elsewhere."""
        token = self._membership.token
        for instance in instances:
            if instance.owner_token == token:
                self._start_run(instance, (), is_takeover=False)

    @property
    def saga_ids(self) -> Collection[str]:
        """Those that this process runs."""
        return self._runs.keys()

    @property
    def cancellable_saga_ids(self) -> Collection[str]:
        """Those of them that nobody has cancelled, and that could still go back."""
        return [
            saga_id
            for saga_id, run in self._runs.items()
            if run.state.phase is SagaPhase.RUNNING and run.state.cancel is None
        ]

    def request_cancel(self, saga_id: str, reason: str, code: str = CANCEL_REQUESTED) -> None:
        """Tells a running saga that it is not wanted any more; it goes back unless the pivot may be done.

        Once is enough.
        """
        run = self._runs.get(saga_id)
        if run is not None and run.state.outcome is None and run.state.cancel is None:
            self._append(run, CancelRequested(reason, code))

    async def resume(self, saga_id: str) -> None:
        """Carries on with a saga that an operator resumed, without waiting for the sweep, if this process may."""
        if self._group is not None:
            await self._take_over([saga_id])

    async def run(self) -> None:
        while True:
            try:
                await self._membership.join()
                await self._run_as_member()
            except* (UnavailableError, InDoubtError) as errors:
                log.warning("sagas wait", extra={"error": str(errors.exceptions[0])})
            await self._clock.sleep(REJOIN_DELAY_SECONDS)

    async def drain(self) -> None:
        """Writes down what is noted, and leaves the rest to the others: it is durable enough to be carried on."""
        await self._writer.drain()
        await self._membership.leave()

    async def _run_as_member(self) -> None:
        """Runs sagas for as long as the lease is held; then raises Unavailable."""
        try:
            async with asyncio.TaskGroup() as group:
                self._group = group
                self._membership.changed.clear()
                group.create_task(self._flush_periodically())
                group.create_task(self._sweep_periodically())
                group.create_task(self._sweep_on_membership_change())
                try:
                    await self._membership.keep_alive()
                finally:
                    # What is committed while the others are stopped is left to who finds it.
                    self._group = None
        finally:
            self._runs.clear()

    async def _sweep_periodically(self) -> None:
        while True:
            await self._sweep()
            await self._clock.sleep(SWEEP_INTERVAL_SECONDS)

    async def _sweep_on_membership_change(self) -> None:
        """Whoever has gone left something."""
        while True:
            await self._membership.changed.wait()
            self._membership.changed.clear()
            await self._sweep()

    async def _flush_periodically(self) -> None:
        """Keeps the log fresh for its readers while steps take their time."""
        while True:
            await self._clock.sleep(FLUSH_INTERVAL_SECONDS)
            cutoff = self._clock.monotonic() - FLUSH_INTERVAL_SECONDS
            for run in self._runs.values():
                if run.unsaved and run.started_at <= cutoff:
                    self._queue_flush(run)

    async def _sweep(self) -> None:
        """Takes up unfinished sagas that nobody runs: left by a lost process, or for lack of room."""
        async with self._sweep_lock:
            orphaned_since, self._orphaned_since = self._orphaned_since, {}
            after: str | None = ""
            try:
                while after is not None and len(self._runs) < self._in_flight_max:
                    after = await self._sweep_page(after, orphaned_since)
            except (UnavailableError, InDoubtError) as error:
                log.warning("sagas that nobody runs are not looked for", extra={"error": error.message})

    async def _sweep_page(self, after: str, orphaned_since: Mapping[str, float]) -> str | None:
        """Takes up to a page of them after this id; the id to go on from, None when there are no more."""
        # Before it is asked who runs what: who joins meanwhile is not known here, whatever is known afterwards.
        highest_token = self._membership.highest_token
        owners = await self._log.list_unfinished(after, SWEEP_PAGE_SIZE, self._membership.peer_tokens)
        token = self._membership.token
        adoptable = (
            saga_id
            for saga_id, owner_token in owners.items()
            if owner_token == token
            or self._should_take_over(saga_id, orphaned_since, has_just_joined=owner_token > highest_token)
        )
        await self._take_over([*adoptable])
        return max(owners) if len(owners) == SWEEP_PAGE_SIZE else None

    def _should_take_over(self, saga_id: str, orphaned_since: Mapping[str, float], *, has_just_joined: bool) -> bool:
        """Whether this process is the one to take up what nobody runs, or the others have had their time.

        Who has just joined runs it, as long as nothing else is known of him.
        """
        if self._membership.is_owner(saga_id) and not has_just_joined:
            return True
        now = self._clock.monotonic()
        since = self._orphaned_since[saga_id] = orphaned_since.get(saga_id, now)
        return now - since >= ORPHAN_GRACE_SECONDS

    async def _take_over(self, saga_ids: Sequence[str]) -> None:
        idle = [saga_id for saga_id in saga_ids if saga_id not in self._runs]
        stored_sagas = await self._log.load(idle) if idle else {}
        for stored in stored_sagas.values():
            # It may have come to rest since: then this is old, which the log tells who tries to take it over.
            if stored.status not in {PARKED, ENDED}:
                self._start_run(stored.instance, stored.records, is_takeover=True)

    def _start_run(self, instance: SagaInstance, records: Sequence[LogRecord], *, is_takeover: bool) -> None:
        token = self._membership.token
        if self._group is None or not token:
            return
        if instance.saga_id in self._runs or len(self._runs) >= self._in_flight_max:
            return
        saga = self._find_definition(instance)
        if saga is None:
            return
        run = _SagaRun(instance, saga, token, is_takeover, self._clock.monotonic(), SagaTrace(instance))
        self._runs[instance.saga_id] = run
        metrics.SAGAS_RUNNING.set(len(self._runs))
        self._group.create_task(self._drive(run, records))

    def _find_definition(self, instance: SagaInstance) -> Saga | None:
        """The definition the saga began with; without it the saga waits for a process that has it."""
        key = (instance.saga, instance.version)
        if key not in self._sagas and key not in self._unknown_definitions:
            self._unknown_definitions.add(key)
            log.error("sagas of an unknown definition wait", extra={"saga": instance.saga, "version": instance.version})
        return self._sagas.get(key)

    async def _drive(self, run: _SagaRun, records: Sequence[LogRecord]) -> None:
        """Takes one saga to its rest. What goes wrong is this saga's alone: the next sweep starts from its log."""
        set_request_context(BACKGROUND_CONTEXT)
        extra = {"saga_id": run.instance.saga_id, "saga": run.saga.name}
        try:
            with run.trace.run_span(run.owner_token, records):
                await self._begin_or_recover(run, records)
                async with self._concurrency_slot(run):
                    while not run.stale and (actions := next_actions(run.saga, run.state)):
                        await self._perform(run, actions)
        except asyncio.CancelledError:
            self._queue_flush(run)
            raise
        except DockyardError as error:
            run.stale = True
            log.warning("saga left to the next sweep", extra={**extra, "error": error.message})
        except Exception:  # the outermost loop of one saga: its neighbours go on
            run.stale = True
            log.exception("saga failed", extra=extra)
        finally:
            self._runs.pop(run.instance.saga_id, None)
            metrics.SAGAS_RUNNING.set(len(self._runs))

    def _concurrency_slot(self, run: _SagaRun) -> AbstractAsyncContextManager[None]:
        """Waits for room for one more of its kind; one that has begun may keep others waiting, and goes on at once."""
        semaphore = self._semaphores.get(run.saga.name)
        return nullcontext() if semaphore is None or run.state.steps else semaphore

    async def _begin_or_recover(self, run: _SagaRun, records: Sequence[LogRecord]) -> None:
        """Begins a new saga, or carries on from its log: then whoever wrote it must not write any more."""
        if records:
            run.state = fold(record.entry for record in records)
            run.seq = records[-1].seq
        else:
            self._append(run, Started())
        if run.is_takeover:
            log.info("saga taken up", extra={"saga_id": run.instance.saga_id, "entries": len(records)})
            await self._append_durably(run, TakenOver(self._name))

    async def _perform(self, run: _SagaRun, actions: Sequence[SagaAction]) -> None:
        first = actions[0]
        if plan := self._plan_local_commit(run, actions):
            await self._commit_locally(run, *plan)
        elif isinstance(first, LogAction):
            await self._append_durably(run, first.entry)
        elif len(actions) == 1:
            await self._attempt(run, first)
        else:
            async with asyncio.TaskGroup() as group:
                for action in actions:
                    group.create_task(self._attempt(run, action))

    def _plan_local_commit(
        self, run: _SagaRun, actions: Sequence[SagaAction]
    ) -> tuple[Step, Operation, list[AnyEntry]] | None:
        """The step that can be done, or undone, in one commit with all that the log says of it, and these lines.

        That is the pivot with its decision, or the last undo. Nothing if that was tried already.
        """
        if self._committer is None or run.local_commit_tried or len(actions) > 1:
            return None
        entries: list[AnyEntry]
        match actions[0]:
            case LogAction(entry=PivotDecided(step=name) as decision):
                operation, entries = Operation.DO, [decision, StepDone(name, {})]
            case UndoAction(step=name):
                operation, entries = Operation.UNDO, [UndoDone(name, {})]
            case _:
                return None
        match next_actions(run.saga, reduce(apply, entries, run.state)):
            case (LogAction(entry=Ended() as end),):
                entries.append(end)
            case _ if operation is Operation.UNDO:
                return None
        step = run.saga.step(name)
        return (step, operation, entries) if self._is_local(run, step, operation) else None

    def _is_local(self, run: _SagaRun, step: Step, operation: Operation) -> bool:
        """Return whether the step's effect is in the saga log's own database."""
        if self._committer is None:
            return False
        try:
            return self._build_command(run, step, operation).participant == self._committer.participant
        except Exception:  # noqa: BLE001  (the attempt builds the command again, and reports the error)
            return False

    def _build_command(self, run: _SagaRun, step: Step, operation: Operation) -> Command:
        make_command = step.do if operation is Operation.DO else step.compensation
        assert make_command is not None, f"{step.name} has no undo to send"
        return make_command(run.instance.input, run.state.results)

    async def _commit_locally(
        self, run: _SagaRun, step: Step, operation: Operation, entries: Sequence[AnyEntry]
    ) -> None:
        """Has the effect and writes these lines at once, or leaves it to be done step by step."""
        state_before, last_seq = run.state, run.seq
        now = self._clock.now()
        records = [LogRecord(seq, now, entry) for seq, entry in enumerate(entries, start=last_seq + 1)]
        context = self._invoker.build_context(run.instance, state_before, step, operation, 1)
        log_append = LogAppend(run.instance.saga_id, records, run.owner_token)
        run.local_commit_tried = True  # whatever comes of it, this was the try
        failpoint_names = [
            f"write:{entry.wire_name}" for entry in entries if not isinstance(entry, StepDone | UndoDone)
        ]
        failpoint_names.append(f"call:{step.name}.{operation}")
        for failpoint_name in failpoint_names:
            failpoint(f"saga.before-{failpoint_name}")
        with run.trace.attempt_span(step, operation, 1, is_remote=False):
            run.local_commit = LocalCommit(
                self._build_command(run, step, operation), context, log_append, current_traceparent()
            )
            await self._writer.submit(run)
        run.local_commit = None
        if not run.locally_committed:
            return
        for failpoint_name in failpoint_names:
            failpoint(f"saga.after-{failpoint_name}")
        for entry in entries:
            run.trace.record(entry)
        # What was noted meanwhile has the numbers of these lines: it follows them, if it still can.
        concurrent_entries = [record.entry for record in run.unsaved if record.seq > last_seq]
        run.state, run.seq, run.unsaved, run.locally_committed = (
            reduce(apply, entries, state_before),
            records[-1].seq,
            [],
            False,
        )
        if isinstance(entries[-1], Ended):
            self._report_stop(run)
            return
        for entry in concurrent_entries:
            self._append(run, entry)

    async def _append_durably(self, run: _SagaRun, entry: AnyEntry) -> None:
        """Notes the line and returns when it is durable, and all lines before it."""
        entry_type = entry.wire_name
        self._append(run, entry)
        failpoint(f"saga.before-write:{entry_type}")
        if isinstance(entry, Ended):
            await self._write_final_entry(run)
        else:
            await self._writer.submit(run)
        failpoint(f"saga.after-write:{entry_type}")
        if isinstance(entry, Ended | Parked):
            self._report_stop(run)

    async def _write_final_entry(self, run: _SagaRun) -> None:
        """Nobody waits for the end of a saga: it goes along with the lines of those that are still under way."""
        self._ending_count += 1
        try:
            await self._writer.submit(run, lazy=self._ending_count < len(self._runs))
        finally:
            self._ending_count -= 1

    def _report_stop(self, run: _SagaRun) -> None:
        state = run.state
        extra = {"saga_id": run.instance.saga_id, "saga": run.saga.name, "outcome": state.outcome or PARKED}
        if state.undo is not None:
            extra |= {"code": state.undo.code, "step": state.undo.step}
        if state.parked is not None:
            log.error("saga parked", extra={**extra, "reason": state.parked})
        else:
            log.info("saga ended", extra=extra)
        metrics.SAGAS_FINISHED.labels(run.saga.name, state.outcome or PARKED).inc()
        self._on_stop(run.instance, state)

    async def _attempt(self, run: _SagaRun, action: SagaAction) -> None:
        """Notes what came of it at once: who reads the log sees whom a group waits for.

        That a participant is still away is no news.
        """
        assert isinstance(action, DoAction | UndoAction)
        if run.state.step_state(action.step).unreachable:
            action = replace(action, delay_seconds=action.delay_seconds * _jitter_factor(run.instance.saga_id))
        state, step = run.state, run.saga.step(action.step)
        if action.delay_seconds > 0:
            await self._clock.sleep(action.delay_seconds)
        operation = Operation.DO if isinstance(action, DoAction) else Operation.UNDO
        with run.trace.attempt_span(
            step, operation, action.attempt, is_remote=not self._is_local(run, step, operation)
        ):
            entry = await self._invoker.attempt(run.instance, run.saga, state, action)
        if isinstance(entry, StepFailed) and self._should_wait_for_outage(run, entry.step):
            entry = replace(entry, awaits_recovery=True)
        if isinstance(entry, StepFailed | UndoFailed) and apply(run.state, entry) == run.state:
            return
        self._append(run, entry)

    def _should_wait_for_outage(self, run: _SagaRun, step: str) -> bool:
        """Whether this was the last try of a step before the pivot, and there is time to wait for who is away."""
        is_last = run.state.step_state(step).unreachable_attempts + 1 >= run.saga.step(step).retry.attempts_max
        is_within_outage_wait = self._clock.monotonic() < run.started_at + run.saga.outage_wait_seconds
        return is_last and run.state.phase is SagaPhase.RUNNING and is_within_outage_wait

    def _append(self, run: _SagaRun, entry: AnyEntry) -> None:
        run.state = apply(run.state, entry)
        run.trace.record(entry)
        run.seq += 1
        run.unsaved.append(LogRecord(run.seq, self._clock.now(), entry))

    def _queue_flush(self, run: _SagaRun) -> None:
        """Queues the run once: whatever it noted by the time its batch goes is written together."""
        if run.queued or run.stale:
            return
        run.queued = True
        try:
            self._writer.offer(run)
        except (OverloadedError, UnavailableError):
            run.queued = False  # the next durable write takes these lines along

    async def _write(self, runs: Sequence[_SagaRun]) -> Sequence[DockyardError | None]:
        """All lines are written here: none of a saga's are under way beside another one."""
        appends, commits = {}, {}
        for run in runs:
            run.queued = False
            saga_id = run.instance.saga_id
            run.stale = run.stale or self._is_fenced_off(run)
            if run.stale or run.locally_committed:
                continue
            if run.local_commit is not None:
                commits[saga_id] = _with_earlier_records(run.local_commit, run.unsaved)
            elif run.unsaved:
                appends[saga_id] = LogAppend(saga_id, tuple(run.unsaved), run.owner_token)
        failpoint("saga.before-write:entries")
        failure, committed_ids = await self._try_local_commits(list(commits.values()), list(appends.values()))
        # What the one transaction did not keep has another one, without those who may have been the reason.
        conflicts = await self._log.write(list(appends.values())) if appends and committed_ids is None else ()
        failpoint("saga.after-write:entries")
        for run in runs:
            if run.instance.saga_id in commits:
                # That was the try: who was queued again meanwhile must not have another one.
                run.local_commit = None
                run.locally_committed = committed_ids is not None and run.instance.saga_id in committed_ids
        return [
            failure
            if run.instance.saga_id in commits
            else self._finish_write(run, appends.get(run.instance.saga_id), conflicts)
            for run in runs
        ]

    def _is_fenced_off(self, run: _SagaRun) -> bool:
        """Whether the lease under which it runs is over: others may have taken it up."""
        if run.owner_token == self._membership.token:
            return False
        if run.unsaved:
            metrics.SAGA_WRITES_FENCED.labels(LEASE_EXPIRED).inc()
        return True

    async def _try_local_commits(
        self, commits: Sequence[LocalCommit], appends: Sequence[LogAppend]
    ) -> tuple[DockyardError | None, Collection[str] | None]:
        """What went wrong, or which sagas were closed; None if nothing was kept."""
        if not commits:
            return None, None
        assert self._committer is not None, "nobody closes"
        try:
            return None, await self._committer.commit(commits, appends)
        except (UnavailableError, InDoubtError) as error:
            return error, None
        except Exception:  # a bug: step by step the tries are bounded, and somebody hears of it
            log.exception(
                "sagas could not be closed", extra={"sagas": [commit.log_append.saga_id for commit in commits]}
            )
            return None, None

    def _finish_write(
        self, run: _SagaRun, log_append: LogAppend | None, conflicts: Collection[str]
    ) -> DockyardError | None:
        if log_append is not None and log_append.saga_id not in conflicts:
            del run.unsaved[: len(log_append.records)]
            return None
        if log_append is not None:
            metrics.SAGA_WRITES_FENCED.labels(TAKEN_OVER).inc()
        run.stale = run.stale or log_append is not None
        return (
            ConflictError("another process writes this saga's log", code="saga-ownership-lost") if run.stale else None
        )


def _with_earlier_records(local_commit: LocalCommit, unsaved: Sequence[LogRecord]) -> LocalCommit:
    first = local_commit.log_append.records[0].seq
    records = (*(record for record in unsaved if record.seq < first), *local_commit.log_append.records)
    return replace(local_commit, log_append=replace(local_commit.log_append, records=records))


def _jitter_factor(saga_id: str) -> float:
    """Half to all of a delay, the same for a saga each time: those that wait for one participant come back apart."""
    return 0.5 + zlib.crc32(saga_id.encode()) / 2**33
