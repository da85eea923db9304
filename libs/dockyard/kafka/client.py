"""The Kafka clients, which are those of confluent-kafka (librdkafka). No other module imports it."""

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from itertools import filterfalse
from typing import Any, NoReturn

from confluent_kafka import (
    IsolationLevel,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicCollection,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec, TopicDescription
from confluent_kafka.aio import AIOConsumer

from dockyard.clock import Clock
from dockyard.context.framework_context import FrameworkContext
from dockyard.errors import InDoubtError, RejectedError, StartupError, UnavailableError
from dockyard.kafka.importer import Importer, PartitionEntry
from dockyard.kafka.records import KafkaRecord
from dockyard.kafka.settings import KafkaSettings, client_config
from dockyard.messaging.inbox import AlreadyConsumedError
from dockyard.process import lag_registry
from dockyard.process.background_tasks import retry_forever
from dockyard.telemetry.logs import get_logger

POLL_SECONDS = 1.0
REQUEST_TIMEOUT_SECONDS = 5
MAX_BATCH_SIZE = 100
# The record that reaches this size still fits into a batch.
MAX_BATCH_BYTES = 4 * 1024 * 1024
# How often a paused import asks whether its queue has room.
PAUSE_SECONDS = 0.1
LOG_INTERVAL_SECONDS = 5.0
SYSLOG_WARNING = 4
CONSUMER_CONFIG = {
    "isolation.level": "read_committed",
    "auto.offset.reset": "error",
    "enable.partition.eof": True,
    # Kafka's copy of an offset follows the database's. It is only for the tools that show a group's lag.
    "enable.auto.offset.store": False,
    "session.timeout.ms": 10_000,
    "queued.max.messages.kbytes": 8192,
    "fetch.queue.backoff.ms": 100,
}
PRODUCER_CONFIG: dict[str, Any] = {
    "acks": "all",
    "enable.idempotence": True,
    # The partitioner of the Java client. The default is another one.
    "partitioner": "murmur2_random",
    # The client then stops sending the record, so that it does not follow its retry and the next events of its key.
    "delivery.timeout.ms": REQUEST_TIMEOUT_SECONDS * 1000,
    # Kafka refuses a whole batch, so a large record must be alone in its own.
    "batch.size": 16_384,
}
# Only these errors are caused by the record. All others, even a missing topic or permission, are an outage.
REFUSALS = {
    KafkaError.MSG_SIZE_TOO_LARGE,
    KafkaError.RECORD_LIST_TOO_LARGE,
    KafkaError.INVALID_RECORD,
}

log = get_logger(__name__)


class _RepeatFilter(logging.Filter):
    """A filter that lets few of the clients' log entries pass. In an outage they log every attempt to connect."""

    _next_at = 0.0

    def filter(self, record: logging.LogRecord) -> bool:
        is_due = record.created >= self._next_at
        if is_due:
            self._next_at = record.created + LOG_INTERVAL_SECONDS
        return is_due


log.addFilter(_RepeatFilter())


def _config(settings: KafkaSettings) -> dict[str, Any]:
    return {**client_config(settings), "logger": log, "log_level": SYSLOG_WARNING}


def check_settings(settings: KafkaSettings) -> None:
    """Raise `StartupError` if the client refuses a setting, such as a malformed certificate."""
    try:
        AdminClient(_config(settings))
    except KafkaException as error:
        raise StartupError(
            f"a setting of the Kafka bridge (DOCKYARD_KAFKA_*) is invalid: {error.args[0].str()}"
        ) from None


class KafkaWriter:
    """A producer whose `send` waits until all in-sync replicas have the record."""

    def __init__(self, settings: KafkaSettings, context: FrameworkContext) -> None:
        self._config = _config(settings) | PRODUCER_CONFIG
        self._producer = Producer(self._config)
        self._clock = context.clock
        context.add_poller(self.run)

    async def run(self) -> None:
        """Serve the reports of deliveries until cancelled, and replace the producer after a fatal error."""
        await retry_forever(self._poll, self._clock, "exporting", {})

    async def send(self, topic: str, record: KafkaRecord) -> None:
        """Write a record. Raises `RejectedError` if Kafka can never accept it, and otherwise `UnavailableError`."""
        loop = asyncio.get_running_loop()
        reports: asyncio.Queue[KafkaError | None] = asyncio.Queue(1)

        def on_delivery(error: KafkaError | None, _: Message) -> None:
            loop.call_soon_threadsafe(reports.put_nowait, error)

        try:
            self._producer.produce(
                topic, record.value, record.key, headers=record.headers, on_delivery=on_delivery
            )
            error = await reports.get()
        except KafkaException as refusal:
            error = refusal.args[0]

        if error is not None:
            error_type = RejectedError if error.code() in REFUSALS else UnavailableError
            raise error_type(f"Kafka has not accepted a record for {topic}: {error.str()}")

    async def _poll(self) -> None:
        try:
            await asyncio.to_thread(self._producer.poll, POLL_SECONDS)
        except KafkaException as error:
            self._producer = Producer(self._config)
            raise UnavailableError(repr(error)) from error


class KafkaReader:
    """A member of a consumer group, which passes the records of its partitions to an `Importer`.

    After any failure it leaves the group and joins it again, which loads the offsets from the database.
    """

    def __init__(self, settings: KafkaSettings, importer: Importer, clock: Clock) -> None:
        self.task_name = f"Consumer {importer.group}"
        self._config = _config(settings)
        self._group_id = f"{settings.namespace}.{importer.group}"
        self._importer = importer
        self._clock = clock

        self._admin = AdminClient(self._config)
        self._consumer: AIOConsumer | None = None
        self._topic_id = ""
        self._batch: list[Any] = []
        # The partitions whose end has not been reached. The lag keeps growing until there are none.
        self._behind: set[int] = set()

    async def run(self) -> None:
        """Import the topic until cancelled."""
        self._report_lag(0)
        try:
            await retry_forever(
                self._run_once, self._clock, "importing", {"group": self._importer.group}
            )
        finally:
            await self._leave()

    async def _run_once(self) -> None:
        try:
            consumer = self._consumer or await self._join()
            await self._step(consumer)
        except (KafkaException, AlreadyConsumedError, UnavailableError, InDoubtError) as error:
            await self._leave()
            raise UnavailableError(repr(error)) from error

    async def _join(self) -> AIOConsumer:
        topic = await self._describe()
        self._topic_id = str(topic.topic_id)
        self._behind = {partition.id for partition in topic.partitions}

        await self._importer.open(self._topic_id, partial(self._find_start, topic))
        await self._importer.check()

        config = {**self._config, **CONSUMER_CONFIG, "group.id": self._group_id}
        self._consumer = AIOConsumer(config)
        await self._consumer.subscribe(
            [self._importer.topic], on_assign=self._on_assign, on_revoke=self._on_revoke
        )
        return self._consumer

    async def _leave(self) -> None:
        consumer = self._consumer
        self._consumer = None
        if consumer is not None:
            await consumer.close()

    async def _on_assign(self, consumer: AIOConsumer, partitions: list[TopicPartition]) -> None:
        offsets = await self._importer.load_offsets([item.partition for item in partitions])
        self._behind = set(offsets)

        positions = [TopicPartition(self._importer.topic, *item) for item in offsets.items()]
        await consumer.assign(positions)

    async def _on_revoke(self, consumer: AIOConsumer, partitions: list[TopicPartition]) -> None:
        self._batch.clear()
        self._importer.forget_offsets()

    async def _step(self, consumer: AIOConsumer) -> None:
        room = await self._importer.count_room()
        if room <= 0:
            await self._clock.sleep(PAUSE_SECONDS)
            return

        await self._read_batch(consumer, min(room, MAX_BATCH_SIZE))

        # Only now is it certain that the records are from the topic to which the offsets belong.
        topic = await self._describe()
        if str(topic.topic_id) != self._topic_id:
            raise UnavailableError(f"the Kafka topic {self._importer.topic} was recreated")
        await self._importer.check()

        timestamps = [message.timestamp() for message in self._batch]
        if times := [unix_ms for _, unix_ms in timestamps if unix_ms > 0]:
            lag_ms = max(0, self._clock.unix_ms() - min(times))
            self._report_lag(lag_ms / 1000)

        await self._store_batch(consumer)
        if not self._behind:
            self._report_lag(0)

    async def _read_batch(self, consumer: AIOConsumer, max_size: int) -> None:
        """Wait for a message, and add those that follow it at once. A failure is the last message of its batch."""
        self._batch = []
        size = 0

        while len(self._batch) < max_size and size < MAX_BATCH_BYTES:
            message = await consumer.poll(0 if self._batch else POLL_SECONDS)
            if message is None:
                return

            self._batch.append(message)
            size += len(message)
            if _is_failure(message):
                return

    async def _store_batch(self, consumer: AIOConsumer) -> None:
        entries = []
        last_records = {}
        for message in filterfalse(_is_failure, self._batch):
            partition = message.partition()
            if message.error() is None:
                self._behind.add(partition)
                last_records[partition] = message
                entries.append(PartitionEntry(partition, message.offset(), _read_record(message)))
            else:
                self._behind.discard(partition)
                entries.append(PartitionEntry(partition, message.offset()))

        await self._importer.store(entries)
        for message in last_records.values():
            await consumer.store_offsets(message)

        if self._batch and _is_failure(self._batch[-1]):
            await self._fail(consumer, self._batch[-1])

    async def _fail(self, consumer: AIOConsumer, message: Any) -> NoReturn:
        """Raise the error of a message, after moving its partition's offset if Kafka no longer has that."""
        error = message.error()
        if error.name() == "_AUTO_OFFSET_RESET":
            position = TopicPartition(self._importer.topic, message.partition())
            first, end = await consumer.get_watermark_offsets(
                position, timeout=REQUEST_TIMEOUT_SECONDS
            )
            await self._importer.skip_lost(message.partition(), first, end)
        raise KafkaException(error)

    async def _describe(self) -> TopicDescription:
        self._admin.poll(0)  # Writes the client's log entries, which say why a connection fails.
        topics = TopicCollection([self._importer.topic])
        futures = self._admin.describe_topics(topics, request_timeout=REQUEST_TIMEOUT_SECONDS)
        (future,) = futures.values()
        description: TopicDescription = await asyncio.wrap_future(future)
        return description

    async def _find_start(self, topic: TopicDescription) -> Mapping[int, int]:
        start = OffsetSpec.latest() if self._importer.skip_existing else OffsetSpec.earliest()
        futures = self._admin.list_offsets(
            {TopicPartition(topic.name, partition.id): start for partition in topic.partitions},
            isolation_level=IsolationLevel.READ_COMMITTED,
            request_timeout=REQUEST_TIMEOUT_SECONDS,
        )

        offsets = {}
        for item, future in futures.items():
            result = await asyncio.wrap_future(future)
            offsets[item.partition] = result.offset
        return offsets

    def _report_lag(self, seconds: float) -> None:
        lag_registry.report_lag(f"consumer {self._importer.group}", seconds, self._clock)


def _is_failure(message: Message) -> bool:
    """Return whether a message is neither a record nor the end of a partition."""
    error = message.error()
    return error is not None and error.name() != "_PARTITION_EOF"


def _read_record(message: Message) -> KafkaRecord:
    try:
        return KafkaRecord(message.key(), message.value(), dict(message.headers() or ()))
    except UnicodeDecodeError, SystemError:
        # The client's C code reports a `UnicodeDecodeError` as a `SystemError`.
        return KafkaRecord(message.key(), message.value(), None)
