"""Tests of an order's timeline, its history merged from all services, over REST and gRPC in every checkout mode.

The service's background tasks do not run here. The tests write the rows that a coordinator or consumer would write.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import asyncpg
import grpc
import httpx
import pytest
import pytest_asyncio

import order
from dockyard.db.database import Database
from dockyard.grpc.client import create_channel
from dockyard.participant.servicer import PARTICIPANT_SERVICE
from dockyard.runtime.clock import IdGenerator, SystemClock
from dockyard.saga.log import LogAppendRequest, LogRecord
from dockyard.saga.log_entries import (
    AnyLogEntry,
    FaultKind,
    Parked,
    PivotDecided,
    StepDone,
    StepFailed,
    StepRejected,
    UndoDecided,
)
from dockyard.saga.postgres_log import PostgresSagaLog
from dockyard.v1 import participant_pb2, participant_pb2_grpc
from order.adapters.choreography_repository import PostgresChoreographyRepository
from order.config import OrderSettings
from order.domain import CHOREOGRAPHED, COORDINATIONS, NAIVE, ORCHESTRATED, TCC, TWO_PHASE
from order.main import build
from order.ports import ConsumedCheckoutEvent
from order.saga import INPUT_TYPES
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.card_encryption_keys import PUBLIC_KEY
from tests.conftest import DatabaseFactory
from tests.integration.edge.servers import closed_port, serve_grpc, serve_http

MIGRATIONS = Path(order.__path__[0]) / "migrations"
ADDRESS = {"name": "Ada", "street": "Quay 1", "city": "Hamburg", "postcode": "20457", "zone": "DE"}
# Earlier than every other event in these tests.
HELD_MS = 1_700_000_000_000
HELD_AT = datetime.fromtimestamp(HELD_MS / 1000, UTC)


class StubInventoryServicer(participant_pb2_grpc.ParticipantServiceServicer):
    """Inventory stub whose audit trail reports a stock hold that was released after 250 ms."""

    async def GetTrail(
        self, request: participant_pb2.GetTrailRequest, context: Any
    ) -> participant_pb2.GetTrailResponse:
        event = participant_pb2.TrailEvent(
            at_unix_ms=HELD_MS, description="stock held", step="deduct-stock", detail=request.transaction_id
        )
        hold = participant_pb2.HoldInterval(
            description="stock held", since_unix_ms=HELD_MS, until_unix_ms=HELD_MS + 250
        )
        return participant_pb2.GetTrailResponse(trail=participant_pb2.Trail(events=[event], holds=[hold]))


class StubPaymentServicer(participant_pb2_grpc.ParticipantServiceServicer):
    """Payment stub whose audit trail reports an open card authorisation. Calls block while `gate` is cleared."""

    def __init__(self) -> None:
        self.gate = asyncio.Event()
        self.gate.set()
        self.is_purged = False

    async def GetTrail(
        self, request: participant_pb2.GetTrailRequest, context: Any
    ) -> participant_pb2.GetTrailResponse:
        await self.gate.wait()
        if self.is_purged:
            return participant_pb2.GetTrailResponse(trail=participant_pb2.Trail(purged=True))
        hold = participant_pb2.HoldInterval(description="funds held on the card", since_unix_ms=HELD_MS + 1)
        return participant_pb2.GetTrailResponse(trail=participant_pb2.Trail(holds=[hold]))


@dataclass(frozen=True, slots=True)
class TimelineHarness:
    """Test harness for order timelines: the order service with stub inventory and payment, and no shipping."""

    url: str
    database: Database
    http: httpx.AsyncClient
    # Quoted because this class exists only in the type stubs.
    stub: "order_pb2_grpc.OrderServiceAsyncStub"
    payment: StubPaymentServicer

    async def place(self, coordination: str) -> str:
        body = {
            "customer_id": "ada",
            "lines": [{"sku": "lamp", "quantity": 2}],
            "card_token": "tok_ok",
            "ship_to": ADDRESS,
            "coordination": coordination,
        }
        key = IdGenerator(SystemClock()).new("key")
        response = await self.http.post("/v1/orders", json=body, headers={"Idempotency-Key": key})
        assert response.status_code == 202, response.text
        return str(response.json()["order_id"])

    async def timeline(self, order_id: str) -> dict[str, Any]:
        response = await self.http.get(f"/v1/orders/{order_id}/timeline")
        assert response.status_code == 200, response.text
        return dict(response.json())

    async def append_saga_log(self, order_id: str, *entries: AnyLogEntry) -> datetime:
        """Append entries to the order's saga log and return the timestamp of the last one."""
        log = PostgresSagaLog(self.database, INPUT_TYPES)
        existing = (await log.load([order_id]))[order_id].records
        at = SystemClock().now()
        first_seq = len(existing) + 1
        records = [
            LogRecord(seq, at + timedelta(milliseconds=seq), entry) for seq, entry in enumerate(entries, first_seq)
        ]
        assert not await log.write([LogAppendRequest(order_id, records)])
        return records[-1].at

    async def record_choreography_events(self, order_id: str, *events: str) -> None:
        """Record events in an order's choreography log. "Parked" parks the checkout for an operator instead."""
        for event in events:
            async with self.database.transaction() as connection:
                repository = PostgresChoreographyRepository(connection, 30.0)
                if event == "Parked":
                    await repository.park([(order_id, "timed out")])
                else:
                    await repository.record_events([ConsumedCheckoutEvent(order_id, event, "some detail")])

    async def rows(self, query: str, *values: Any) -> list[asyncpg.Record]:
        connection = await asyncpg.connect(self.url)
        try:
            return list(await connection.fetch(query, *values))
        finally:
            await connection.close()


