"""Checks of the Kafka bridge on a real broker. aiokafka and the CloudEvents SDK are the independent clients.

The stage `kafka` of `make check-all` runs them.
"""

import asyncio
import json
import os
import shutil
import signal
import subprocess
import sys
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Any

import pytest
import trustme
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic, RecordsToDelete
from aiokafka.partitioner import DefaultPartitioner
from cloudevents.core.bindings import kafka as binding
from cloudevents.core.v1.event import CloudEvent
from fastapi import FastAPI
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from dockyard.kafka.settings import KafkaSettings
from dockyard.process import lag_registry
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.system import HOST
from tests.framework.kafka import write_bad_header
from tests.framework.kafka.broker import JARS, PASSWORD, USER, Broker
from tests.framework.kafka.relay import CREATE_EFFECTS, READINGS, Reading, create_relay
from tests.repository.architecture.source_files import ROOT
from tests.support.forked_service import ForkedService, is_ready
from tests.support.platform_client import STOCK, open_shop
from tests.support.platform_factory import PlatformFactory
from tests.support.previous_release import extract_release
from tests.support.running_service import RunningService, rows, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import ISSUER
from tests.support.waiting import eventually, until

PARTITIONS = 6
TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
TRACEPARENT = f"00-{TRACE_ID}-00f067aa0ba902b7-01".encode()
WAIT_SECONDS = 300.0

RelayFactory = Callable[..., AbstractAsyncContextManager[RunningService]]


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    if not (shutil.which("java") and (JARS / ".installed").exists()):
        pytest.skip(
            "Kafka is not installed: run `make install-kafka`, which needs Java 25 and Maven"
        )
    broker = Broker(tmp_path_factory.mktemp("kafka"))
    try:
        broker.start()
        yield broker
    finally:
        broker.kill()
        broker.ports.release()


@pytest.fixture
def run_relay(broker: Broker, database: str, clean_redis: str) -> RelayFactory:
    def run(
        prefix: str, *, skip_existing: bool = False, **settings: Any
    ) -> AbstractAsyncContextManager[RunningService]:
        settings = settings or {"servers": broker.address, "tls": False}
        kafka = KafkaSettings(namespace="test", **settings)
        service = create_relay(prefix, kafka, skip_existing=skip_existing)
        return run_service(
            service,
            database,
            background_tasks=True,
            redis_url=clean_redis,
            redis_namespace=NAMESPACE,
        )

    return run


@asynccontextmanager
async def administer(broker: Broker) -> AsyncIterator[AIOKafkaAdminClient]:
    admin = AIOKafkaAdminClient(bootstrap_servers=broker.address)
    try:
        await admin.start()
        yield admin
    finally:
        await admin.close()


async def create_topics(
    broker: Broker, *names: str, partitions: int = PARTITIONS, **config: str
) -> None:
    async with administer(broker) as admin:
        await admin.create_topics(
            [NewTopic(name, partitions, 1, topic_configs=config) for name in names]
        )


async def produce(
    broker: Broker, topic: str, numbers: Sequence[int], *, commit: bool = True, **options: Any
) -> None:
    """Write readings for 50 keys in a Kafka transaction, whose marker leaves a gap in the offsets."""
    async with AIOKafkaProducer(
        bootstrap_servers=broker.address, transactional_id=topic
    ) as producer:
        await producer.begin_transaction()
        for number in numbers:
            await producer.send(
                topic,
                json.dumps({"number": number}).encode(),
                f"key-{number % 50}".encode(),
                **options,
            )
        await producer.flush()
        await (producer.commit_transaction() if commit else producer.abort_transaction())


async def consume(broker: Broker, topic: str, count: int) -> list[Any]:
    """Return a topic's records, up to the one that completes `count` different events."""
    records, ids = [], set[bytes]()
    consumer = AIOKafkaConsumer(
        topic, bootstrap_servers=broker.address, auto_offset_reset="earliest"
    )
    async with asyncio.timeout(WAIT_SECONDS), consumer:
        while len(ids) < count:
            records.append(await consumer.getone())
            ids.add(dict(records[-1].headers)["ce_id"])
    return records


