"""The database side of an import: offsets, handlers and dead letters. It does not need a Kafka client.

One transaction moves the offsets and stores the records in the `EventQueue`, from which all replicas handle them.
The offsets are rows of the inbox. A row holds the next offset to read.
Its stream has the topic's id, because the offsets of a deleted topic mean nothing in a new one of the same name.
"""

import hashlib
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

import msgspec
from sqlalchemy import text

from dockyard.commands.command_handler import key_claim_request
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.db.connection import Connection
from dockyard.errors import InvalidRequestError, UnavailableError, UnknownContractError
from dockyard.handlers.signatures import name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.idempotency.barrier import FirstAttemptVerdict
from dockyard.idempotency.fingerprints import Fingerprint
from dockyard.idempotency.key_purge import start_key_purge
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from dockyard.kafka.records import (
    ANY_TYPE,
    PROBLEM,
    KafkaMessage,
    KafkaRecord,
    to_delivery,
    to_message,
)
from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.event_queue import EventQueue
from dockyard.messaging.inbox import AlreadyConsumedError, Inbox
from dockyard.payloads import Codec
from dockyard.redaction import note_payloads
from dockyard.telemetry import metrics, names
from dockyard.telemetry.logs import get_logger
from dockyard.transaction import Transaction

# With this many failed messages the import pauses. A wrong handler would otherwise copy the topic into the database.
MAX_FAILED_MESSAGES = 10_000
# The subject of the dead letter that pauses the import of a recreated topic.
RECREATED = "the topic was recreated"
# Counts the records that have failed, and those that wait behind them.
COUNT_FAILED = text(
    """
    SELECT coalesce(sum(records), 0)::bigint
      FROM (SELECT count(*) AS records FROM dockyard.jobs WHERE kind = :kind
             GROUP BY key HAVING bool_or(parked OR failing_since IS NOT NULL)) AS failed_keys
    """
)

MessageHandler = Callable[[Transaction, KafkaMessage[Any]], Awaitable[None]]

log = get_logger(__name__)


@dataclass(frozen=True, slots=True)
class ImportHandler:
    """A handler with the arguments of `KafkaBridge.subscribe`."""

    function: MessageHandler
    codec: Codec[Any]
    skip_existing: bool
    timeout_seconds: float | None


class PartitionEntry(NamedTuple):
    """A record that was read from a partition, or else the partition's end, whose offset has no record yet."""

    partition: int
    offset: int
    record: KafkaRecord | None = None