@pytest_asyncio.fixture
async def harness(make_database: DatabaseFactory) -> AsyncIterator[TimelineHarness]:
    url = await make_database("timeline", MIGRATIONS)
    payment = StubPaymentServicer()  # type: ignore[abstract]  # GetTrail is enough here
    async with _serve_participants(payment) as addresses, AsyncExitStack() as stack:
        settings = OrderSettings(
            database_url=url,
            http_port=1,
            admin_http_port=1,
            allow_naive=True,
            audit_trail_timeout_seconds=3,
            card_public_key=PUBLIC_KEY,
            **addresses,
        )
        components = await stack.enter_async_context(build(settings))
        assert components.grpc is not None
        server, _ = components.grpc
        port = server.add_insecure_port("127.0.0.1:0")
        await server.start()
        database = Database.open(url, 2, "test")
        async with serve_http(components.app) as client, create_channel(f"127.0.0.1:{port}") as grpc_channel:
            instance = TimelineHarness(url, database, client, order_pb2_grpc.OrderServiceStub(grpc_channel), payment)
            await instance.rows("INSERT INTO catalogue VALUES ('lamp', 'Lamp', 4900, 'EUR', 1)")
            yield instance
        payment.gate.set()
        await server.stop(0)
        await database.close()
        for drain in components.drain:
            await drain()


@asynccontextmanager
async def _serve_participants(payment: StubPaymentServicer) -> AsyncIterator[dict[str, Any]]:
    inventory = StubInventoryServicer()  # type: ignore[abstract]  # GetTrail is enough here

    def add_inventory(server: grpc.aio.Server) -> None:
        participant_pb2_grpc.add_ParticipantServiceServicer_to_server(inventory, server)

    def add_payment(server: grpc.aio.Server) -> None:
        participant_pb2_grpc.add_ParticipantServiceServicer_to_server(payment, server)

    async with (
        serve_grpc(PARTICIPANT_SERVICE, add_inventory) as (inventory_address, _),
        serve_grpc(PARTICIPANT_SERVICE, add_payment) as (payment_address, _),
    ):
        with closed_port() as port:
            yield {
                "inventory": inventory_address,
                "payment": payment_address,
                "shipping": f"127.0.0.1:{port}",
            }


def parse_time(text: str) -> datetime:
    return datetime.fromisoformat(text)


