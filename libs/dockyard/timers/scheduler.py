"""The scheduling side of a running service, behind `Transaction.schedule` and `Transaction.cancel_timer`.

A timer is the only job of its command and key. Scheduling and cancelling it are buffered changes.
"""

from collections.abc import Awaitable, Callable
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Protocol

from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import check_timedelta
from dockyard.jobs.queue import JobQueue
from dockyard.jobs.table import JobReplacement, replace_job
from dockyard.messaging.event_envelopes import check_key
from dockyard.payload_notes import split_note
from dockyard.payloads import Codec, check_size

if TYPE_CHECKING:
    from dockyard.transaction import Transaction


# Starts the key of a timer that was scheduled without one.
TIMER_ID_PREFIX = "tmr"
MAX_DELAY = timedelta(days=36_500)
KIND_PREFIX = "timer:"


class TimerCommand[RequestT](Protocol):
    """A command that a timer can run. `Service.command` returns such an object."""

    name: str

    @property
    def function(self) -> Callable[[Transaction, RequestT], Awaitable[object]]:
        """The handler."""

    @property
    def request_codec(self) -> Codec[RequestT]:
        """The codec with which a timer stores the request."""

    @property
    def timeout_seconds(self) -> float | None:
        """The handler's timeout, or None for the default."""


class Scheduler:
    """The validator of a service's new timers, so that a mistake fails only the handler that has made it.

    Attributes:
        commands: The service's commands by name.
    """

    def __init__(self, context: FrameworkContext) -> None:
        self._service = context.name
        self.commands: dict[str, TimerCommand[Any]] = {}

    def schedule[RequestT](
        self,
        tx: Transaction,
        command: TimerCommand[RequestT],
        request: RequestT,
        key: str,
        after: timedelta | None,
        at: datetime | None,
    ) -> None:
        """Buffer a new timer. See `Transaction.schedule`."""
        self._check(command)
        delay = check_due_time(command, after, at, tx.now)
        data, note = encode_timer(command, request, key)

        if at is not None:
            at = at.astimezone(UTC) - tx.unit.context.time_offset
        timer = JobReplacement(
            KIND_PREFIX + command.name, key, data, at, after, tx.traceparent, note=note
        )
        replace_job(tx.unit, timer)

        if delay <= timedelta():
            tx.after_commit(tx.unit.context.get(JobQueue).wake)

    def cancel(self, tx: Transaction, command: TimerCommand[Any], key: str) -> None:
        """Buffer the deletion of a timer. See `Transaction.cancel_timer`."""
        self._check(command)
        check_key(key, f"a timer for {command.name}")
        replace_job(tx.unit, JobReplacement(KIND_PREFIX + command.name, key))

    def _check(self, command: TimerCommand[Any]) -> None:
        if self.commands.get(getattr(command, "name", "")) is not command:
            raise ValueError(
                f"a timer needs a function that {self._service} has declared with `@service.command()`"
            )


def encode_timer[RequestT](
    command: TimerCommand[RequestT], request: RequestT, key: str
) -> tuple[bytes, str]:
    """Check a new timer's key and request, and return the request's bytes and note."""
    check_key(key, f"a timer for {command.name}")
    data, note = split_note(command.request_codec.pack(request))

    name = f"the request of a timer for {command.name}"
    command.request_codec.check_subjects(request, "" if is_generated_key(key) else key, name)
    return check_size(data, name), note


def is_generated_key(key: str) -> bool:
    """Return whether a timer was scheduled without a key, so that its key names nothing but the timer."""
    return key.startswith(f"{TIMER_ID_PREFIX}_")


def check_due_time(
    command: TimerCommand[Any], after: timedelta | None, at: datetime | None, now: datetime
) -> timedelta:
    """Return the delay of a new timer. Raises `ValueError` unless it has exactly one valid time."""
    if after is not None and at is None:
        check_timedelta("after", after)
        delay = after
    elif after is None and isinstance(at, datetime) and at.utcoffset() is not None:
        delay = at - now
    else:
        raise ValueError(
            f"a timer for {command.name} needs either `after`, or `at` with a time zone"
        )

    if abs(delay) > MAX_DELAY:
        raise ValueError(f"a timer for {command.name} must be due within 100 years, not in {delay}")
    return delay