async def read_existing(broker: Broker, topic: str) -> list[Any]:
    async with AIOKafkaConsumer(
        topic, bootstrap_servers=broker.address, auto_offset_reset="earliest"
    ) as consumer:
        return [
            record
            for records in (await consumer.getmany(timeout_ms=1000)).values()
            for record in records
        ]


def parse(record: Any) -> Any:
    return binding.from_kafka_event(
        binding.KafkaMessage(dict(record.headers), record.key, record.value)
    )


async def wait_for_effects(database: str, count: int) -> list[int]:
    async def has_arrived() -> bool:
        return await rows(database, "SELECT count(*) >= $1 FROM effects", count) == [(True,)]

    await until(has_arrived, WAIT_SECONDS, 0.05)
    return [
        number for (number,) in await rows(database, "SELECT number FROM effects ORDER BY number")
    ]


async def wait_for_dead_letter(relay: RunningService) -> dict[str, Any]:
    async def find() -> Any:
        return (
            await relay.admin_http.get("/v1/messages", params={"state": "dead-lettered"})
        ).json()["messages"]

    await until(find, WAIT_SECONDS, 0.1)
    (dead_letter,) = await find()
    return dict(dead_letter)


def create_replica(broker: Broker, database: str, redis_url: str, log: Path) -> ForkedService:
    environ = replica_environ(broker, database, redis_url)
    url = f"http://{HOST}:{environ['DOCKYARD_RELAY_HTTP_PORT']}"
    return ForkedService("tests.framework.kafka", environ, url, log)


def replica_environ(broker: Broker, database: str, redis_url: str) -> dict[str, str]:
    port, admin_port = (broker.ports.reserve_or_pick(0) for _ in range(2))
    settings: dict[str, Any] = {
        "database_url": database,
        "redis_url": redis_url,
        "redis_namespace": NAMESPACE,
    }
    settings |= {
        "http_port": port,
        "admin_http_port": admin_port,
        "auth_development_key": ISSUER.public_key,
    }
    environ = {f"DOCKYARD_RELAY_{name.upper()}": str(value) for name, value in settings.items()}
    return environ | kafka_environ(broker)


def kafka_environ(broker: Broker) -> dict[str, str]:
    return {
        "DOCKYARD_KAFKA_SERVERS": broker.address,
        "DOCKYARD_KAFKA_NAMESPACE": "test",
        "DOCKYARD_KAFKA_TLS": "false",
    }


async def test_every_message_crosses_the_bridge_through_kills_rebalances_and_a_restart(
    broker: Broker, database: str, clean_redis: str, tmp_path: Path
) -> None:
    async def interrupt(first: int) -> None:
        """Write the next thousand records and some aborted ones, and return when they are being imported."""
        await produce(broker, "crashes.in", range(-20, 0), commit=False)
        await produce(
            broker, "crashes.in", range(first, first + 1000), headers=[("traceparent", TRACEPARENT)]
        )
        await wait_for_effects(database, first + 100)

    def check_ready() -> None:
        assert is_ready(first.url) and is_ready(second.url)

    await create_topics(broker, "crashes.in", "crashes.out")
    first, second = (
        create_replica(broker, database, clean_redis, tmp_path / f"{name}.log") for name in "ab"
    )
    try:
        first.start()
        await interrupt(0)
        second.start()
        await interrupt(1000)
        first.kill()
        first.start()
        await interrupt(2000)
        # A frozen replica loses its partitions, and then wakes up with records that the other one has imported.
        second.signal(signal.SIGSTOP)
        await wait_for_effects(database, 3000)
        second.signal(signal.SIGCONT)
        await interrupt(3000)
        broker.kill()
        second.kill()
        second.start()
        # A single probe can time out on a busy machine.
        eventually(check_ready)
        broker.start()
        await interrupt(4000)
        first.kill()
        await wait_for_effects(database, 5000)
        records = await consume(broker, "crashes.out", 5000)
    finally:
        first.kill()
        second.kill()

    assert await wait_for_effects(database, 5000) == list(range(5000))
    for (numbers,) in await rows(
        database, "SELECT array_agg(number ORDER BY position) FROM effects GROUP BY key"
    ):
        assert numbers == sorted(numbers)
    assert await rows(database, "SELECT error FROM dockyard.jobs WHERE parked") == []
    check_exported(records, 5000, frozen_before=3000)


