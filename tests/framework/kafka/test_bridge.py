"""Tests of the Kafka bridge that need no broker: its declarations, and what an import does with the records it gets."""

import asyncio
import io
import json
import logging
import sys
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Annotated, Any

import pytest
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel, ValidationError
from sqlalchemy import text

from dockyard import (
    InDoubtError,
    Personal,
    Saga,
    SagaRun,
    Service,
    Topic,
    Transaction,
    UnavailableError,
)
from dockyard.db.connection import Connection
from dockyard.erasure.eraser import Eraser
from dockyard.errors import StartupError
from dockyard.jobs import queue, retry_rule
from dockyard.kafka import KafkaBridge, KafkaMessage, client, importer
from dockyard.kafka.importer import Importer, ImportHandler, PartitionEntry
from dockyard.kafka.records import KafkaRecord
from dockyard.kafka.settings import KafkaSettings
from dockyard.messaging import event_queue
from dockyard.messaging.inbox import AlreadyConsumedError
from dockyard.payloads import codec_for
from dockyard.telemetry.logs import create_json_handler
from tests.framework.kafka.relay import READINGS, Reading, store
from tests.support.jobs import run_jobs
from tests.support.running_service import RunningService, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

SETTINGS = KafkaSettings(servers="127.0.0.1:1", namespace="test")
STRUCTURED = {"content-type": b"application/cloudevents+json; charset=utf-8"}


class Moved(BaseModel):
    street: Annotated[str | None, Personal()]


@dataclass
class Import:
    running: RunningService
    handlers: dict[str, ImportHandler]

    async def join(self, topic_id: str = "first", topic: str = "readings") -> Importer:
        """Return the importer of a replica that has just been given partition 0."""

        async def find_start() -> dict[int, int]:
            return {0: 0}

        replica = Importer(self.running.context, topic, self.handlers)
        await replica.open(topic_id, find_start)
        await replica.load_offsets([0])
        return replica

    async def feed(self, replica: Importer, offset: int, record: KafkaRecord) -> None:
        """Store a record of partition 0, and attempt the jobs that are due."""
        await replica.store([PartitionEntry(0, offset, record)])
        await run_jobs(self.running.context)

    async def effects(self) -> list[tuple[Any, ...]]:
        return await self.running.rows("SELECT key, number FROM effects ORDER BY position")

    async def dead_letters(self) -> Any:
        return (await self.running.admin_http.get("/v1/messages?state=dead-lettered")).json()[
            "messages"
        ]

    async def act(self, action: str, dead_letter: Mapping[str, str], **body: str) -> None:
        path = f"/v1/messages/{dead_letter['message_id']}/{action}"
        (
            await self.running.admin_http.post(path, json={"justification": "a test", **body})
        ).raise_for_status()


@asynccontextmanager
async def importing(
    database: str, functions: Mapping[str, Any], service: Service[Any] | None = None
) -> AsyncIterator[Import]:
    handlers = {
        name: ImportHandler(function, codec_for(Reading), False, 60)
        for name, function in functions.items()
    }
    async with run_service(
        service or Service("relay"), database, background_tasks=bool(service)
    ) as running:
        yield Import(running, handlers)


@pytest.fixture(autouse=True)
def one_immediate_retry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(event_queue, "RETRY", retry_rule.RetryPolicy(1, 0))


def reading(number: int, key: bytes | None = b"a", **attributes: str) -> KafkaRecord:
    headers = {f"ce_{name}": value.encode() for name, value in attributes.items()}
    return KafkaRecord(key, json.dumps({"number": number}).encode(), headers)


async def test_a_former_owner_is_fenced_off(database: str) -> None:
    async with importing(database, {"*": store}) as test:
        former, owner = await test.join(), await test.join()
        for offset in (0, 2, 2, 6):
            await test.feed(owner, offset, reading(offset))
        for offset in (0, 7):
            with pytest.raises(AlreadyConsumedError):
                await test.feed(former, offset, reading(offset))
        with pytest.raises(AlreadyConsumedError):
            await former.check()
        assert await test.effects() == [("a", 0), ("a", 2), ("a", 6)]
        assert await former.load_offsets([0, 1]) == {0: 7, 1: 0}