@pytest.mark.parametrize("coordination", COORDINATIONS)
async def test_timeline_has_participant_events_and_holds_in_every_mode(
    harness: TimelineHarness, coordination: str
) -> None:
    order_id = await harness.place(coordination)
    timeline = await harness.timeline(order_id)
    assert (timeline["order_id"], timeline["coordination"]) == (order_id, coordination)
    first_entry, placed, *_, last = timeline["entries"]
    assert (first_entry["service"], first_entry["description"], first_entry["kind"], first_entry["detail"]) == (
        "inventory", "stock held", "effect", order_id,
    )  # fmt: skip
    assert (placed["service"], placed["description"], placed["kind"]) == ("order", "OrderPlaced", "event")
    assert (last["service"], last["description"], last["kind"]) == ("shipping", "unavailable", "unavailable")
    stock, money = timeline["holds"]
    assert (stock["service"], parse_time(stock["since"])) == ("inventory", HELD_AT)
    assert parse_time(stock["until"]) - parse_time(stock["since"]) == timedelta(milliseconds=250)
    assert (money["service"], money["description"], money["until"]) == ("payment", "funds held on the card", None)


@pytest.mark.parametrize(
    ("coordination", "entries", "state", "waits_for"),
    [
        (
            ORCHESTRATED,
            (StepDone("place-order"), StepFailed("deduct-stock", 1, FaultKind.UNAVAILABLE, "down")),
            "running",
            "deduct-stock (attempt 2)",
        ),
        (
            TCC,
            (StepDone("place-order"), StepDone("hold-payment"), StepDone("hold-shipment")),
            "running",
            "hold-stock (attempt 1)",
        ),
        (
            TWO_PHASE,
            (
                StepDone("place-order"),
                StepDone("prepare-stock"),
                StepRejected("prepare-payment", "card-declined", "no"),
                UndoDecided("prepare-payment", "card-declined", "no"),
            ),
            "compensating",
            "the compensation of prepare-stock (attempt 1)",
        ),
        (
            TCC,
            (
                *(StepDone(name) for name in ("place-order", "hold-stock", "hold-payment", "hold-shipment")),
                PivotDecided("decide-confirm"),
                StepDone("decide-confirm"),
                Parked("step confirm-stock failed 60 times"),
            ),
            "parked",
            "an operator: step confirm-stock failed 60 times",
        ),
    ],
)
async def test_unfinished_coordinated_order_reports_its_blocker(
    harness: TimelineHarness, coordination: str, entries: tuple[AnyLogEntry, ...], state: str, waits_for: str
) -> None:
    order_id = await harness.place(coordination)
    since = await harness.append_saga_log(order_id, *entries)
    timeline = await harness.timeline(order_id)
    assert (timeline["state"], timeline["waits_for"]) == (state, waits_for)
    assert parse_time(timeline["waits_since"]) == since
    assert [
        item["attempt"] for item in timeline["entries"] if item["description"] == "deduct-stock failed: unavailable"
    ] == ([1] if coordination == ORCHESTRATED else [])


@pytest.mark.parametrize(
    ("events", "state", "waits_for"),
    [
        ((), "running", "the first participant event"),
        (("StockDeducted",), "running", "the next event after StockDeducted"),
        (("StockDeducted", "PaymentRejected"), "compensating", "the next event after PaymentRejected"),
        (("StockDeducted", "Parked"), "parked", "an operator: timed out"),
    ],
)
async def test_unfinished_choreographed_order_reports_its_blocker(
    harness: TimelineHarness, events: tuple[str, ...], state: str, waits_for: str
) -> None:
    order_id = await harness.place(CHOREOGRAPHED)
    await harness.record_choreography_events(order_id, *events)
    timeline = await harness.timeline(order_id)
    assert (timeline["state"], timeline["waits_for"]) == (state, waits_for)
    ((last_progress_at,),) = await harness.rows(
        "SELECT last_progress_at FROM choreographies WHERE order_id = $1", order_id
    )
    assert parse_time(timeline["waits_since"]) == last_progress_at
    messages = [item["description"] for item in timeline["entries"] if item["kind"] == "message"]
    assert messages == [
        "published OrderPlaced", *("parked" if event == "Parked" else f"received {event}" for event in events)
    ]  # fmt: skip


