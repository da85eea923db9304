"""The transaction that every handler receives."""

import inspect
from collections.abc import Awaitable, Callable, Coroutine, Hashable, Sequence
from contextvars import Context as Variables
from contextvars import copy_context
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial, wraps
from typing import Any, cast

from opentelemetry.context import Context, get_current
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard.context.unit_of_work import TRANSACTION_ENDED, UnitOfWork, run_callback
from dockyard.db.connection import Connection
from dockyard.db.transaction_guard import outside_transaction
from dockyard.eventsourcing import tracking
from dockyard.eventsourcing.aggregate import Aggregate
from dockyard.execution_mode import ExecutionMode
from dockyard.messaging.outbox import Publisher
from dockyard.messaging.topics import Topic
from dockyard.request.metadata import current_request, set_request_metadata
from dockyard.request.time_limits import handler_time_limit
from dockyard.telemetry.tracing import (
    current_traceparent,
    has_trace,
    leave_polling,
    restore_context,
    root_span,
    use_context,
)
from dockyard.timers.scheduler import TIMER_ID_PREFIX, Scheduler, TimerCommand


class Transaction:
    """A handler's access to the service's database. Everything done through it commits together or not at all.

    The framework commits after the handler returns, and discards the handler's writes if it raises. An invocation
    that did not commit may run again, so a handler should have no effect outside the transaction.

    Until the transaction ends, its code and the tasks that it starts cannot await a command or an action, open another
    transaction, write on another connection, or wait for a saga, an aggregate or a projection. Such a call raises
    `RuntimeError`, and the transaction fails even if that error is caught.

    Attributes:
        id: In an action or saga step, the id of the distributed transaction. In a subscription, the event's key. In a
            command, a hash of its caller and idempotency key, or the key of the timer that fired it. Otherwise empty.
        step: The command's name, or the key of the saga step, which names its saga and item: `pay`, `pay:ada`, or
            `pay.refund-2` in the saga `ID/refund-2`. Together with `id` it identifies one effect.
        mode: Whether an action takes effect at once, as a hold (TCC), or in a prepared transaction.
        unit: The underlying unit of work, for the framework's own use.
    """

    def __init__(
        self,
        unit: UnitOfWork,
        transaction_id: str = "",
        step: str = "",
        mode: ExecutionMode = ExecutionMode.IMMEDIATE,
        traceparent: str = "",
        *,
        is_anonymous: bool = False,
    ) -> None:
        self.unit = unit
        self.id = transaction_id
        self.step = step
        self.mode = mode
        self._traceparent = traceparent
        # Whether `id` names only a request or a timer, and not an entity that has other events.
        self._is_anonymous = is_anonymous

    @property
    def session(self) -> AsyncSession:
        """A SQLAlchemy session in this transaction. Do not roll it back: raise instead.

        Its `commit()` commits in a `Service.transaction` block. In a handler, which may run again, it only flushes.

        Before it updates or deletes a row that was read without a lock, it locks the row and compares all loaded
        columns. After a conflict, the handler runs again in a new transaction. The check does not cover raw SQL, or a
        decision based on a row that is not written. Use `with_for_update` for those, and for a busy row.
        Lock a row when you first read it: a change between the read and the lock is a conflict too.

        Rolling back `session.begin_nested()` also discards what was done in it through this object and through
        `sagas`. If an aggregate was added or changed in it, the transaction fails with `RuntimeError` instead.

        A deadlock, or a timeout that Dockyard has set, fails the transaction even if its error is caught.
        """
        return self.unit.connection.session

    @property
    def connection(self) -> Connection:
        """The connection under `session`, which runs prepared `text()` statements at about half the CPU cost."""
        return self.unit.connection

    @property
    def cache(self) -> dict[Hashable, Any]:
        """A dictionary that all invocations of a group share, for example for values that one of them has read.

        It lasts until the transaction ends, or until the writes of an invocation are rolled back. Do not keep ORM
        objects here: `session.get` finds them without a query. See `group_commit`.

        The rollback of a savepoint restores the entries, but does not undo a change inside a value.
        """
        if Transaction not in self.unit.cache:
            self.unit.cache[Transaction] = self.connection.undo_log.create_dictionary()

        cache: dict[Hashable, Any] = self.unit.cache[Transaction]
        return cache

    @property
    def now(self) -> datetime:
        """The current time in UTC. In a test, `RunningSystem.advance` moves it."""
        return self.unit.context.clock.now() + self.unit.context.time_offset

    @property
    def traceparent(self) -> str:
        """The W3C trace context of the request or event that is being handled, also within a batch."""
        if not self._traceparent and not has_trace():
            # The trace starts only now, so that a task's empty polls have no traces.
            with root_span("background transaction"):
                self._traceparent = current_traceparent()
        return self._traceparent or current_traceparent()

    def publish(
        self, topic: Topic, event: object, *, key: str | None = None, lazy: bool = False
    ) -> None:
        """Publish an event if and only if this transaction commits (transactional outbox).

        Args:
            topic: A topic that was passed to `Service.publishes`.
            event: An instance of one of the topic's event types.
            key: The ordering key, such as the id of the changed entity. Defaults to `id`. Subscribers receive the
                events of one key in commit order, provided that each transaction updates or locks a row of that key.
                If `id` names only a request or a timer, all of this service's events on the topic that have no key
                are handled in order, one at a time. Pass a key to have different entities handled concurrently.
            lazy: Let the event wait for up to 250 ms, so that it is sent and consumed in a larger batch. This saves CPU
                when nothing waits for the event.

        Raises:
            ValueError: If the topic or the event type is not declared, the topic has a history, or the key is empty. A
                block, and a command that was called with `key=None`, have no `id`, and must pass a key.
            TypeError: If a field that is marked as `Personal` has a value, but no subject.
            InvalidRequestError: If the encoded event is over 256 KiB, or the key is over 1,024 bytes.
        """
        topic.refuse_direct_publish()

        is_unkeyed = key is None and self._is_anonymous
        key = self.id if key is None else key
        publisher = self.unit.context.get(Publisher)
        publisher.add(
            self.unit, topic, event, key, self.traceparent, lazy=lazy, is_unkeyed=is_unkeyed
        )

    def schedule[RequestT](
        self,
        command: TimerCommand[RequestT],
        request: RequestT,
        *,
        after: timedelta | None = None,
        at: datetime | None = None,
        key: str | None = None,
    ) -> None:
        """Run a command at a later time, if and only if this transaction commits (a durable timer).

        The command takes effect once, on any replica, when the database's clock reaches the time. It has no caller, and
        its result is dropped. `RejectedError` discards its writes and ends the timer. After `UnavailableError` or
        `InDoubtError` it is retried until the outage ends. Any other error makes it a dead letter after five attempts.

        Args:
            command: A function that this service has declared with `Service.command`.
            request: The command's request, which is stored unencrypted until the timer fires.
            after: The delay. Pass either this or `at`.
            at: The time, with a time zone. A time in the past makes the timer due at once.
            key: Replaces the command's timer with the same key, if there is one. Defaults to a new id.

        Raises:
            ValueError: If the command is not declared, or the time is missing or over 100 years away.
            TypeError: If the request cannot be stored as the type with which the command annotates it, or if a field
                that is marked as `Personal` has a value, but no subject.
            InvalidRequestError: If the encoded request is over 256 KiB, or the key is over 1,024 bytes.
        """
        key = self.new_id(TIMER_ID_PREFIX) if key is None else key
        self.unit.context.get(Scheduler).schedule(self, command, request, key, after, at)

    def cancel_timer(self, command: TimerCommand[Any], key: str) -> None:
        """Delete a command's timer, if it exists, when this transaction commits.

        If the timer is firing, the first of the two transactions to commit wins. A handler that loses is rolled back.
        """
        self.unit.context.get(Scheduler).cancel(self, command, key)

    def new_id(self, prefix: str) -> str:
        """Return a unique id that sorts by creation time, such as `trip_0192f3c1a5b37cde8f0123456789abcd`."""
        return self.unit.context.ids.new(prefix)

    def add(self, aggregate: Aggregate) -> None:
        """Store a new event-sourced aggregate, with the events that it records before or afterwards.

        The commit fails with `ConflictError` if an aggregate of this class has the same id. If `load` did not find it
        earlier in this transaction, that is a version conflict instead.
        """
        tracking.add(self, aggregate)

    async def load[A: Aggregate](
        self, cls: type[A], aggregate_id: str, *, expected_version: int | None = None
    ) -> A:
        """Return an event-sourced aggregate. The events that it then records are stored by this transaction.

        Loading takes no lock. If another transaction changes the aggregate first, the handler runs again.
        `Service.transaction` raises a retryable `UnavailableError` instead (code `version-conflict`).

        Args:
            cls: The aggregate's class.
            aggregate_id: Its id.
            expected_version: The version on which a client based its request, as in an `If-Match` header.

        Raises:
            NotFoundError: If the aggregate does not exist.
            ConflictError: If it is not at `expected_version`.
            UnavailableError: If this replica cannot read its events.
        """
        return await tracking.load(self, cls, aggregate_id, expected_version)

    def defer[ItemT](
        self, writer: Callable[[Connection, list[ItemT]], Awaitable[None]], item: ItemT
    ) -> None:
        """Buffer a write, so that one statement serves all invocations of a group. See `group_commit`.

        Args:
            writer: A module-level function. Before the commit, it receives the connection and its buffered items, in
                order. Until then, queries do not see the write. It serves many invocations, so it has the context
                variables and settings of none: put a value such as the tenant into the item.
            item: The data for one write.
        """
        self.unit.defer(_ConnectionWriter(writer), item)

    def after_commit(self, callback: Callable[[], object]) -> None:
        """Call `callback` once the transaction has committed. A crash can prevent that, so use it for hints.

        The callback sees the context variables that were set when it was passed here.

        Raises:
            TypeError: If `callback` is an `async def` function, which nothing would await.
        """
        if inspect.iscoroutinefunction(callback):
            raise TypeError(
                "an `after_commit` callback must be a plain function; to call another system after the commit,"
                " publish an event for a `service.subscribe_external` handler"
            )
        if self.unit.is_closed:
            raise RuntimeError(TRANSACTION_ENDED)

        # The commit of a group runs in the trace of only one of its members.
        trace = restore_context(self._traceparent) if self._traceparent else get_current()
        self.unit.after_commit(partial(_run_in_context, callback, copy_context(), trace))

    def start_saga(self, saga: Any, start: Callable[[], None]) -> None:
        """Call `start`. A simulated transaction records `saga` instead."""
        start()


