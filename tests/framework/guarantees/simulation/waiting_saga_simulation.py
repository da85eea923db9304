"""A simulation of sagas with waits, pending actions and conditions, under seeded faults."""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial
from typing import Any

from dockyard import Action, PendingError, SagaRun, SignalOutcome
from dockyard.saga.declaration.definition import (
    NOTHING_TO_UNDO,
    WAIT,
    Condition,
    Items,
    RemoteActivity,
    SagaPlan,
    Step,
    StepKind,
    WaitActivity,
)
from dockyard.saga.declaration.selection import apply_selections
from dockyard.saga.log.entries import WAIT_TIMED_OUT, AnyLogEntry, CancelRequested, SelectionEntry
from dockyard.saga.state_machine import COMPLETED, SagaState, fold
from dockyard.saga.steps.invoker import ActivityAttempt, SagaParticipant
from tests.framework.guarantees.simulation.fake_participant import FakeParticipant, SimulatedNetwork
from tests.framework.guarantees.simulation.freezable_clock import (
    FreezableParticipantClient,
    FreezableProcessClock,
)
from tests.framework.guarantees.simulation.saga_simulation import (
    LONG_RETRY,
    SHORT_RETRY,
    FaultProfile,
    FaultySagaLogConnection,
    SagaFaultSimulation,
    SimulatedCoordinator,
)
from tests.framework.saga.unit.step_builders import remote
from tests.support.fakes.saga_waits import MemoryWaits

SAGAS_PER_RUN = 60
EVENTS_UNTIL_SECONDS = 12.0
LONG_TIMEOUT = timedelta(days=1)
DEFAULTS = {"approval": None, "feedback": "silence"}
ABORT = CancelRequested("the applicant withdrew", "withdrawn")


@dataclass
class Item:
    key: str


CHECK = RemoteActivity(Action("shop", "check", request=Item), "check")


class DecidingParticipant(FakeParticipant):
    """A participant whose action `charge` is pending until `finish`, and whose pivot competes with `abort`."""

    def __init__(self, simulation: WaitingSagaSimulation, network: SimulatedNetwork) -> None:
        super().__init__(network, simulation.rejected_steps)
        self._simulation = simulation
        self.pending_until: dict[str, float] = {}
        self._finished: set[str] = set()

    def finish(self, saga_id: str) -> bool:
        """Give the charge its result, and return whether it was pending."""
        self._finished.add(saga_id)
        return self.pending_until.pop(saga_id, None) is not None

    def abort(self, saga_id: str) -> bool:
        if self.action_counts[saga_id, "confirm"]:
            return False
        self._rejected_steps |= {(saga_id, "confirm")}
        return True

    async def _deliver(self, attempt: ActivityAttempt) -> Any:
        saga_id, now = attempt.saga_id, self._simulation.clock.monotonic()
        if attempt.step == "charge" and attempt.operation == "undo":
            self.finish(saga_id)
        elif attempt.step == "charge" and saga_id not in self._finished:
            until = self.pending_until.setdefault(
                saga_id, now + self._simulation.timeout(saga_id).total_seconds()
            )
            raise PendingError(
                "the customer must confirm", timeout=timedelta(seconds=max(until - now, 0))
            )
        return await super()._deliver(attempt)


class FaultyWaits:
    """A replica's access to the rows of the waits. A slow response leaves time for an event before the suspension."""

    def __init__(
        self, simulation: WaitingSagaSimulation, connection: FaultySagaLogConnection
    ) -> None:
        self._simulation = simulation
        self._connection = connection
        # Sleeps on the manual clock, not in real time.
        self._wait = simulation.clock.sleep

    async def execute(self, activity: WaitActivity, attempt: ActivityAttempt) -> Any:
        self._connection.maybe_fail_before_commit()
        try:
            return await self._simulation.waits.execute(activity, attempt)
        finally:
            await self._wait(self._simulation.random.uniform(0, 1))
            self._connection.maybe_fail_after_commit()


