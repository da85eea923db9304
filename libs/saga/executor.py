"""The orchestrated saga's executor: it runs steps, records their results and resumes sagas after a crash.

The pure state machine in `libs.saga.machine` decides what to do next from the saga's log; this module does the I/O.
TCC and two-phase commit run on the same executor.

A saga waits for a durable log write at four points: its start (in the caller's transaction), the decision to run the
pivot, the decision to compensate or to park, and its end. Step results are written lazily, because a participant
returns its stored result when a command is repeated. A pivot or last compensation whose effect is in the log's own
database commits together with its log entries (`libs.saga.closing`). Each saga has a single writer: a run stops if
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

from libs.coordination.membership import Membership
from libs.kernel.errors import Conflict, DockyardError, InDoubt, Overloaded, Unavailable
from libs.participant.barrier import Operation
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock, Ids
from libs.runtime.failpoints import declare, failpoint
from libs.runtime.request_context import NOBODY, enter
from libs.saga.calls import Caller, Participant, call_failpoints
from libs.saga.closing import Closer, Closing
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
from libs.saga.log import ENDED, PARKED, Instance, LogLine, SagaLog, Tail
from libs.saga.machine import COMPLETED, UNDONE, Action, Do, Phase, Record, State, Undo, apply, fold, next_actions
from libs.saga.tracing import SagaTrace
from libs.telemetry import metrics
from libs.telemetry.logs import get_logger
from libs.telemetry.tracing import current_traceparent

# Sagas run at once; the rest waits in the log. Bounds memory at about 10 KiB each.
IN_FLIGHT_MAX = 2000
# How often the log is searched for sagas nobody runs, and how many are taken up at a time. When somebody comes or goes
# it is searched at once.
SWEEP_SECONDS = 2.0
SWEEP_ROWS_MAX = 500
# What falls to another process and is not taken up by it is anybody's then: it may not have room, or the definition.
LEFT_SECONDS_MAX = 3 * SWEEP_SECONDS
FAILED_SECONDS = 1.0
# What a step answered is written down together with what follows it, and at the latest after twice this long: a saga
# that takes less than this writes its log for the pivot and at its end only.
FLUSH_SECONDS = 0.5
LOG_ROWS_MAX = 256

log = get_logger(__name__)


@dataclass(slots=True)
class _Run:
    """A saga being run: its state, and the lines that are not durable yet.

    `runner` is the token under which it is: when this process has another one, or none, the run is not to go on.
    `taken_up`: somebody else may have run it before. `began` is by the monotonic clock. `seq` is the last
    line's. `stale`: the log is not this run's to write any more. `closing` is to be done in one commit with its lines,
    `closed` says that it was; `step_by_step`: that was tried.
    """

    instance: Instance
    saga: Saga
    runner: int
    taken_up: bool
    began: float
    trace: SagaTrace
    state: State = field(default_factory=State)
    seq: int = 0
    unsaved: list[LogLine] = field(default_factory=list)
    queued: bool = False
    stale: bool = False
    closing: Closing | None = None
    closed: bool = False
    step_by_step: bool = False


# What is written while the saga waits for it; "entries" is every batch of lines, whatever is in it.
WRITES = ("entries", "TakenOver", "PivotDecided", "UndoDecided", "Parked", "Ended")

# Why a write was refused: the process noticed by itself, or the log did.
LEASE_OVER, TAKEN_OVER = "lease-expired", "taken-over"

Hook = Callable[[Instance, State], None]


def failpoints_of(saga: Saga) -> tuple[str, ...]:
    """Every place where a run of this saga can be killed: around each call and each durable write."""
    writes = tuple(f"saga.{moment}-write:{what}" for what in WRITES for moment in ("before", "after"))
    return (*call_failpoints(saga), *writes)


class Executor:
    """Runs sagas of one log; `run` until cancelled, in as many processes as you like.

    `sagas` holds every definition, older versions too while sagas of them may be unfinished; `on_rest` hears of each
    saga that ended or was parked, when that is durable.
    """

    def __init__(
        self,
        sagas: Mapping[str, Saga],
        participants: Mapping[str, Participant],
        saga_log: SagaLog,
        membership: Membership,
        clock: Clock,
        *,
        in_flight_max: int = IN_FLIGHT_MAX,
        on_rest: Hook = lambda instance, state: None,
        closer: Closer | None = None,
    ) -> None:
        for saga in sagas.values():
            declare(*failpoints_of(saga))
            for outcome in (COMPLETED, UNDONE, PARKED):
                metrics.SAGAS_ENDED.labels(saga.name, outcome)
        for why in (LEASE_OVER, TAKEN_OVER):
            metrics.SAGA_WRITES_REFUSED.labels(why)
        self._sagas = {(saga.name, saga.version): saga for saga in sagas.values()}
        self._turns = {
            saga.name: asyncio.Semaphore(saga.at_once_max) for saga in sagas.values() if saga.at_once_max is not None
        }
        self._caller = Caller(participants, clock)
        self._log = saga_log
        self._membership = membership
        self._clock = clock
        self._name = Ids(clock).new("run")
        self._in_flight_max = in_flight_max
        self._on_rest = on_rest
        self._closer = closer
        self._runs: dict[str, _Run] = {}
        self._resting = 0
        self._group: asyncio.TaskGroup | None = None
        self._unknown: set[tuple[str, int]] = set()
        # Sagas that fall to others and that nobody runs, and since when; found by one sweep and the next.
        self._left: dict[str, float] = {}
        self._sweeping = asyncio.Lock()
        self._writer: Batcher[_Run, None] = Batcher(
            "saga log",
            self._write,
            batch_rows_max=LOG_ROWS_MAX,
            queue_rows_max=4 * in_flight_max,
            key=lambda run: run.instance.saga_id,
        )

    def start(self, instances: Sequence[Instance]) -> None:
        """Runs sagas whose start is durable; those there is no room for are found by a sweep, here or elsewhere."""
        token = self._membership.token
        for instance in instances:
            if instance.runner == token:
                self._take_up(instance, (), taken_up=False)

    @property
    def saga_ids(self) -> Collection[str]:
        """Those that this process runs."""
        return self._runs.keys()

    @property
    def wanted(self) -> Collection[str]:
        """Those of them that nobody has cancelled, and that could still go back."""
        return [
            saga_id
            for saga_id, run in self._runs.items()
            if run.state.phase is Phase.RUNNING and run.state.cancel is None
        ]

    def request_cancel(self, saga_id: str, reason: str, code: str = CANCEL_REQUESTED) -> None:
        """Tells a running saga that it is not wanted any more; it goes back unless the pivot may be done.

        Once is enough.
        """
        run = self._runs.get(saga_id)
        if run is not None and run.state.outcome is None and run.state.cancel is None:
            self._note(run, CancelRequested(reason, code))

    async def take_up(self, saga_id: str) -> None:
        """Carries on with a saga that an operator resumed, without waiting for the sweep, if this process may."""
        if self._group is not None:
            await self._take_up_idle([saga_id])

    async def run(self) -> None:
        while True:
            try:
                await self._membership.join()
                await self._run_as_member()
            except* (Unavailable, InDoubt) as errors:
                log.warning("sagas wait", extra={"error": str(errors.exceptions[0])})
            await self._clock.sleep(FAILED_SECONDS)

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
                group.create_task(self._flush_for_ever())
                group.create_task(self._sweep_for_ever())
                group.create_task(self._sweep_at_changes())
                try:
                    await self._membership.keep()
                finally:
                    # What is committed while the others are stopped is left to who finds it.
                    self._group = None
        finally:
            self._runs.clear()

    async def _sweep_for_ever(self) -> None:
        while True:
            await self._sweep()
            await self._clock.sleep(SWEEP_SECONDS)

    async def _sweep_at_changes(self) -> None:
        """Whoever has gone left something."""
        while True:
            await self._membership.changed.wait()
            self._membership.changed.clear()
            await self._sweep()

    async def _flush_for_ever(self) -> None:
        """Keeps the log fresh for its readers while steps take their time."""
        while True:
            await self._clock.sleep(FLUSH_SECONDS)
            slow_since = self._clock.monotonic() - FLUSH_SECONDS
            for run in self._runs.values():
                if run.unsaved and run.began <= slow_since:
                    self._save_lazily(run)

    async def _sweep(self) -> None:
        """Takes up unfinished sagas that nobody runs: left by a lost process, or for lack of room."""
        async with self._sweeping:
            left, self._left = self._left, {}
            after: str | None = ""
            try:
                while after is not None and len(self._runs) < self._in_flight_max:
                    after = await self._sweep_page(after, left)
            except (Unavailable, InDoubt) as error:
                log.warning("sagas that nobody runs are not looked for", extra={"error": error.message})

    async def _sweep_page(self, after: str, left: Mapping[str, float]) -> str | None:
        """Takes up to a page of them after this id; the id to go on from, None when there are no more."""
        # Before it is asked who runs what: who joins meanwhile is not known here, whatever is known afterwards.
        newest = self._membership.newest
        found = await self._log.unfinished(after, SWEEP_ROWS_MAX, self._membership.others)
        token = self._membership.token
        ours = (
            saga_id
            for saga_id, runner in found.items()
            if runner == token or self._falls_to_us(saga_id, left, has_just_joined=runner > newest)
        )
        await self._take_up_idle([*ours])
        return max(found) if len(found) == SWEEP_ROWS_MAX else None

    def _falls_to_us(self, saga_id: str, left: Mapping[str, float], *, has_just_joined: bool) -> bool:
        """Whether this process is the one to take up what nobody runs, or the others have had their time.

        Who has just joined runs it, as long as nothing else is known of him.
        """
        if self._membership.is_ours(saga_id) and not has_just_joined:
            return True
        now = self._clock.monotonic()
        since = self._left[saga_id] = left.get(saga_id, now)
        return now - since >= LEFT_SECONDS_MAX

    async def _take_up_idle(self, saga_ids: Sequence[str]) -> None:
        idle = [saga_id for saga_id in saga_ids if saga_id not in self._runs]
        found = await self._log.load(idle) if idle else {}
        for one in found.values():
            # It may have come to rest since: then this is old, which the log tells who tries to take it over.
            if one.status not in {PARKED, ENDED}:
                self._take_up(one.instance, one.lines, taken_up=True)

    def _take_up(self, instance: Instance, lines: Sequence[LogLine], *, taken_up: bool) -> None:
        token = self._membership.token
        if self._group is None or not token:
            return
        if instance.saga_id in self._runs or len(self._runs) >= self._in_flight_max:
            return
        saga = self._definition(instance)
        if saga is None:
            return
        run = _Run(instance, saga, token, taken_up, self._clock.monotonic(), SagaTrace(instance))
        self._runs[instance.saga_id] = run
        metrics.SAGAS_RUNNING.set(len(self._runs))
        self._group.create_task(self._drive(run, lines))

    def _definition(self, instance: Instance) -> Saga | None:
        """The definition the saga began with; without it the saga waits for a process that has it."""
        key = (instance.saga, instance.version)
        if key not in self._sagas and key not in self._unknown:
            self._unknown.add(key)
            log.error("sagas of an unknown definition wait", extra={"saga": instance.saga, "version": instance.version})
        return self._sagas.get(key)

    async def _drive(self, run: _Run, lines: Sequence[LogLine]) -> None:
        """Takes one saga to its rest. What goes wrong is this saga's alone: the next sweep starts from its log."""
        enter(NOBODY)
        extra = {"saga_id": run.instance.saga_id, "saga": run.saga.name}
        try:
            with run.trace.running(run.runner, lines):
                await self._open(run, lines)
                async with self._turn(run):
                    while not run.stale and (actions := next_actions(run.saga, run.state)):
                        await self._act(run, actions)
        except asyncio.CancelledError:
            self._save_lazily(run)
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

    def _turn(self, run: _Run) -> AbstractAsyncContextManager[None]:
        """Waits for room for one more of its kind; one that has begun may keep others waiting, and goes on at once."""
        turns = self._turns.get(run.saga.name)
        return nullcontext() if turns is None or run.state.steps else turns

    async def _open(self, run: _Run, lines: Sequence[LogLine]) -> None:
        """Begins a new saga, or carries on from its log: then whoever wrote it must not write any more."""
        if lines:
            run.state = fold(line.entry for line in lines)
            run.seq = lines[-1].seq
        else:
            self._note(run, Started())
        if run.taken_up:
            log.info("saga taken up", extra={"saga_id": run.instance.saga_id, "entries": len(lines)})
            await self._record(run, TakenOver(self._name))

    async def _act(self, run: _Run, actions: Sequence[Action]) -> None:
        first = actions[0]
        if closing := self._what_closes(run, actions):
            await self._close(run, *closing)
        elif isinstance(first, Record):
            await self._record(run, first.entry)
        elif len(actions) == 1:
            await self._try(run, first)
        else:
            async with asyncio.TaskGroup() as group:
                for action in actions:
                    group.create_task(self._try(run, action))

    def _what_closes(self, run: _Run, actions: Sequence[Action]) -> tuple[Step, Operation, list[AnyEntry]] | None:
        """The step that can be done, or undone, in one commit with all that the log says of it, and these lines.

        That is the pivot with its decision, or the last undo. Nothing if that was tried already.
        """
        if self._closer is None or run.step_by_step or len(actions) > 1:
            return None
        entries: list[AnyEntry]
        match actions[0]:
            case Record(entry=PivotDecided(step=name) as decided):
                operation, entries = Operation.DO, [decided, StepDone(name, {})]
            case Undo(step=name):
                operation, entries = Operation.UNDO, [UndoDone(name, {})]
            case _:
                return None
        match next_actions(run.saga, reduce(apply, entries, run.state)):
            case (Record(entry=Ended() as end),):
                entries.append(end)
            case _ if operation is Operation.UNDO:
                return None
        step = run.saga.step(name)
        return (step, operation, entries) if self._is_local(run, step, operation) else None

    def _is_local(self, run: _Run, step: Step, operation: Operation) -> bool:
        """Return whether the step's effect is in the saga log's own database."""
        if self._closer is None:
            return False
        try:
            return self._command(run, step, operation).participant == self._closer.participant
        except Exception:  # noqa: BLE001  (the attempt builds the command again, and reports the error)
            return False

    def _command(self, run: _Run, step: Step, operation: Operation) -> Command:
        make = step.do if operation is Operation.DO else step.undone_by
        assert make is not None, f"{step.name} has no undo to send"
        return make(run.instance.input, run.state.results)

    async def _close(self, run: _Run, step: Step, operation: Operation, entries: Sequence[AnyEntry]) -> None:
        """Has the effect and writes these lines at once, or leaves it to be done step by step."""
        before, last = run.state, run.seq
        now = self._clock.now()
        lines = [LogLine(seq, now, entry) for seq, entry in enumerate(entries, start=last + 1)]
        context = self._caller.context(run.instance, before, step, operation, 1)
        tail = Tail(run.instance.saga_id, lines, run.runner)
        run.step_by_step = True  # whatever comes of it, this was the try
        places = [f"write:{entry.wire_name}" for entry in entries if not isinstance(entry, StepDone | UndoDone)]
        places.append(f"call:{step.name}.{operation}")
        for place in places:
            failpoint(f"saga.before-{place}")
        with run.trace.attempt(step, operation, 1, is_remote=False):
            run.closing = Closing(self._command(run, step, operation), context, tail, current_traceparent())
            await self._writer.submit(run)
        run.closing = None
        if not run.closed:
            return
        for place in places:
            failpoint(f"saga.after-{place}")
        for entry in entries:
            run.trace.record(entry)
        # What was noted meanwhile has the numbers of these lines: it follows them, if it still can.
        meanwhile = [line.entry for line in run.unsaved if line.seq > last]
        run.state, run.seq, run.unsaved, run.closed = reduce(apply, entries, before), lines[-1].seq, [], False
        if isinstance(entries[-1], Ended):
            self._at_rest(run)
            return
        for entry in meanwhile:
            self._note(run, entry)

    async def _record(self, run: _Run, entry: AnyEntry) -> None:
        """Notes the line and returns when it is durable, and all lines before it."""
        what = entry.wire_name
        self._note(run, entry)
        failpoint(f"saga.before-write:{what}")
        if isinstance(entry, Ended):
            await self._write_patiently(run)
        else:
            await self._writer.submit(run)
        failpoint(f"saga.after-write:{what}")
        if isinstance(entry, Ended | Parked):
            self._at_rest(run)

    async def _write_patiently(self, run: _Run) -> None:
        """Nobody waits for the end of a saga: it goes along with the lines of those that are still under way."""
        self._resting += 1
        try:
            await self._writer.submit(run, patient=self._resting < len(self._runs))
        finally:
            self._resting -= 1

    def _at_rest(self, run: _Run) -> None:
        state = run.state
        extra = {"saga_id": run.instance.saga_id, "saga": run.saga.name, "outcome": state.outcome or PARKED}
        if state.undo is not None:
            extra |= {"code": state.undo.code, "step": state.undo.step}
        if state.parked is not None:
            log.error("saga parked", extra={**extra, "reason": state.parked})
        else:
            log.info("saga ended", extra=extra)
        metrics.SAGAS_ENDED.labels(run.saga.name, state.outcome or PARKED).inc()
        self._on_rest(run.instance, state)

    async def _try(self, run: _Run, action: Action) -> None:
        """Notes what came of it at once: who reads the log sees whom a group waits for.

        That a participant is still away is no news.
        """
        assert isinstance(action, Do | Undo)
        if run.state.of(action.step).away:
            action = replace(action, delay_seconds=action.delay_seconds * _share(run.instance.saga_id))
        state, step = run.state, run.saga.step(action.step)
        if action.delay_seconds > 0:
            await self._clock.sleep(action.delay_seconds)
        operation = Operation.DO if isinstance(action, Do) else Operation.UNDO
        with run.trace.attempt(step, operation, action.attempt, is_remote=not self._is_local(run, step, operation)):
            entry = await self._caller.attempt(run.instance, run.saga, state, action)
        if isinstance(entry, StepFailed) and self._waits_on(run, entry.step):
            entry = replace(entry, awaits_recovery=True)
        if isinstance(entry, StepFailed | UndoFailed) and apply(run.state, entry) == run.state:
            return
        self._note(run, entry)

    def _waits_on(self, run: _Run, step: str) -> bool:
        """Whether this was the last try of a step before the pivot, and there is time to wait for who is away."""
        is_last = run.state.of(step).absences + 1 >= run.saga.step(step).retry.attempts_max
        is_patient = self._clock.monotonic() < run.began + run.saga.patience_seconds
        return is_last and run.state.phase is Phase.RUNNING and is_patient

    def _note(self, run: _Run, entry: AnyEntry) -> None:
        run.state = apply(run.state, entry)
        run.trace.record(entry)
        run.seq += 1
        run.unsaved.append(LogLine(run.seq, self._clock.now(), entry))

    def _save_lazily(self, run: _Run) -> None:
        """Queues the run once: whatever it noted by the time its batch goes is written together."""
        if run.queued or run.stale:
            return
        run.queued = True
        try:
            self._writer.offer(run)
        except (Overloaded, Unavailable):
            run.queued = False  # the next durable write takes these lines along

    async def _write(self, runs: Sequence[_Run]) -> Sequence[DockyardError | None]:
        """All lines are written here: none of a saga's are under way beside another one."""
        tails, closings = {}, {}
        for run in runs:
            run.queued = False
            saga_id = run.instance.saga_id
            run.stale = run.stale or self._is_fenced_off(run)
            if run.stale or run.closed:
                continue
            if run.closing is not None:
                closings[saga_id] = _with_lines_before(run.closing, run.unsaved)
            elif run.unsaved:
                tails[saga_id] = Tail(saga_id, tuple(run.unsaved), run.runner)
        failpoint("saga.before-write:entries")
        failure, closed = await self._closed(list(closings.values()), list(tails.values()))
        # What the one transaction did not keep has another one, without those who may have been the reason.
        overtaken = await self._log.write(list(tails.values())) if tails and closed is None else ()
        failpoint("saga.after-write:entries")
        for run in runs:
            if run.instance.saga_id in closings:
                # That was the try: who was queued again meanwhile must not have another one.
                run.closing = None
                run.closed = closed is not None and run.instance.saga_id in closed
        return [
            failure
            if run.instance.saga_id in closings
            else self._written(run, tails.get(run.instance.saga_id), overtaken)
            for run in runs
        ]

    def _is_fenced_off(self, run: _Run) -> bool:
        """Whether the lease under which it runs is over: others may have taken it up."""
        if run.runner == self._membership.token:
            return False
        if run.unsaved:
            metrics.SAGA_WRITES_REFUSED.labels(LEASE_OVER).inc()
        return True

    async def _closed(
        self, closings: Sequence[Closing], tails: Sequence[Tail]
    ) -> tuple[DockyardError | None, Collection[str] | None]:
        """What went wrong, or which sagas were closed; None if nothing was kept."""
        if not closings:
            return None, None
        assert self._closer is not None, "nobody closes"
        try:
            return None, await self._closer.close(closings, tails)
        except (Unavailable, InDoubt) as error:
            return error, None
        except Exception:  # a bug: step by step the tries are bounded, and somebody hears of it
            log.exception("sagas could not be closed", extra={"sagas": [one.tail.saga_id for one in closings]})
            return None, None

    def _written(self, run: _Run, tail: Tail | None, overtaken: Collection[str]) -> DockyardError | None:
        if tail is not None and tail.saga_id not in overtaken:
            del run.unsaved[: len(tail.lines)]
            return None
        if tail is not None:
            metrics.SAGA_WRITES_REFUSED.labels(TAKEN_OVER).inc()
        run.stale = run.stale or tail is not None
        return Conflict("another process writes this saga's log", code="saga-ownership-lost") if run.stale else None


def _with_lines_before(closing: Closing, unsaved: Sequence[LogLine]) -> Closing:
    first = closing.tail.lines[0].seq
    lines = (*(line for line in unsaved if line.seq < first), *closing.tail.lines)
    return replace(closing, tail=replace(closing.tail, lines=lines))


def _share(saga_id: str) -> float:
    """Half to all of a delay, the same for a saga each time: those that wait for one participant come back apart."""
    return 0.5 + zlib.crc32(saga_id.encode()) / 2**33