def must_be_awaited[MethodT: Callable[..., Coroutine[Any, Any, Any]]](method: MethodT) -> MethodT:
    """Decorate `async def method(self, tx, ...)`, so that `tx` raises `TypeError` if it is not awaited."""

    @wraps(method)
    def checked(
        self: object, tx: Transaction, *args: Any, **kwargs: Any
    ) -> Coroutine[Any, Any, Any]:
        coroutine = method(self, tx, *args, **kwargs)
        tx.unit.defer(_require_started, coroutine)
        return coroutine

    return cast(MethodT, checked)


@dataclass(frozen=True, slots=True)
class _ConnectionWriter:
    """An application's writer, adapted to the unit of work. Adapters of the same function are equal."""

    write: Callable[[Connection, list[Any]], Awaitable[None]]

    async def __call__(self, unit: UnitOfWork, items: list[Any]) -> None:
        with unit.connection.guard.inside():
            await self.write(unit.connection, items)


async def _require_started(unit: UnitOfWork, coroutines: Sequence[Any]) -> None:
    forgotten = [
        coroutine
        for coroutine in coroutines
        if inspect.getcoroutinestate(coroutine) == inspect.CORO_CREATED
    ]

    for coroutine in forgotten:
        coroutine.close()
    if forgotten:
        raise TypeError(f"{forgotten[0].__qualname__} was not awaited: put `await` before the call")


def _run_in_context(callback: Callable[[], object], variables: Variables, trace: Context) -> None:
    """Call a callback with its handler's context variables, but not under its deadlines or its transaction."""
    request = current_request()
    time_limit = handler_time_limit.get()

    def run() -> None:
        set_request_metadata(request)
        handler_time_limit.set(time_limit)
        with outside_transaction(), use_context(trace), leave_polling():
            run_callback(callback)

    variables.run(run)
