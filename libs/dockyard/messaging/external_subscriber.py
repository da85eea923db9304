"""External subscribers, which pass events to an outside system while no database connection is held. See ADR 84.

The service's consumer copies each event to the subscriber's queue in the database. An outage of the outside system
therefore fills only that queue, and holds back neither the stream nor the publisher's outbox.
"""

import asyncio
import math
import re
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime
from functools import partial
from typing import Any

import httpx
from opentelemetry.context import Context

from dockyard.core.context import ServiceContext
from dockyard.errors import ROLLOUT_WAIT_SECONDS, InDoubtError, UnavailableError, UnknownContractError, check_timeout
from dockyard.execution.signatures import check_handler, name_of
from dockyard.execution.watchdog import CLEAN_UP_SECONDS, Invocation, run_handler
from dockyard.messaging.delivery_queue import (
    BACKOFF_SECONDS_MAX,
    GROUP_PREFIX,
    DeliveryQueue,
    FailedDelivery,
    LeasedMessage,
    park_abandoned,
)
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.redelivery import (
    EMPTY_POLL_INTERVAL_SECONDS,
    POLL_INTERVAL_SECONDS,
    RETRY_DELAY_SECONDS,
    report_backlog,
)
from dockyard.messaging.retry_queue import ERROR_LENGTH_MAX
from dockyard.messaging.subscriptions import EventSelector, KnownTypes
from dockyard.messaging.tracing import process_spans
from dockyard.payloads import describe_exception, fill_defaults, to_safe_text
from dockyard.resilience.failure_classification import as_transient
from dockyard.runtime.background_tasks import retry_forever
from dockyard.runtime.clock import wait_for_event
from dockyard.runtime.failpoints import declare_failpoints, failpoint
from dockyard.telemetry import metrics
from dockyard.telemetry.logs import get_logger
from dockyard.telemetry.tracing import parse_trace_id, restore_context, use_context

# How much longer than the handler's timeout a lease lasts. It covers the statements before and after the call.
LEASE_MARGIN_SECONDS = 5.0
# While nothing can be delivered, a failed call keeps its slot for this long, which limits the rate of attempts.
OUTAGE_PAUSE_SECONDS = 1.0
# How long one key's destination may be unavailable, while other keys are delivered, before its failures count.
KEY_OUTAGE_SECONDS_MAX = 86_400.0
# No such failure counts for this long after a start, or after this long without a success. An outside system that is
# back from an outage may refuse much of the backlog at first.
RECOVERY_SECONDS = 3600.0
# Shorter than `ROLLOUT_WAIT_SECONDS`, so that a queue that waits does not look abandoned.
RETRY_AFTER_SECONDS_MAX = 300.0
# The pause after a scan that found nothing to deliver, so that many blocked keys do not keep the database busy.
EMPTY_SCAN_PAUSE_SECONDS = 0.01
ABANDONED_CHECK_INTERVAL_SECONDS = 60.0

_NAME = re.compile(r"[A-Za-z][A-Za-z0-9._-]{0,254}")

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class Delivery:
    """The attributes of an event that the handler of `Service.subscribe_external` receives with it.

    Attributes:
        id: The event's unique id, which is the same in every attempt. The receiver recognises duplicates by it.
        key: The key with which the event was published.
        type: The name of the event's type: its class name, or the full name of its protobuf message.
        source: The publisher, as ``/services/NAME``.
        time: When the event was published, in UTC.
        traceparent: The W3C trace context of this attempt, or "" if the event has none.
    """

    id: str
    key: str
    type: str
    source: str
    time: datetime
    traceparent: str