async def test_an_import_keeps_each_key_in_order_beside_a_replica_of_0_1_0(
    broker: Broker, database: str, clean_redis: str, tmp_path: Path
) -> None:
    async def write(first: int) -> None:
        """Write the next 500 records, and return when they are being imported."""
        await produce(broker, "rollout.in", range(first, first + 500))
        await wait_for_effects(database, first + 50)

    extract_release(tmp_path, "libs/dockyard")
    (tmp_path / "rollout.py").write_text(
        "import dockyard\n"
        "from tests.framework.kafka.relay import create_relay\n"
        "print(dockyard.__file__, flush=True)\n"
        "service = create_relay('rollout')\n"
    )

    def start(sources: Path) -> subprocess.Popen[bytes]:
        path = os.pathsep.join(map(str, (sources / "libs", tmp_path, ROOT)))
        environ = os.environ | replica_environ(broker, database, clean_redis) | {"PYTHONPATH": path}
        with (tmp_path / "replicas.log").open("ab") as log:
            command = [sys.executable, "-m", "dockyard", "rollout"]
            replica = subprocess.Popen(command, env=environ, stdout=log, stderr=log)

        stack.callback(replica.wait)
        stack.callback(replica.kill)
        eventually(partial(check_ready, environ["DOCKYARD_RELAY_HTTP_PORT"]))
        return replica

    def check_ready(port: str) -> None:
        assert is_ready(f"http://{HOST}:{port}"), (tmp_path / "replicas.log").read_text()

    await create_topics(broker, "rollout.in", "rollout.out")
    with ExitStack() as stack:
        old = start(tmp_path)
        await write(0)
        new = start(ROOT)
        await write(500)
        await write(1000)

        # The old replica must handle the records that the new one has queued, before later ones of their keys.
        new.kill()
        await write(1500)
        start(ROOT)
        await write(2000)
        old.kill()
        assert await wait_for_effects(database, 2500) == list(range(2500))

    log = (tmp_path / "replicas.log").read_text()
    assert f"{tmp_path}/libs/dockyard/" in log and f"{ROOT}/libs/dockyard/" in log
    for (numbers,) in await rows(
        database, "SELECT array_agg(number ORDER BY position) FROM effects GROUP BY key"
    ):
        assert numbers == sorted(numbers)


def check_exported(records: Sequence[Any], count: int, frozen_before: int) -> None:
    exported, ids = defaultdict(list), defaultdict(set)
    for record in records:
        event = parse(record)
        exported[record.key].append(event.get_data()["number"])
        ids[event.get_data()["number"]].add(event.get_id())
        assert TRACE_ID in event.get_extension("traceparent")
    assert sorted(ids) == list(range(count)) and all(len(copies) == 1 for copies in ids.values())
    for numbers in exported.values():
        assert list(dict.fromkeys(numbers)) == sorted(set(numbers))
        # A copy follows its original directly, except for the one of each key that the frozen replica was sending.
        late = [
            number
            for number, newest in zip(numbers, accumulate(numbers, max), strict=True)
            if number < newest
        ]
        assert len(late) <= 1 and all(number < frozen_before for number in late), numbers


async def test_an_aborted_record_has_no_effect(
    broker: Broker, run_relay: RelayFactory, database: str
) -> None:
    await create_topics(broker, "aborted.in", "aborted.out", partitions=1)
    await produce(broker, "aborted.in", [0], commit=False)
    await produce(broker, "aborted.in", [1])
    async with run_relay("aborted"):
        assert await wait_for_effects(database, 1) == [1]