async def test_cancelled_choreographed_order_waits_for_compensation(harness: TimelineHarness) -> None:
    order_id = await harness.place(CHOREOGRAPHED)
    response = await harness.http.post(f"/v1/orders/{order_id}/cancel", headers={"Idempotency-Key": "rain"})
    assert response.status_code == 202
    timeline = await harness.timeline(order_id)
    assert (timeline["state"], timeline["waits_for"]) == ("compensating", "the next event after CheckoutAborted")
    assert "published CheckoutAborted" in [item["description"] for item in timeline["entries"]]


async def test_unfinished_naive_order_is_blocked_since_its_last_activity(harness: TimelineHarness) -> None:
    timeline = await harness.timeline(await harness.place(NAIVE))
    assert (timeline["state"], timeline["waits_for"]) == ("running", "a participant's response")
    placed = next(item for item in timeline["entries"] if item["description"] == "OrderPlaced")
    assert timeline["waits_since"] == placed["at"]


@pytest.mark.parametrize("coordination", [ORCHESTRATED, CHOREOGRAPHED])
async def test_purged_history_appears_as_a_placeholder(harness: TimelineHarness, coordination: str) -> None:
    order_id = await harness.place(coordination)
    await harness.rows(
        "INSERT INTO events (stream_id, version, type, data, traceparent, recorded_at, stream_type)"
        " SELECT stream_id, 2, 'OrderConfirmed', jsonb_build_object('at', data->'at'), '', now(), 'Order'"
        "   FROM events WHERE stream_id = $1",
        order_id,
    )
    assert await purged_services(harness, order_id) == []
    harness.payment.is_purged = True
    await harness.rows("DELETE FROM sagas")
    await harness.rows("DELETE FROM choreographies")
    assert await purged_services(harness, order_id) == ["order", "payment"]
    assert (await harness.timeline(order_id))["state"] == "completed"


async def purged_services(harness: TimelineHarness, order_id: str) -> list[str]:
    """Return the services whose history of the order is shown as purged in the timeline."""
    entries = (await harness.timeline(order_id))["entries"]
    return sorted(item["service"] for item in entries if item["kind"] == "purged")


async def test_slow_participant_times_out_and_is_marked_unavailable(harness: TimelineHarness) -> None:
    order_id = await harness.place(TCC)
    harness.payment.gate.clear()
    timeline = await harness.timeline(order_id)
    unavailable = {item["service"] for item in timeline["entries"] if item["kind"] == "unavailable"}
    assert unavailable == {"payment", "shipping"}
    assert [item["service"] for item in timeline["holds"]] == ["inventory"]


async def test_rest_and_grpc_return_the_same_timeline(harness: TimelineHarness) -> None:
    order_id = await harness.place(TCC)
    rest = await harness.timeline(order_id)
    response = await harness.stub.GetOrderTimeline(order_pb2.GetOrderTimelineRequest(order_id=order_id))
    assert (response.coordination, response.state, response.waits_for) == (TCC, rest["state"], rest["waits_for"])
    assert response.waits_since.ToDatetime(UTC) == parse_time(rest["waits_since"])
    assert response.trace_id == rest["trace_id"] and len(response.trace_id) == 32
    assert [(item.service, item.description, item.step, item.attempt, item.kind) for item in response.entries] == [
        (item["service"], item["description"], item["step"], item["attempt"], item["kind"]) for item in rest["entries"]
    ]
    assert [(item.service, item.description, item.HasField("until")) for item in response.holds] == [
        ("inventory", "stock held", True), ("payment", "funds held on the card", False),
    ]  # fmt: skip


async def test_timeline_of_an_unknown_order_is_not_found(harness: TimelineHarness) -> None:
    assert (await harness.http.get("/v1/orders/ord_none/timeline")).status_code == 404
    with pytest.raises(grpc.aio.AioRpcError) as raised:
        await harness.stub.GetOrderTimeline(order_pb2.GetOrderTimelineRequest(order_id="ord_none"))
    assert raised.value.code() is grpc.StatusCode.NOT_FOUND
