"""The clock and the transaction of a simulated saga, which keep everything in memory."""

from collections.abc import Callable
from copy import deepcopy
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any, NoReturn, cast

import pytest

from dockyard.clock import IdGenerator
from dockyard.context.inputs import copy_input
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.eventsourcing.aggregate import Aggregate, take_pending, watch
from dockyard.eventsourcing.tracking import check_new, check_version
from dockyard.messaging.event_envelopes import check_key
from dockyard.messaging.outbox import encode_event
from dockyard.messaging.topics import Topic
from dockyard.payloads import find_change
from dockyard.saga.coordinator.runtime import NewSaga
from dockyard.saga.log.postgres import id_reused_error
from dockyard.timers.scheduler import TimerCommand, check_due_time, encode_timer
from dockyard.transaction import Transaction


class VirtualClock:
    """A `Clock` that moves only when its `time` is set."""

    def __init__(self, time: datetime) -> None:
        self.time = time.astimezone(UTC)

    def now(self) -> datetime:
        """Return the virtual time."""
        return self.time

    def unix_ms(self) -> int:
        """Return the virtual time in milliseconds since the Unix epoch."""
        return int(self.monotonic() * 1000)

    def monotonic(self) -> float:
        """Return the virtual time in seconds since the Unix epoch."""
        return self.time.timestamp()

    async def sleep(self, seconds: float) -> None:
        """Move the time, and return at once."""
        self.time += timedelta(seconds=seconds)


@dataclass(frozen=True, slots=True)
class ScheduledTimer:
    """A timer that a simulated saga has scheduled.

    Attributes:
        command: The command that was passed to `tx.schedule`.
        request: The command's request.
        due_at: When the timer would fire, by the simulation's clock.
        key: The timer's key.
    """

    command: TimerCommand[Any]
    request: Any
    due_at: datetime
    key: str


@dataclass(slots=True)
class Store:
    """The writes of a simulated saga's local functions."""

    events: list[Any] = field(default_factory=list)
    timers: dict[tuple[str, str], ScheduledTimer] = field(default_factory=dict)
    aggregates: dict[tuple[type[Aggregate], str], Any] = field(default_factory=dict)
    sagas: dict[str, NewSaga] = field(default_factory=dict)

    def copy(self) -> Store:
        """Return a store for a transaction to change. It replaces this one if the transaction commits."""
        for aggregate in self.aggregates.values():
            take_pending(aggregate)
        return Store(
            list(self.events), dict(self.timers), deepcopy(self.aggregates), dict(self.sagas)
        )


class _NoDatabase:
    """A unit of work that fails the test when it is used. No `except Exception` can turn that into a retry."""

    def __init__(self, function: str) -> None:
        self._function = function

    def __getattr__(self, _: str) -> NoReturn:
        pytest.fail(
            f"{self._function} uses the database, and a simulation has none: replace the function with"
            f" `results={{{self._function}: ...}}`, or test it with the fixture `system`"
        )


class SimulatedTransaction(Transaction):
    """A transaction that writes events, timers and aggregates to a `Store`, and has no SQL."""

    def __init__(
        self, store: Store, clock: VirtualClock, transaction_id: str, step: str, function: str
    ) -> None:
        super().__init__(cast("UnitOfWork", _NoDatabase(function)), transaction_id, step)
        self.store = store
        self.callbacks: list[Callable[[], object]] = []
        self._clock = clock

    @property
    def now(self) -> datetime:
        """The virtual time."""
        return self._clock.now()

    def new_id(self, prefix: str) -> str:
        """Return a unique id with the virtual time."""
        return IdGenerator(self._clock).new(prefix)

    def publish(
        self, topic: Topic, event: object, *, key: str | None = None, lazy: bool = False
    ) -> None:
        """Record an event, if the topic can carry it."""
        topic.refuse_direct_publish()
        encode_event(topic, event, self.id if key is None else key)
        self.store.events.append(copy_input(event))

    def schedule(
        self,
        command: TimerCommand[Any],
        request: Any,
        *,
        after: timedelta | None = None,
        at: datetime | None = None,
        key: str | None = None,
    ) -> None:
        """Record a timer, if its request and its time are valid."""
        due_at = self.now + check_due_time(command, after, at, self.now)
        key = self.new_id("tmr") if key is None else key
        encode_timer(command, request, key)

        timer = ScheduledTimer(command, copy_input(request), due_at, key)
        self.store.timers[command.name, key] = timer

    def cancel_timer(self, command: TimerCommand[Any], key: str) -> None:
        """Forget a timer."""
        check_key(key, f"a timer for {command.name}")
        self.store.timers.pop((command.name, key), None)

    def add(self, aggregate: Aggregate) -> None:
        """Keep a new aggregate."""
        check_new(aggregate, self.store.aggregates)
        self.store.aggregates[type(aggregate), aggregate.id] = aggregate
        watch(aggregate)

    async def load[A: Aggregate](
        self, cls: type[A], aggregate_id: str, *, expected_version: int | None = None
    ) -> A:
        """Return an aggregate. A missing one fails the test, because a saga would only retry."""
        if (cls, aggregate_id) not in self.store.aggregates:
            pytest.fail(
                f"the saga loads the {cls.__name__} {aggregate_id}, which the simulation does not have: pass"
                f" `aggregates=[{cls.__name__}.replay({aggregate_id!r}, events)]`, and choose the id with `saga_id`"
            )

        aggregate: A = self.store.aggregates[cls, aggregate_id]
        check_version(aggregate, expected_version)
        watch(aggregate)
        return aggregate

    def after_commit(self, callback: Callable[[], object]) -> None:
        """Call `callback` if the function returns."""
        self.callbacks.append(callback)

    def start_saga(self, saga: NewSaga, start: Callable[[], None]) -> None:
        """Record a new saga, unless its id is in use."""
        copy = saga._replace(input=copy_input(saga.input))
        first = self.store.sagas.setdefault(saga.saga_id, copy)

        has_same_name = first.saga.plan.name == saga.saga.plan.name
        is_same = has_same_name and first.business_key == saga.business_key
        if not is_same or find_change(first.input, saga.input):
            raise id_reused_error(saga.saga_id, first.saga.plan.name)