class WaitingSagaSimulation(SagaFaultSimulation):
    """The simulation of a saga that waits, with its senders of signals and aborts."""

    def __init__(self, profile: FaultProfile, seed: int, sagas: int = SAGAS_PER_RUN) -> None:
        self.saga = self._declare()
        super().__init__(replace(profile, cancelled=0), seed, sagas)
        self.rejected_steps |= {
            (saga_id, "check:c") for saga_id, step in self.rejected_steps if step == "check"
        }
        self.waits = MemoryWaits(self.log, self.clock)
        self.signals: defaultdict[tuple[str, str], list[tuple[str, SignalOutcome]]] = defaultdict(
            list
        )
        self.aborted: set[str] = set()
        self._patient = {saga_id for saga_id in self.saga_ids if self.random.random() < 0.5}
        self._events = sorted(
            (event for key in self.saga_ids for event in self._plan_events(key)),
            key=lambda e: -e[0],
        )

    def _declare(self) -> SagaPlan:
        def undoable(name: str, **options: Any) -> Step:
            activity = CHECK if name == "check" else remote(name)
            return Step(
                name, activity, activity, retry=SHORT_RETRY, undo_retry=LONG_RETRY, **options
            )

        def choose_items(run: SagaRun[Any]) -> list[Item]:
            return [Item(key) for key in self.random.sample("abcde", self.random.randrange(5))]

        def wait(name: str) -> WaitActivity:
            return WaitActivity(
                lambda run: self.timeout(run.saga_id), has_signal=True, default=DEFAULTS[name]
            )

        condition = Condition(lambda run: self.random.random() < 0.7)
        steps = (
            undoable("deduct"),
            undoable(
                "check", selector=Items(choose_items, lambda item: item.key, 4), max_parallel=2
            ),
            Step(
                "approval",
                wait("approval"),
                NOTHING_TO_UNDO,
                retry=LONG_RETRY,
                group="review",
                selector=condition,
            ),
            undoable("charge", group="review"),
            undoable("book"),
            undoable("insure", selector=condition),
            Step("confirm", remote("confirm"), kind=StepKind.PIVOT, retry=LONG_RETRY),
            Step("feedback", wait("feedback"), kind=StepKind.RETRIABLE, retry=LONG_RETRY),
            Step(
                "rest",
                WaitActivity(timedelta(seconds=1), has_signal=False),
                kind=StepKind.RETRIABLE,
                retry=LONG_RETRY,
            ),
        )
        return SagaPlan("loan", steps)

    def timeout(self, saga_id: str) -> timedelta:
        return (
            LONG_TIMEOUT
            if saga_id in self._patient
            else timedelta(seconds=self.random.uniform(1, 8))
        )

    def _plan_events(self, saga_id: str) -> list[tuple[float, Callable[[], Awaitable[None]], str]]:
        """Return a saga's events with their times."""
        abort, finish = partial(self._abort, saga_id), partial(self._finish_charge, saga_id)
        verdicts = [
            (step, self.random.choice(["yes", "no"]))
            for step in DEFAULTS
            for _ in range(self.random.randint(1, 2))
        ]
        events = [finish, *(partial(self._signal, saga_id, *verdict) for verdict in verdicts)]
        # Some sagas get only an abort, so that no other wake-up makes up for a lost one.
        events = self.random.choices([events, [*events, abort], [abort]], weights=[6, 2, 2])[0]
        return [(self.random.uniform(0, EVENTS_UNTIL_SECONDS), event, saga_id) for event in events]

    async def _signal(self, saga_id: str, step: str, verdict: str) -> None:
        outcome = await self.waits.store_signal(saga_id, step, verdict)
        self.signals[saga_id, step].append((verdict, outcome))
        if outcome is SignalOutcome.ACCEPTED:
            self.log.wake(saga_id)

    async def _abort(self, saga_id: str) -> None:
        if self._participant.abort(saga_id):
            self.aborted.add(saga_id)
            self.log.abort(saga_id, ABORT)

    async def _finish_charge(self, saga_id: str) -> None:
        if self._participant.finish(saga_id):
            self.log.wake(saga_id)

    async def _tick(self, running: Sequence[SimulatedCoordinator]) -> None:
        while self._events and self._events[-1][0] <= self.clock.monotonic():
            _, event, saga_id = self._events.pop()
            await event()
            # The replica that has committed the event acts on it, unless it crashes first.
            if self.random.random() < 0.7:
                scheduler = self.random.choice(running).scheduler
                scheduler.poll_soon()
                if saga_id in self.aborted:
                    scheduler.request_cancel(saga_id, ABORT.reason, ABORT.code)
        await super()._tick(running)

    def _new_shop(self, network: SimulatedNetwork) -> FakeParticipant:
        self._participant = DecidingParticipant(self, network)
        return self._participant

    def _participants(
        self, process: FreezableProcessClock, connection: FaultySagaLogConnection
    ) -> dict[str, SagaParticipant]:
        waits = FreezableParticipantClient(FaultyWaits(self, connection), process)
        return {**super()._participants(process, connection), WAIT: waits}

    async def check_invariants(self) -> list[SagaState]:
        """Assert that each saga has all of its selected effects or none, and used the signals that won."""
        assert not self._participant.pending_until, "a pending charge was not cancelled"
        assert (
            max(
                [*self.shop.action_counts.values(), *self.shop.compensation_counts.values()],
                default=1,
            )
            == 1
        )
        sent = defaultdict(set)
        for attempt in self.shop.attempts:
            sent[attempt.saga_id].add(attempt.step)
            if attempt.step.startswith("check:") and attempt.operation == "do":
                assert (
                    attempt.step
                    == f"check:{CHECK.action.request_codec.decode(attempt.request).key}"
                )
        stored = await self.log.load(self.saga_ids)
        return [
            self._check_saga(saga_id, [record.entry for record in saga.records], sent[saga_id])
            for saga_id, saga in stored.items()
        ]

    def _check_saga(
        self, saga_id: str, entries: Sequence[AnyLogEntry], sent: set[str]
    ) -> SagaState:
        state, plan = fold(entries), apply_selections(self.saga, entries)
        selections = [entry.step for entry in entries if isinstance(entry, SelectionEntry)]
        assert len(selections) == len(set(selections)), saga_id
        selected = {
            step.name
            for step in plan.steps
            if isinstance(step.do, RemoteActivity) and not step.selector
        }
        assert sent <= selected, f"{saga_id} has sent a step that its log does not select"
        active = {step for step in selected if self.shop.active_effects(saga_id, step)}
        assert active == (selected if state.outcome == COMPLETED else set()), saga_id
        assert state.outcome != COMPLETED or saga_id not in self.aborted, saga_id
        for step, default in DEFAULTS.items():
            winners = [
                verdict
                for verdict, outcome in self.signals[saga_id, step]
                if outcome in {"accepted", "kept"}
            ]
            assert len(winners) <= 1, saga_id
            if state.step_state(step).done or state.step_state(step).code == WAIT_TIMED_OUT:
                assert state.results.get(step) == (winners[0] if winners else default), (
                    f"{saga_id} {step}"
                )
        return state