async def test_a_batch_is_stored_with_its_offsets_and_its_keys_run_concurrently(
    database: str,
) -> None:
    both_keys = asyncio.Barrier(2)

    async def handle(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        await both_keys.wait()
        await store(tx, message)

    async with importing(database, {"*": handle}) as test:
        replica = await test.join()
        await replica.load_offsets([0, 1])
        entries = [
            PartitionEntry(partition, offset, reading(offset, key))
            for offset in (0, 1, 1, 2)
            for partition, key in enumerate([b"a", b"b"])
        ]
        await replica.store([*entries, PartitionEntry(1, 5)])
        assert await replica.load_offsets([0, 1]) == {0: 3, 1: 5}

        await run_jobs(test.running.context)
        by_key = sorted(await test.effects(), key=lambda effect: effect[0])
        assert by_key == [(key, number) for key in "ab" for number in range(3)]


async def test_waiting_records_take_room_but_are_no_failures(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(importer, "MAX_FAILED_MESSAGES", 2)
    count = event_queue.MAX_WAITING_EVENTS + 1

    async with importing(database, {"*": store}) as test:
        replica = await test.join()
        assert await replica.count_room() > 0

        await replica.store([PartitionEntry(0, n, reading(n, key=None)) for n in range(count)])
        assert await replica.count_room() == 0
        await replica.check()


async def test_two_copies_of_a_cloudevent_without_a_key_take_effect_once(database: str) -> None:
    copy = reading(1, key=None, id="1", source="/meters")

    async with importing(database, {"*": store}) as test:
        replica = await test.join()
        await replica.store([PartitionEntry(0, offset, copy) for offset in range(6)])
        while await run_jobs(test.running.context):
            pass

        assert await test.effects() == [("", 1)]
        assert await test.running.rows("SELECT FROM dockyard.jobs") == []


async def test_odd_records_are_handled_or_become_dead_letters(database: str) -> None:
    invalid = [
        *(
            KafkaRecord(None, value, {})
            for value in (None, b"", b"\xff\xfe", b"[]", b"[" * 100_000, b" " * 2**21)
        ),
        KafkaRecord(
            b"\0",
            rb'{"number": 1, "note": "\u0000"}',
            {"ce_id": b"\0\xff", "traceparent": b"\0" * 9999},
        ),
        *(
            KafkaRecord(None, value, STRUCTURED)
            for value in (b"{}", b'{"id": "\xff"}', b'{"data": ' + b"[" * 100_000)
        ),
    ]
    keys = [None, b"\xff", "é".encode() * 9999]
    async with importing(database, {"*": store}) as test:
        replica = await test.join()
        for offset, record in enumerate([*invalid, *(reading(1, key) for key in keys)]):
            await test.feed(replica, offset, record)
        await run_jobs(test.running.context)
        dead_letters = await test.dead_letters()
        assert len(dead_letters) == len(invalid)
        assert "offset 0" in dead_letters[0]["error"] and "tombstone" in dead_letters[0]["error"]
        assert [key[:4] if len(key) < 64 else "digest" for key, _ in await test.effects()] == [
            "",
            r"\xff",
            "digest",
        ]


async def test_the_dead_letter_of_a_schema_registry_record_says_why(database: str) -> None:
    async with importing(database, {"*": store}) as test:
        replica = await test.join()
        await test.feed(replica, 0, KafkaRecord(None, b'\0\0\0\0\x07{"number": 1}', {}))
        await run_jobs(test.running.context)

        (dead_letter,) = await test.dead_letters()
        assert "Schema Registry" in dead_letter["error"]


@pytest.mark.parametrize(
    "fault", ["raises", pytest.param("hangs", marks=pytest.mark.real_timeouts)]
)
async def test_a_dead_letter_holds_back_only_its_key_until_it_is_retried(
    database: str, fault: str
) -> None:
    async def handle(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        await store(tx, message)
        if fault == "hangs":
            await asyncio.Event().wait()
        raise KeyError

    async with importing(database, {"*": store}) as test:
        test.handlers["fails"] = ImportHandler(
            handle, codec_for(Reading), False, 0.1 if fault == "hangs" else 60
        )
        replica = await test.join()
        for offset, record in enumerate([reading(0, type="fails"), reading(1), reading(2, b"b")]):
            await test.feed(replica, offset, record)
        await run_jobs(test.running.context)
        assert await test.effects() == [("b", 2)]
        (dead_letter,) = await test.dead_letters()
        await test.act("retry", dead_letter)
        test.handlers["fails"] = test.handlers["*"]
        while await run_jobs(test.running.context):
            pass
        assert await test.effects() == [("b", 2), ("a", 0), ("a", 1)]


async def test_the_first_failure_of_a_record_is_logged_in_its_span(
    database: str, spans: InMemorySpanExporter
) -> None:
    async def handle(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        raise KeyError("no such sensor")

    log = io.StringIO()
    handler = create_json_handler("test", log)
    logger = logging.getLogger("dockyard.jobs")

    async with importing(database, {"*": handle}) as test:
        replica = await test.join()
        logger.addHandler(handler)
        try:
            await test.feed(replica, 0, reading(0))
        finally:
            logger.removeHandler(handler)

    (span,) = spans.get_finished_spans()
    line = json.loads(log.getvalue().splitlines()[0])
    assert line["span_id"] == f"{span.context.span_id:016x}"
    assert "no such sensor" in line["exception"]


async def test_a_lost_database_connection_makes_no_dead_letter(database: str) -> None:
    outages = iter(range(3))

    async def handle(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        await store(tx, message)
        if next(outages, None) is not None:
            await tx.session.execute(text("SELECT pg_terminate_backend(pg_backend_pid())"))

    async with importing(database, {"*": handle}) as test:
        replica = await test.join()
        await test.feed(replica, 0, reading(0))
        while await run_jobs(test.running.context):
            pass
        assert await test.effects() == [("a", 0)]


async def test_a_commit_in_doubt_does_not_queue_the_record_again(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    commit = Connection.commit

    async def lose_response(connection: Connection) -> None:
        monkeypatch.setattr(Connection, "commit", commit)
        await commit(connection)
        raise InDoubtError("the connection was lost")

    async with importing(database, {"*": store}) as test:
        replica = await test.join()
        monkeypatch.setattr(Connection, "commit", lose_response)
        for error_type in (InDoubtError, AlreadyConsumedError):
            with pytest.raises(error_type):
                await test.feed(replica, 0, reading(0))

        await run_jobs(test.running.context)
        assert await test.effects() == [("a", 0)]
        assert await test.running.rows("SELECT FROM dockyard.jobs") == []


async def test_a_handler_starts_a_saga_and_cannot_use_its_transaction_later(database: str) -> None:
    service: Service[Any] = Service("relay")
    service.publishes(READINGS)
    saga = Saga("bill", input=Reading)
    transactions, saga_ids = [], []

    @saga.local(compensate=False)
    async def bill(tx: Transaction, run: SagaRun[Reading]) -> None:
        await store(tx, KafkaMessage(run.input, "billed", "", ""))

    sagas = service.coordinator(saga)

    async def handle(tx: Transaction, message: KafkaMessage[Reading]) -> None:
        transactions.append(tx)
        saga_ids.append(tx.new_id("bill"))
        sagas.start(tx, saga, saga_ids[-1], message.value)

    async with importing(database, {"*": handle}, service) as test:
        await test.feed(await test.join(), 0, reading(7))
        await until(test.effects)
        assert (await sagas.wait(saga_ids[-1], WAIT_TIMEOUT_SECONDS)).state == "completed"
        assert await test.effects() == [("billed", 7)]
        with pytest.raises(RuntimeError, match="this transaction has ended"):
            transactions[0].publish(READINGS, Reading(8))


async def test_cloudevents_reach_the_handler_of_their_type_once(database: str) -> None:
    envelope = {
        "id": "1",
        "source": "/meters",
        "type": "read",
        "traceparent": None,
        "data": {"number": 1},
    }
    records = [
        reading(1, id="1", source="/meters", type="read"),
        KafkaRecord(b"a", json.dumps({"specversion": "1.0", **envelope}).encode(), STRUCTURED),
        reading(2, id="2", source="/meters", type="installed"),
        # A producer's mistake, which must not lose the event.
        reading(3, id="1", source="/meters", type="read"),
        reading(4),
    ]
    async with importing(database, {"read": store}) as test:
        replica = await test.join()
        for offset, record in enumerate(records):
            await test.feed(replica, offset, record)
        assert await test.effects() == [("a", 1), ("a", 3)]
        assert await test.running.rows("SELECT (attributes->'number')::int FROM dockyard.jobs") == [
            (5,)
        ]


async def test_an_import_pauses_for_a_recreated_topic_and_for_too_many_failures(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(importer, "MAX_FAILED_MESSAGES", 2)
    async with importing(database, {"*": store}) as test:
        await test.feed(await test.join(), 5, reading(0))
        await test.join("second")
        replica = await test.join("second")
        with pytest.raises(UnavailableError, match="paused"):
            await replica.check()
        (dead_letter,) = await test.dead_letters()
        await test.act("skip", dead_letter, evidence="nothing was unread")
        assert await replica.load_offsets([0]) == {0: 0}
        for offset in range(2):
            await replica.check()
            await test.feed(replica, offset, KafkaRecord(None, None, {}))
        with pytest.raises(UnavailableError, match="paused"):
            await replica.check()


async def test_an_erasure_reaches_a_failed_message(database: str) -> None:
    async def fail(tx: Transaction, message: KafkaMessage[Moved]) -> None:
        raise KeyError(message.value.street)

    service = Service("relay")
    KafkaBridge(service, SETTINGS).subscribe("moves", Moved)(fail)
    with pytest.raises(StartupError, match="could not erase it"):
        service.registry.check_personal_data()
    service.erasure()
    async with run_service(service, database) as running:
        test = Import(running, {"*": ImportHandler(fail, codec_for(Moved), False, 60)})
        record = KafkaRecord(b"ada", b'{"street": "Quay"}', {"ce_type": b"moved"})
        await test.feed(await test.join(topic="moves"), 0, record)
        await Eraser(
            running.context, service.registry.list_stored_types(), None
        )._erase_unfinished_work("ada")
        assert await running.rows("SELECT data, error FROM dockyard.jobs") == [
            (b'{"street":null}', "personal data was erased")
        ]


async def test_events_that_are_left_out_do_not_hide_an_outage(
    database: str, clean_redis: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(client.PRODUCER_CONFIG, "delivery.timeout.ms", 10)
    monkeypatch.setattr(queue, "RECOVERY_SECONDS", 0)
    monkeypatch.setitem(retry_rule.UNCOUNTED_SECONDS, retry_rule.FailureCause.PARTIAL_OUTAGE, 0)
    service: Service[Any] = Service("relay")
    service.publishes(READINGS)
    KafkaBridge(service, SETTINGS).export(
        READINGS, Reading, to="odd", convert=lambda event: event if event.number % 2 else None
    )
    redis: dict[str, Any] = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
    async with run_service(service, database, background_tasks=True, **redis) as running:
        async with service.transaction() as tx:
            for number in range(2):
                tx.publish(READINGS, Reading(number), key="a")
        await until(lambda: running.rows("SELECT FROM dockyard.jobs WHERE error <> ''"))
        assert await running.rows("SELECT failures FROM dockyard.jobs") == [(0,)]


async def test_exports_have_a_queue_each_and_share_one_producer(database: str) -> None:
    service: Service[Any] = Service("relay")
    other = Topic("other", events=[Reading], publishers=["relay"], subscribers=["relay"])
    kafka = KafkaBridge(service, SETTINGS)
    for topic, to in [(READINGS, "all"), (other, "all"), (READINGS, "All"), (READINGS, "x" * 249)]:
        kafka.export(topic, Reading, to=to)
    assert len(service.registry.messaging.external) == 4
    async with run_service(service, database) as running:
        # Each producer occupies one of the few threads that the application also needs, for example to resolve names.
        assert [
            getattr(task, "__qualname__", "") for task in running.context.lifecycle.tasks
        ].count("KafkaWriter.run") == 1


def test_personal_data_cannot_be_exported() -> None:
    def keep(event: Moved) -> Moved | None:
        return event

    topic = Topic("moves", events=[Moved], publishers=["relay"], subscribers=["relay"])
    for convert in (None, keep):
        with pytest.raises(TypeError, match="no erasure can remove from Kafka"):
            KafkaBridge(Service("relay")).export(topic, Moved, to="moves", convert=convert)


def test_ambiguous_handlers_are_refused() -> None:
    kafka = KafkaBridge(Service("relay"))
    kafka.subscribe("readings", Reading)(store)
    with pytest.raises(ValueError, match="`event_type` of its own"):
        kafka.subscribe("readings", Reading)(store)
    with pytest.raises(ValueError, match="the same `skip_existing`"):
        kafka.subscribe("readings", Reading, event_type="read", skip_existing=True)(store)


def test_a_password_is_never_sent_in_plain_text() -> None:
    with pytest.raises(ValidationError, match="PLAIN without TLS"):
        KafkaSettings(
            servers="kafka",
            namespace="test",
            tls=False,
            sasl_mechanism="PLAIN",
            username="a",
            password="b",
        )


async def test_a_bad_certificate_or_a_missing_extra_stops_the_startup(
    database: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    service = Service("relay")
    KafkaBridge(service, SETTINGS.model_copy(update={"ca_certificate": "ca.pem"}))
    with pytest.raises(StartupError, match=r"ssl\.ca\.pem"):
        async with run_service(service, database):
            pass
    monkeypatch.setitem(sys.modules, "confluent_kafka", None)
    with pytest.raises(StartupError, match=r"dockyard\[kafka\]"):
        async with run_service(service, database):
            pass