class Importer:
    """One replica's import of a Kafka topic. `handlers` has its handlers by event type.

    A method that moves an offset raises `AlreadyConsumedError` if the stored one is not the one that this replica has
    loaded or written last. That fences a partition's former owner.
    """

    def __init__(
        self, context: FrameworkContext, topic: str, handlers: Mapping[str, ImportHandler]
    ) -> None:
        self.topic = topic
        self.group = f"{context.name}-from-{topic}"
        self.skip_existing = any(handler.skip_existing for handler in handlers.values())
        self._context = context
        self._handlers = handlers

        self._topic_id = ""
        self._offsets: dict[str, int] = {}
        self._queue = EventQueue(context, self.group, self._apply, is_grouped=False)
        context.get(start_key_purge)

    async def open(
        self, topic_id: str, find_start: Callable[[], Awaitable[Mapping[int, int]]]
    ) -> None:
        """Select the topic with this id. If it is the first, store the offsets by partition from `find_start`."""
        self._topic_id = topic_id
        self._offsets = {}

        async with self._context.database.read() as connection:
            streams = await Inbox(connection, self.group).list_streams()
            known_ids = {stream.split(":")[1] for stream in streams}
        if topic_id in known_ids:
            return

        start = {0: 0} if known_ids else await find_start()
        offsets = {self._stream(partition): offset for partition, offset in start.items()}
        async with self._context.database.transaction() as connection:
            is_created = await Inbox(connection, self.group).create_offsets(offsets)
            if is_created and known_ids:
                problem = (
                    f"the Kafka topic {self.topic} has the new id {topic_id}, so unread records of the old one may be"
                    " lost; the import is paused: skip this dead letter to import the new topic from its start"
                )
                await self._report(connection, self._stream(0), RECREATED, problem)

    async def load_offsets(self, partitions: Sequence[int]) -> dict[int, int]:
        """Return the next offset to read in each partition. A partition that was added later starts at 0."""
        streams = {partition: self._stream(partition) for partition in partitions}
        async with self._context.database.read() as connection:
            self._offsets = await Inbox(connection, self.group).load_offsets(list(streams.values()))
        return {partition: self._offsets[stream] for partition, stream in streams.items()}

    def forget_offsets(self) -> None:
        """Give up all partitions."""
        self._offsets = {}

    async def check(self) -> None:
        """Raise `UnavailableError` if the import must pause, or `AlreadyConsumedError` if its offsets have changed."""
        async with self._context.database.read() as connection:
            failed_count = await connection.scalar(COUNT_FAILED, {"kind": self._queue.kind})
            is_full = failed_count >= MAX_FAILED_MESSAGES
            if is_full or await self._queue.find_blocked_subjects(connection, [RECREATED]):
                raise UnavailableError(
                    f"the import of {self.topic} is paused: retry or skip its dead letters"
                )

            if not await Inbox(connection, self.group).has_offsets(self._offsets):
                raise AlreadyConsumedError

    async def count_room(self) -> int:
        """Return how many more records the queue takes."""
        async with self._context.database.read() as connection:
            return await self._queue.count_room(connection)

    async def store(self, entries: Sequence[PartitionEntry]) -> None:
        """Queue the new records that have a handler, and move the offsets past all entries."""
        offsets: dict[str, int] = {}
        deliveries = []

        for partition, offset, record in entries:
            stream = self._stream(partition)
            # Aborted records and Kafka's transaction markers leave gaps, also before the end.
            next_offset = offset if record is None else offset + 1
            if next_offset <= offsets.get(stream, self._offsets[stream]):
                continue

            offsets[stream] = next_offset
            if record is not None and (delivery := self._select(record, stream, offset)):
                deliveries.append(delivery)

        if offsets:
            async with self._moving(offsets) as connection:
                await self._queue.add(connection, deliveries)
            self._queue.wake()

    async def skip_lost(self, partition: int, first: int, end: int) -> None:
        """Move an offset into the range that Kafka still has, and record the loss as a dead letter."""
        stream = self._stream(partition)
        old_offset = self._offsets[stream]
        offset = min(max(old_offset, first), end)
        if offset != old_offset:
            problem = (
                f"partition {partition} of the Kafka topic {self.topic} has lost records: the import was at offset"
                f" {old_offset}, and continues at {offset}; check the topic's retention, then skip this dead letter"
            )
            async with self._moving({stream: offset}) as connection:
                await self._report(connection, stream, stream, problem)

    def _select(self, record: KafkaRecord, stream: str, offset: int) -> DeliveredEvent | None:
        """Return a record's delivery, with the type of its handler, or None for a CloudEvent that has no handler."""
        delivery = to_delivery(record, self.topic, stream, offset)
        if delivery.type in {*self._handlers, ANY_TYPE, PROBLEM}:
            return delivery
        if ANY_TYPE in self._handlers:
            return msgspec.structs.replace(delivery, type=ANY_TYPE)
        return None

    def _stream(self, partition: int) -> str:
        return f"kafka/{self.topic}:{self._topic_id}:{partition}"

    @asynccontextmanager
    async def _moving(self, offsets: Mapping[str, int]) -> AsyncIterator[Connection]:
        """Open a transaction that moves the offsets of some streams from their expected values."""
        async with self._context.database.transaction(is_background=True) as connection:
            if not await Inbox(connection, self.group).advance(offsets, self._offsets):
                raise AlreadyConsumedError
            yield connection
        self._offsets |= offsets

    async def _report(
        self, connection: Connection, stream: str, subject: str, problem: str
    ) -> None:
        placeholder = DeliveredEvent(
            id="",
            topic=self.topic,
            type=PROBLEM,
            source="",
            subject=subject,
            time="",
            traceparent="",
            data=problem.encode(),
            stream=stream,
            number=0,
        )

        await self._queue.add(connection, [placeholder], problem, dead_lettered=True)
        log.error(
            "import from Kafka has missed records", extra={"group": self.group, "problem": problem}
        )

    async def _apply(self, unit: UnitOfWork, deliveries: Sequence[DeliveredEvent]) -> None:
        (delivery,) = deliveries
        delivery.span.update_name(f"process {self.topic}")
        delivery.span.set_attribute(names.MESSAGING_SYSTEM, "kafka")

        if delivery.type == PROBLEM:
            raise InvalidRequestError(delivery.data.decode())
        handler = self._handlers.get(delivery.type)
        if handler is None:
            raise UnknownContractError(
                f"this release has no handler for the event type {delivery.type} of the topic"
            )

        if not await self._is_duplicate(unit.connection, delivery):
            work = partial(_decode_and_handle, handler, unit, delivery)
            invocation = Invocation(name_of(handler.function), work, handler.timeout_seconds)
            await run_handler(self._context.settings, unit.connection, invocation)

        unit.is_closed = True
        unit.after_commit(metrics.EVENTS_CONSUMED.labels(self.group, self.topic).inc)

    async def _is_duplicate(self, connection: Connection, delivery: DeliveredEvent) -> bool:
        """Claim a CloudEvent as an idempotency key, because a producer that restarts may write it a second time."""
        if not delivery.source:
            return False

        identity = msgspec.json.encode(
            [self.group, delivery.source, delivery.id, delivery.type, delivery.data]
        )
        digest = hashlib.sha256(identity).hexdigest()
        request = key_claim_request(digest, "kafka-import", Fingerprint())

        create_barrier = self._context.safeguards.get(PostgresBarrier)
        (verdict,) = await create_barrier(connection).claim([request])
        return not isinstance(verdict, FirstAttemptVerdict)


def _decode_value(handler: ImportHandler, data: bytes) -> Any:
    try:
        return handler.codec.decode(data)
    except InvalidRequestError as error:
        # Neither JSON nor a protobuf message can begin with a zero.
        if not data.startswith(b"\0"):
            raise
        raise InvalidRequestError(
            "the value begins with a zero byte, as in the Schema Registry's format, which is not supported:"
            " have the producer write plain JSON or protobuf"
        ) from error


async def _decode_and_handle(
    handler: ImportHandler, unit: UnitOfWork, delivery: DeliveredEvent
) -> None:
    message = to_message(delivery, _decode_value(handler, delivery.data))
    tx = Transaction(unit, delivery.subject, traceparent=delivery.traceparent)
    unit.payloads.append(message)

    try:
        await handler.function(tx, message)
        await unit.connection.end_session()
        await unit.flush()
    except Exception as error:
        note_payloads(error, message)
        raise
