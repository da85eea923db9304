"""A saga that runs in memory: the real state machine and step invoker, with scripted participants and virtual time."""

import asyncio
from collections.abc import Coroutine, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime, timedelta
from types import MappingProxyType
from typing import Any, cast

import pytest

from dockyard.clock import IdGenerator, SystemClock
from dockyard.errors import check_timedelta
from dockyard.eventsourcing.aggregate import Aggregate
from dockyard.handlers.signatures import name_of
from dockyard.idempotency.barrier import Operation
from dockyard.saga.coordinator.runtime import NewSaga
from dockyard.saga.declaration.builder import Saga, WaitStep, compile_saga, encode_signal
from dockyard.saga.declaration.compiler import CompiledSaga
from dockyard.saga.declaration.definition import (
    EXTERNAL,
    FINDER,
    LOCAL,
    WAIT,
    Decision,
    LocalActivity,
    RemoteActivity,
)
from dockyard.saga.declaration.run import (
    Failure,
    PendingStep,
    SagaStep,
    StepResults,
    to_abort_failure,
)
from dockyard.saga.declaration.selection import apply_selections
from dockyard.saga.log.entries import (
    REQUEST_FAILED,
    AnyLogEntry,
    CancelRequested,
    StepDone,
    StepRejected,
    UndoDone,
    WokeUp,
)
from dockyard.saga.log.interface import SagaInstance
from dockyard.saga.state_machine import (
    SagaState,
    SelectInstruction,
    WriteLogInstruction,
    apply,
    describe_state,
    next_instructions,
)
from dockyard.saga.steps.backoff import Backoff
from dockyard.saga.steps.invoker import SagaParticipant, StepInvoker
from dockyard.saga.steps.waits import SignalOutcome
from dockyard.testing.simulated_participants import ScriptedParticipants
from dockyard.testing.simulated_transaction import ScheduledTimer, Store, VirtualClock

NO_SCRIPTS: Mapping[Any, Any] = MappingProxyType({})


def simulate[InputT](
    saga: Saga[InputT],
    saga_input: InputT,
    *,
    results: Mapping[Any, Any] = NO_SCRIPTS,
    compensations: Mapping[Any, Any] = NO_SCRIPTS,
    aggregates: Iterable[Aggregate] = (),
    saga_id: str = "",
    now: datetime | None = None,
    version: int | None = None,
) -> SimulatedSaga:
    """Run a saga in memory until it ends, waits or is parked. Call it without `await`, even in an async test.

    ```python
    run = simulate(booking, request, results={rooms: Reservation(price=12_000)})
    run.advance(timedelta(days=3))
    assert run.compensated == [rooms]
    ```

    **Actions and external steps are scripted.** A script is one of these:

    - A result. A step that returns None needs no script, and any other step fails the test without one.
    - An error, such as `RejectedError`, `UnavailableError`, `InDoubtError` or `PendingError`.
    - A list of scripts for successive attempts, of which the last one repeats. Each item counts its own attempts.
      After a `PendingError`, the next ones are the answers of the polls.
    - A plain function that returns a script. It gets an action's request, and otherwise the `SagaRun`.

    **Local functions really run**, unless they have a script: the pivot, local steps, their compensations and the
    hooks. Their `tx` keeps events, timers, aggregates and new sagas in memory, unless the function raises.
    `tx.session` fails the test, and so does an error in the saga's code that is not a `DockyardError`.

    Retries happen at once, and move the virtual clock by their delays, without jitter. Parallel steps run in declared
    order. Nothing crashes, timers do not fire, holds do not expire, and neither `prefetch` nor a repository's listeners
    run.

    Args:
        saga: A saga, or its `as_tcc()` or `as_two_phase()` variant, in which confirms and commits succeed.
        saga_input: The value that the steps get as `run.input`.
        results: The scripts, by step or by step name. The key of a local function, such as the pivot or `on_failure`,
            may also be the function itself.
        compensations: The scripts of the compensations, by step. By default, one that is not local succeeds.
        aggregates: What `tx.load` finds. Build them with `Aggregate.replay`.
        saga_id: Becomes `run.id`. Defaults to a new id.
        now: The start of the virtual clock. Defaults to the current time.
        version: An earlier version that the steps' `since` and `until` describe. Defaults to the newest.

    Raises:
        ValueError: If a script's key is not a step or a function of the saga.
    """
    compiled = compile_saga(saga, version=version)
    clock = VirtualClock(now or SystemClock().now())

    store = Store(
        aggregates={(type(aggregate), aggregate.id): aggregate for aggregate in aggregates}
    )
    scripts = {Operation.DO: results, Operation.UNDO: compensations}
    participants = ScriptedParticipants(compiled, scripts, clock, store)

    saga_id = saga_id or IdGenerator(clock).new("saga")
    new = NewSaga.of(compiled, saga_id, saga_input, "simulation")
    instance = SagaInstance(
        new.saga_id, saga.name, compiled.plan.version, new.stored_input, "", clock.now()
    )
    return SimulatedSaga(compiled, instance, participants, clock)