async def test_a_header_name_that_is_not_utf8_makes_a_dead_letter(
    broker: Broker, run_relay: RelayFactory, database: str
) -> None:
    await create_topics(broker, "header.in", "header.out", partitions=1)
    command = [sys.executable, "-m", write_bad_header.__name__, broker.address, "header.in"]
    await asyncio.to_thread(
        subprocess.run, command, env=os.environ | {"AIOKAFKA_NO_EXTENSIONS": "1"}, check=True
    )
    await produce(broker, "header.in", [1])
    async with run_relay("header") as relay:
        assert "not UTF-8" in (await wait_for_dead_letter(relay))["error"]
        assert await wait_for_effects(database, 1) == [1]


async def test_the_workers_of_an_embedded_service_share_the_bridge(
    broker: Broker, make_database: DatabaseFactory, clean_redis: str
) -> None:
    def run_worker() -> AbstractAsyncContextManager[None]:
        service = create_relay(
            "embedded",
            KafkaSettings(servers=broker.address, namespace="test", tls=False),
            embedded=True,
        )
        return service.lifespan(
            FastAPI(),
            migrate=True,
            database_url=url,
            redis_url=clean_redis,
            redis_namespace=NAMESPACE,
        )

    await rows(url := await make_database("application"), CREATE_EFFECTS)
    await create_topics(broker, "embedded.in", "embedded.out")
    async with run_worker(), run_worker():
        await produce(broker, "embedded.in", range(100), headers=[("traceparent", TRACEPARENT)])
        check_exported(await consume(broker, "embedded.out", 100), 100, frozen_before=0)
    assert await wait_for_effects(url, 100) == list(range(100))


async def test_keys_are_partitioned_as_in_the_java_client(
    broker: Broker, run_relay: RelayFactory
) -> None:
    await create_topics(broker, "keys.in", "keys.out")
    await produce(broker, "keys.in", range(50))
    async with run_relay("keys"):
        records = await consume(broker, "keys.out", 50)
    for record in records:
        # aiokafka has a port of Java's partitioner.
        assert record.partition == DefaultPartitioner()(record.key, list(range(PARTITIONS)), [])
    trace_ids = {dict(record.headers)["traceparent"].split(b"-")[1] for record in records}
    assert len(trace_ids) == 50, "each record that arrives without a trace begins its own"


async def test_cloudevents_cross_the_bridge_in_one_trace(
    broker: Broker, run_relay: RelayFactory, spans: InMemorySpanExporter
) -> None:
    await create_topics(broker, "events.in", "events.out", partitions=1)
    async with AIOKafkaProducer(bootstrap_servers=broker.address) as producer:
        for number, encode in enumerate([binding.to_binary_event, binding.to_structured_event]):
            attributes = {
                "id": str(number),
                "source": "/meters",
                "type": "read",
                "partitionkey": "é",
            }
            attributes |= {
                "traceparent": TRACEPARENT.decode(),
                "datacontenttype": "application/json",
            }
            message = encode(CloudEvent(attributes, {"number": number, "note": "ß"}))
            await producer.send(
                "events.in", message.value, "é".encode(), headers=list(message.headers.items())
            )
    async with run_relay("events"):
        records = await consume(broker, "events.out", 2)
    events = [parse(record) for record in records]
    assert [event.get_data() for event in events] == [
        {"number": 0, "note": "ß"},
        {"number": 1, "note": "ß"},
    ]
    assert {(event.get_type(), event.get_source(), event.get_subject()) for event in events} == {
        ("Reading", "/test/services/relay", "é")
    }
    by_id = {f"{span.context.span_id:016x}": span for span in spans.get_finished_spans()}
    for event in events:
        path, span_id = [], event.get_extension("traceparent").split("-")[2]
        while (span := by_id.get(span_id)) and span.parent:
            path.append(span.name)
            span_id = f"{span.parent.span_id:016x}"
        assert path == ["process Reading", "publish Reading", "process events.in"]
        assert span_id in TRACEPARENT.decode()