ExternalHandler = Callable[[Delivery, Any], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class ExternalSubscription:
    """The declaration of an external subscriber. See `Service.subscribe_external`."""

    name: str
    selector: EventSelector
    handler: ExternalHandler
    timeout_seconds: float
    concurrency_max: int

    def __post_init__(self) -> None:
        check_handler(self.handler, "delivery", "event")
        check_timeout(self.timeout_seconds)
        if not _NAME.fullmatch(self.name):
            raise ValueError(
                f"the subscriber name {self.name!r} is invalid; use up to 255 letters, digits, '.', '_' and '-',"
                " starting with a letter"
            )
        if self.concurrency_max < 1:
            raise ValueError(f"concurrency_max must be at least 1, not {self.concurrency_max}")

    @property
    def group(self) -> str:
        """The name of the subscriber's queue, which metrics and dead letters show as its consumer group."""
        return f"{GROUP_PREFIX}{self.selector.topic.name}:{self.name}"


class ExternalSubscriber:
    """One replica's worker for an external subscription, which takes the keys of its queue in turn.

    Only the first message of a key is ever leased, and it is deleted after its delivery. A duplicate therefore follows
    its original directly, unless a call is still running when its lease ends.
    """

    def __init__(self, context: ServiceContext, subscription: ExternalSubscription) -> None:
        self.group = subscription.group
        self.task_name = f"ExternalSubscriber {self.group}"
        self._context = context
        self._clock = context.clock
        self._subscription = subscription
        self._known_types = KnownTypes(subscription.selector.topic)
        self._queue = DeliveryQueue(context.database, self.group)
        self._consumed = metrics.EVENTS_CONSUMED.labels(self.group, subscription.selector.topic.name)
        self._failpoint = f"external-subscriber.after-call:{self.group}"
        declare_failpoints(self._failpoint)
        self._calls: set[asyncio.Task[None]] = set()
        # The results that are not stored yet.
        self._delivered: list[LeasedMessage] = []
        self._failed: list[FailedDelivery] = []
        self._succeeded_at = self._recovered_at = -math.inf
        # The state of the current pass over the keys.
        self._next_key = ""
        self._next_pass_at = 0.0
        self._wakeup = asyncio.Event()

    def accepts(self, event: DeliveredEvent) -> bool:
        """Return whether the subscriber wants the event, or that of a newer release might."""
        return event.type not in self._known_types or self._subscription.selector.accepts(event)

    def wake(self) -> None:
        """Make the worker look at its queue again."""
        self._wakeup.set()

    async def run(self) -> None:
        """Deliver messages and report the queue's lag, until the task is cancelled."""
        log_fields = {"group": self.group}
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(retry_forever(partial(self._run_once, tasks), self._clock, "delivering", log_fields))
            tasks.create_task(retry_forever(self._report_backlog, self._clock, "measuring the lag", log_fields))

    async def drain(self) -> None:
        """Store the results of the last calls at shutdown, so that they are not repeated."""
        with suppress(UnavailableError, InDoubtError):
            await self._store_results()

    async def _report_backlog(self) -> None:
        await report_backlog(self._context.database, self.group, self._clock)
        await self._clock.sleep(EMPTY_POLL_INTERVAL_SECONDS)

    async def _run_once(self, tasks: asyncio.TaskGroup) -> None:
        """Store the results of finished calls, and start calls for the next keys in the free slots."""
        if not self._next_key:
            self._wakeup.clear()
            self._next_pass_at = self._clock.monotonic() + POLL_INTERVAL_SECONDS
        await self._store_results()
        self._calls = {call for call in self._calls if not call.done()}
        if not (free_slots := self._subscription.concurrency_max - len(self._calls)):
            await asyncio.wait(self._calls, timeout=POLL_INTERVAL_SECONDS, return_when=asyncio.FIRST_COMPLETED)
            return
        scan = await self._queue.scan(self._next_key, free_slots)
        self._next_key = scan.next_key
        self._next_pass_at = min(self._next_pass_at, self._clock.monotonic() + scan.wait_seconds)
        if scan.due_ids:
            await self._start_calls(tasks, scan.due_ids)
        else:
            await self._clock.sleep(EMPTY_SCAN_PAUSE_SECONDS)
        if not self._next_key:
            await wait_for_event(self._wakeup, self._next_pass_at - self._clock.monotonic())

    async def _store_results(self) -> None:
        """Delete the delivered messages and delay the failed ones. If this raises, they are stored later."""
        if delivered := self._delivered[:]:
            await self._queue.delete(delivered)
            del self._delivered[: len(delivered)]
            self._consumed.inc(len(delivered))
        if failed := self._failed[:]:
            for message_id in await self._queue.record_failures(failed):
                log.error("delivery dead-lettered a message", extra={"group": self.group, "message_id": message_id})
            del self._failed[: len(failed)]

    async def _start_calls(self, tasks: asyncio.TaskGroup, message_ids: Sequence[int]) -> None:
        seconds = self._subscription.timeout_seconds + LEASE_MARGIN_SECONDS
        # Measured from before the request, so that every call ends before the database lets its lease expire.
        deadline = self._clock.monotonic() + seconds - CLEAN_UP_SECONDS
        for message in await self._queue.lease(message_ids, seconds + self._context.settings.breakpoint_seconds):
            self._calls.add(tasks.create_task(self._attempt(message, deadline)))

    async def _attempt(self, message: LeasedMessage, deadline: float) -> None:
        try:
            with process_spans(self.group, [message.event]) as (event,):
                await self._call_handler(event, deadline)
        except Exception as error:  # noqa: BLE001  (any handler error is stored with the message)
            self._failed.append(await self._assess_failure(message, error))
        else:
            failpoint(self._failpoint)
            self._delivered.append(message)
        self.wake()

    async def _call_handler(self, event: DeliveredEvent, deadline: float) -> None:
        subscription = self._subscription
        self._known_types.require(event)
        if (payload := subscription.selector.select(event)) is None:
            return
        if (seconds := min(subscription.timeout_seconds, deadline - self._clock.monotonic())) <= 0:
            raise UnavailableError("the message's lease ended before its delivery began")
        fill_defaults(payload)
        # An untraced event has a placeholder, which would turn tracing off in the outside system too.
        traceparent = event.traceparent if parse_trace_id(event.traceparent) else ""
        time = datetime.fromisoformat(event.time)
        delivery = Delivery(event.id, event.subject, event.type, event.source, time, traceparent)
        with use_context(restore_context(traceparent) if traceparent else Context()):
            work = partial(subscription.handler, delivery, payload)
            invocation = Invocation(name_of(subscription.handler), work, seconds)
        await run_handler(self._context.settings, None, invocation)
        now = self._clock.monotonic()
        if now - self._succeeded_at > RECOVERY_SECONDS:
            self._recovered_at = now
        self._succeeded_at = now

    async def _assess_failure(self, message: LeasedMessage, error: Exception) -> FailedDelivery:
        """Decide whether a failure counts towards a dead letter, and when to retry. Pause if an outage explains it."""
        transient = as_transient(error)
        if transient is None:
            counts = True
        elif isinstance(transient, UnknownContractError):
            counts = message.failing_seconds > ROLLOUT_WAIT_SECONDS
        elif self._clock.monotonic() - self._succeeded_at < BACKOFF_SECONDS_MAX:
            has_recovered = self._clock.monotonic() - self._recovered_at > RECOVERY_SECONDS
            counts = has_recovered and message.failing_seconds > KEY_OUTAGE_SECONDS_MAX
        else:
            counts = False
            await self._clock.sleep(OUTAGE_PAUSE_SECONDS)
        description = _describe(error)
        if counts or not message.failing_seconds:
            extra = {"group": self.group, "message_id": message.message_id, "error": description}
            log.warning("delivery failed", extra=extra, exc_info=None if transient else error)
        requested_seconds = min(transient.retry_after_seconds or 0, RETRY_AFTER_SECONDS_MAX) if transient else 0
        backoff_seconds = min(RETRY_DELAY_SECONDS + message.failing_seconds / 2, BACKOFF_SECONDS_MAX)
        return FailedDelivery(message, description, counts, max(backoff_seconds, requested_seconds))


def _describe(error: Exception) -> str:
    if isinstance(error, httpx.HTTPStatusError):  # Its text has the URL, which may have a secret.
        return f"the outside system responded with {error.response.status_code}"
    return to_safe_text(describe_exception(error), ERROR_LENGTH_MAX)


async def watch_abandoned_queues(context: ServiceContext, groups: Collection[str]) -> None:
    """Make dead letters of the messages that a removed or renamed external subscriber has left, until cancelled."""

    async def check() -> None:
        await context.clock.sleep(ABANDONED_CHECK_INTERVAL_SECONDS)
        count = await park_abandoned(context.database, groups)
        metrics.PARKED_ITEMS.labels("messages of removed subscribers").set(count)

    await retry_forever(check, context.clock, "looking for abandoned messages", {})