class SimulatedSaga(StepResults):
    """A saga that `simulate` has started. Each method that changes it runs it until it ends, waits or is parked.

    `run[step]` and `run.get(step)` return typed results. The lists of steps have names that also equal the steps
    themselves, so `run.compensated == [seats, rooms]` works. A `for_each` step appears once for all its items.
    """

    def __init__(
        self,
        saga: CompiledSaga,
        instance: SagaInstance,
        participants: ScriptedParticipants,
        clock: VirtualClock,
    ) -> None:
        super().__init__({}, saga.plan.mode)
        self._saga = saga
        self._plan = saga.plan
        self._instance = instance
        self._participants = participants
        self._clock = clock

        names = [
            LOCAL,
            EXTERNAL,
            FINDER,
            *(activity.participant for activity in saga.remote_activities),
        ]
        by_name: dict[str, SagaParticipant] = {
            **dict.fromkeys(names, participants),
            WAIT: participants.waits,
        }
        self._invoker = StepInvoker(by_name, clock)

        self._state = SagaState()
        self._backoff = Backoff(None)
        self._log: list[AnyLogEntry] = []
        self._continue()

    def __repr__(self) -> str:
        return f"SimulatedSaga({self.state!r}, failure={self.failure}, parked_reason={self.parked_reason!r})"

    @property
    def state(self) -> str:
        """`waiting`, `parked`, `completed` or `compensated`."""
        return describe_state(self._state)

    @property
    def failure(self) -> Failure | None:
        """The reason why the saga compensates or has compensated, or None."""
        return self._state.failure

    @property
    def parked_reason(self) -> str | None:
        """The reason why the saga needs an operator, or None."""
        return self._state.parked

    @property
    def now(self) -> datetime:
        """The virtual time."""
        return self._clock.now()

    @property
    def completed(self) -> list[Any]:
        """The steps that have succeeded, in that order, even if they were compensated later."""
        return self._to_declared(entry.step for entry in self._log if isinstance(entry, StepDone))

    @property
    def compensated(self) -> list[Any]:
        """The steps that were compensated, in that order. They include those whose outcome was in doubt."""
        return self._to_declared(entry.step for entry in self._log if isinstance(entry, UndoDone))

    @property
    def waiting_for(self) -> list[Any]:
        """The waits, sleeps and pending actions that the saga waits for."""
        return self._to_declared(pending.step for pending in self.pending)

    @property
    def pending(self) -> list[PendingStep]:
        """The steps that the saga waits for, with their deadlines and details."""
        return self._state.pending

    @property
    def published(self) -> list[Any]:
        """The events that the local functions have published."""
        return list(self._participants.store.events)

    @property
    def timers(self) -> list[ScheduledTimer]:
        """The timers that the local functions have scheduled, and have not replaced or cancelled."""
        return list(self._participants.store.timers.values())

    @property
    def started(self) -> dict[str, Any]:
        """The input of each saga that the local functions have started, by its id. Those sagas do not run."""
        return {saga_id: new.input for saga_id, new in self._participants.store.sagas.items()}

    def load[A: Aggregate](self, cls: type[A], aggregate_id: str) -> A:
        """Return an aggregate as the local functions have left it. Raises `KeyError` if there is none."""
        return cast("A", self._participants.store.aggregates[cls, aggregate_id])

    def requests(self, step: SagaStep[Any]) -> list[Any]:
        """Return the requests that a step has sent to its action, one for each attempt of each item."""
        return [
            request
            for name, request in self._participants.requests
            if self._to_declared([name]) == [step]
        ]

    def compensated_requests(self, step: SagaStep[Any]) -> list[Any]:
        """Return the requests of a step, or of its items, that were compensated."""
        sent = dict(self._participants.requests)
        undone = (entry.step for entry in self._log if isinstance(entry, UndoDone))
        return [sent[name] for name in undone if self._to_declared([name]) == [step]]

    def signal[SignalT](self, wait: WaitStep[SignalT], signal: SignalT) -> SignalOutcome:
        """Send a signal, and return its outcome, as `Coordinator.signal` does."""
        stored = encode_signal(wait, signal)
        if wait.name not in self._participants.declared:
            raise ValueError(f"saga {self._plan.name} has no wait {wait.name}")

        has_stopped = self._state.cancel or self._state.undo or self._state.outcome
        is_reachable = not has_stopped and any(step.name == wait.name for step in self._plan.steps)
        outcome = self._participants.waits.store_signal(
            wait.name, stored, is_reachable=is_reachable
        )
        if outcome is SignalOutcome.ACCEPTED:
            self._continue()
        return outcome

    def abort(self, code: str, message: str = "") -> bool:
        """Make the saga compensate, and return False if it is too late for that, as `Coordinator.abort` does."""
        failure = to_abort_failure(code, message)

        done = (step.do for step in self._plan.steps if self._state.step_state(step.name).done)
        has_decided = any(
            isinstance(activity, LocalActivity) and activity.decision is Decision.COMMIT
            for activity in done
        )
        if has_decided or not self._saga.is_abortable:
            return False

        if self._state.cancel is None and self._state.outcome is None:
            if on_abort := self._saga.declaration.on_abort:
                run = self._plan.new_run(self._instance.saga_id, self._instance.input, {}, failure)
                hook = self._participants.invoke(
                    name_of(on_abort), lambda tx: on_abort(tx, run), run
                )
                _run_blocking(hook)
            self._append(CancelRequested(failure.message, failure.code))
            self._continue()

        return True

    def advance(self, duration: timedelta) -> None:
        """Move the virtual clock, and let each deadline on the way pass at its time.

        A pending action is attempted again at the start, as its participant would poll it, and at each deadline.
        """
        check_timedelta("duration", duration)
        if duration < timedelta(0):
            raise ValueError(f"the duration must not be negative, but is {duration}")

        end = self.now + duration
        activities = (self._plan.step(pending.step).do for pending in self.pending)
        if any(isinstance(activity, RemoteActivity) for activity in activities):
            self._continue()

        while self.pending:
            deadline = min(pending.until for pending in self.pending)
            if deadline > max(end, self.now):
                break
            self._clock.time = max(deadline, self.now)
            self._continue()

        self._clock.time = max(end, self.now)

    def _continue(self) -> None:
        if self._state.is_waiting:
            self._append(WokeUp("simulation"))
        _run_blocking(self._drive())

    async def _drive(self) -> None:
        """Do what `SagaDriver` does for one turn of a saga."""
        while instructions := next_instructions(self._plan, self._state):
            state = self._state
            started_at = self.now
            for instruction in instructions:
                plan = self._plan
                if isinstance(instruction, WriteLogInstruction):
                    self._append(instruction.entry)
                elif isinstance(instruction, SelectInstruction):
                    selection = self._invoker.select(self._instance, plan, state, instruction.step)
                    self._append(selection)
                else:
                    due_at = self._backoff.due_at(plan, state, instruction, started_at.timestamp())
                    due_time = datetime.fromtimestamp(due_at, self.now.tzinfo)
                    self._clock.time = max(self.now, due_time)

                    entry = await self._invoker.attempt(self._instance, plan, state, instruction)
                    limited = self._backoff.apply_limits(plan, state, entry, self.now.timestamp())
                    self._append(limited)

    def _append(self, entry: AnyLogEntry) -> None:
        if isinstance(entry, StepRejected) and entry.code == REQUEST_FAILED:
            pytest.fail(entry.message)

        self._log.append(entry)
        self._backoff.record(entry, self.now.timestamp())

        self._state = apply(self._state, entry)
        self._plan = apply_selections(self._plan, [entry])
        self._results = self._state.results

    def _to_declared(self, names: Iterable[str]) -> list[Any]:
        """Return the declared steps for some steps of the plan, each once, and without those that the compiler adds."""
        steps = (self._participants.declared.get(name.partition(":")[0]) for name in names)
        return list(dict.fromkeys(_StepName(step.name) for step in steps if step))


class _StepName(str):
    """The name of a step, which also equals what the builder has returned for it."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        if isinstance(other, SagaStep):
            return str(self) == other.name
        if callable(other):
            return str(self) == name_of(other).replace("_", "-")
        return str(self) == other

    def __ne__(self, other: object) -> bool:
        return not self == other


def _run_blocking(coroutine: Coroutine[Any, Any, object]) -> None:
    """Run a coroutine in another thread, so that an async test, whose event loop is running, can simulate too."""
    with ThreadPoolExecutor(1) as thread:
        thread.submit(asyncio.run, coroutine).result()