async def test_an_outage_is_lag_and_makes_no_dead_letter(
    broker: Broker, run_relay: RelayFactory
) -> None:
    components = {
        "queued events of external:readings:kafka.outage.out",
        "consumer relay-from-outage.in",
    }

    async def is_lagging() -> bool:
        return components <= lag_registry.stalled_components().keys()

    async def has_caught_up() -> bool:
        return components.isdisjoint(lag_registry.stalled_components())

    await create_topics(broker, "outage.in", "outage.out")
    async with run_relay("outage") as relay:
        await produce(broker, "outage.in", [0])
        await consume(broker, "outage.out", 1)
        broker.kill()
        try:
            async with relay.service.transaction() as tx:
                for number in range(1, 100):
                    tx.publish(READINGS, Reading(number), key="key-0")
            await until(is_lagging, WAIT_SECONDS, 0.1)
            assert (await relay.http.get("/readyz")).status_code == 200
            assert await relay.rows("SELECT max(failures), count(*) FROM dockyard.jobs") == [
                (0, 99)
            ]
            assert await relay.rows("SELECT count(*) FROM dockyard.outbox") == [(0,)]
        finally:
            broker.start()
        records = await consume(broker, "outage.out", 100)
        await until(has_caught_up, WAIT_SECONDS, 0.1)
    numbers = [parse(record).get_data()["number"] for record in records]
    assert numbers == sorted(numbers)


async def test_only_the_event_that_is_too_large_becomes_a_dead_letter(
    broker: Broker, run_relay: RelayFactory
) -> None:
    await create_topics(
        broker, "large.in", "large.out", partitions=1, **{"max.message.bytes": "50000"}
    )
    async with run_relay("large") as relay:
        async with relay.service.transaction() as tx:
            for number in range(20):
                tx.publish(
                    READINGS, Reading(number, "x" * 100_000 * (number == 7)), key=f"key-{number}"
                )
        await consume(broker, "large.out", 19)
        dead_letter = await wait_for_dead_letter(relay)
    assert dead_letter["subject"] == "key-7" and "too large" in dead_letter["error"]


async def test_existing_records_are_skipped_only_at_the_first_start(
    broker: Broker, run_relay: RelayFactory, database: str
) -> None:
    await create_topics(broker, "late.in", "late.out", partitions=1)
    await produce(broker, "late.in", [0])
    async with run_relay("late", skip_existing=True) as relay:
        await until(partial(relay.rows, "SELECT FROM dockyard.inbox WHERE stream LIKE 'kafka/%'"))
    await produce(broker, "late.in", [1])
    async with run_relay("late", skip_existing=True):
        await wait_for_effects(database, 1)
        async with administer(broker) as admin:
            await admin.create_partitions({"late.in": NewPartitions(2)})
        await produce(broker, "late.in", [2], partition=1)
        assert await wait_for_effects(database, 2) == [1, 2]


async def test_records_that_kafka_has_deleted_are_reported(
    broker: Broker, run_relay: RelayFactory, database: str
) -> None:
    await create_topics(broker, "deleted.in", "deleted.out", partitions=1)
    await produce(broker, "deleted.in", [0])
    async with run_relay("deleted") as relay:
        # The offset passes the transaction's marker. Otherwise its deletion would look like a loss.
        await until(
            partial(
                relay.rows, "SELECT FROM dockyard.inbox WHERE stream LIKE 'kafka/%' AND number = 2"
            )
        )
    await produce(broker, "deleted.in", [1, 2, 3])
    async with administer(broker) as admin:
        await admin.delete_records({TopicPartition("deleted.in", 0): RecordsToDelete(4)})
    async with run_relay("deleted") as relay:
        assert await wait_for_effects(database, 2) == [0, 3]
        assert "was at offset 2, and continues at 4" in (await wait_for_dead_letter(relay))["error"]


async def test_a_recreated_topic_waits_for_an_operator(
    broker: Broker, run_relay: RelayFactory, database: str
) -> None:
    await create_topics(broker, "again.in", "again.out", partitions=1)
    await produce(broker, "again.in", [0])
    async with run_relay("again") as relay:
        await wait_for_effects(database, 1)
        async with administer(broker) as admin:
            await admin.delete_topics(["again.in"])
        await create_topics(broker, "again.in", partitions=1)
        # The old offset is valid in the new topic too.
        await produce(broker, "again.in", range(1, 10))
        dead_letter = await wait_for_dead_letter(relay)
        assert await wait_for_effects(database, 1) == [0]
        reasons = {"justification": "recreated", "evidence": "it had no unread records"}
        (
            await relay.admin_http.post(
                f"/v1/messages/{dead_letter['message_id']}/skip", json=reasons
            )
        ).raise_for_status()
        assert await wait_for_effects(database, 10) == list(range(10))


def secure_settings(broker: Broker, login: str) -> dict[str, Any]:
    settings = {"tls": True, "ca_certificate": broker.ca.cert_pem.bytes().decode()}
    if login != "certificate":
        servers = broker.addresses["SASL_SSL"]
        return settings | {
            "servers": servers,
            "sasl_mechanism": login,
            "username": USER,
            "password": PASSWORD,
        }
    client = broker.ca.issue_cert("bridge.example")
    certificate, key = (
        client.cert_chain_pems[0].bytes().decode(),
        client.private_key_pem.bytes().decode(),
    )
    return settings | {
        "servers": broker.addresses["SSL"],
        "client_certificate": certificate,
        "client_key": key,
    }


@pytest.mark.parametrize("login", ["certificate", "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"])
async def test_the_bridge_logs_in_over_tls(
    broker: Broker, run_relay: RelayFactory, login: str
) -> None:
    await create_topics(broker, f"{login}.in", f"{login}.out", partitions=1)
    await produce(broker, f"{login}.in", [0])
    async with run_relay(login, **secure_settings(broker, login)):
        await consume(broker, f"{login}.out", 1)


@pytest.mark.parametrize(
    ("mistake", "reason"),
    [
        ({"ca_certificate": trustme.CA().cert_pem.bytes().decode()}, "certificate verify failed"),
        ({"password": "another-password"}, "Authentication failed"),
    ],
    ids=["ca", "password"],
)
async def test_an_unknown_broker_or_a_wrong_password_is_logged(
    broker: Broker,
    run_relay: RelayFactory,
    mistake: dict[str, str],
    reason: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def is_logged() -> bool:
        return reason in caplog.text

    async with run_relay("refused", **secure_settings(broker, "SCRAM-SHA-512") | mistake):
        await until(is_logged)
    assert "password" not in caplog.text.replace("username or password", "")


def test_the_shop_imports_deliveries_and_exports_orders_without_personal_data(
    broker: Broker, start_platform: PlatformFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def deliver() -> None:
        async with AIOKafkaProducer(bootstrap_servers=broker.address) as producer:
            await producer.send("warehouse.deliveries", b'{"sku": "rope", "quantity": 12}')

    def check_stock_and_events() -> None:
        assert shop.get("inventory", "/v1/products/rope").json()["on_hand"] == STOCK + 12
        events = [
            parse(record).get_data() for record in asyncio.run(read_existing(broker, "shop.orders"))
        ]
        assert [event["status"] for event in events if event["order_id"] == order_id][:2] == [
            "placed",
            "confirmed",
        ]
        assert {name for event in events for name in event} == {"order_id", "status", "at"}

    asyncio.run(create_topics(broker, "shop.orders", "warehouse.deliveries", partitions=1))
    for name, value in kafka_environ(broker).items():
        monkeypatch.setenv(name, value)
    with start_platform(PlatformOptions(), spawn=True) as platform, open_shop(platform) as shop:
        order_id = shop.place(coordination="choreographed").headers["Location"].rpartition("/")[2]
        asyncio.run(deliver())
        eventually(check_stock_and_events)
