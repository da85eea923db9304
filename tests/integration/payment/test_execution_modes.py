"""Tests of the payment service under TCC, two-phase commit and choreography, against the provider simulator."""

import asyncio

import httpx
import pytest

from dockyard.choreography.event_mapping import EVENT_TYPE_PREFIX
from dockyard.errors import InvalidRequestError
from dockyard.grpc.client import call_unary
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.stream_partitioning import stream_for
from dockyard.v1 import participant_pb2
from payment.domain import derive_payment_id
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2
from shop.payment.v1 import payment_pb2
from tests.checkout_event_helpers import make_event, publish
from tests.conftest import DatabaseFactory
from tests.integration.participant.stub_coordinator import serve_coordinator
from tests.integration.payment.api_harness import PaymentApiClients, serve_payment
from tests.integration.payment.harness import MIGRATIONS
from tests.integration.payment.test_api import (
    CONFIRM,
    DO,
    UNDO,
    build_command,
    execute_batch,
    provider_net_amounts,
    retry_until_finished,
)
from tests.participant_commands import fetch_trail
from tests.redis_namespace import NAMESPACE
from tests.waiting import WAIT_TIMEOUT_SECONDS

IMMEDIATE, RESERVE, PREPARE = (
    participant_pb2.EXECUTION_MODE_UNSPECIFIED,
    participant_pb2.EXECUTION_MODE_RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE,
)
MODES = [IMMEDIATE, RESERVE, PREPARE]
T1_PAYMENT_ID = derive_payment_id("t1", "charge")


async def provider_statuses(psp: httpx.AsyncClient) -> list[str]:
    return [charge["status"] for charge in (await psp.get("/v1/charges")).json()["charges"]]


async def get_status(payment: PaymentApiClients, payment_id: str) -> str:
    return str((await payment.http.get(f"/v1/payments/{payment_id}")).json()["status"])


async def posting_memos(payment: PaymentApiClients) -> list[str]:
    postings = (await payment.http.get("/v1/accounts/ada/postings")).json()["postings"]
    return [posting["memo"] for posting in postings]


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
@pytest.mark.parametrize("card", ["tok_ok", "tok_slow", "tok_lost_response", "tok_flaky"])
async def test_do_authorises_and_confirm_captures(
    payment: PaymentApiClients, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType, card: str
) -> None:
    assert await retry_until_finished(payment, build_command("t1", DO, card, mode=mode)) == "charged"
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_statuses(psp)) == ("authorised", ["authorised"])
    assert await posting_memos(payment) == []
    for _ in range(2):
        assert await execute_batch(payment, build_command("t1", CONFIRM, mode=mode)) == ["captured"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_net_amounts(psp)) == ("charged", [4900])
    assert await posting_memos(payment) == ["charge"]


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
async def test_undo_voids_the_authorisation(
    payment: PaymentApiClients, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(payment, build_command("t1", DO, mode=mode))
    for _ in range(2):
        assert await execute_batch(payment, build_command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_statuses(psp)) == ("voided", ["voided"])
    assert await posting_memos(payment) == []
    account = (await payment.http.get("/v1/accounts/ada")).json()
    assert account["charged"]["minor_units"] == 0
    grpc_response = await call_unary(
        payment.stub.GetPayment, payment_pb2.GetPaymentRequest(payment_id=T1_PAYMENT_ID), WAIT_TIMEOUT_SECONDS
    )
    assert grpc_response.payment.status == payment_pb2.PAYMENT_STATUS_VOIDED


@pytest.mark.parametrize("mode", MODES)
async def test_early_undo_blocks_the_action_in_every_mode(
    payment: PaymentApiClients, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    assert await execute_batch(payment, build_command("t1", UNDO, mode=mode)) == ["refunded"]
    assert await execute_batch(payment, build_command("t1", DO, mode=mode)) == ["already-compensated"]
    assert await provider_statuses(psp) == []


@pytest.mark.parametrize("mode", MODES)
async def test_undo_without_a_mode_compensates_every_mode(
    payment: PaymentApiClients, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(payment, build_command("t1", DO, mode=mode))
    if mode != IMMEDIATE:
        await execute_batch(payment, build_command("t1", CONFIRM, mode=mode))
    assert await execute_batch(payment, build_command("t1", UNDO)) == ["refunded"]
    # An undo with the mode is a duplicate of the undo without it.
    assert await execute_batch(payment, build_command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_net_amounts(psp)) == ("refunded", [0])


async def test_slow_authorisation_voided_in_flight_stays_voided(
    short_timeout_payment: PaymentApiClients, psp: httpx.AsyncClient
) -> None:
    assert await execute_batch(short_timeout_payment, build_command("t1", card="tok_slow", mode=RESERVE)) == [
        "request-in-progress IN_DOUBT"
    ]
    assert await retry_until_finished(short_timeout_payment, build_command("t1", UNDO, mode=RESERVE)) == "refunded"
    assert (
        await retry_until_finished(short_timeout_payment, build_command("t1", card="tok_slow", mode=RESERVE))
        == "already-compensated"
    )
    assert (await get_status(short_timeout_payment, T1_PAYMENT_ID), await provider_statuses(psp)) == (
        "voided",
        ["voided"],
    )


async def test_batch_can_mix_execution_modes(payment: PaymentApiClients) -> None:
    results = await execute_batch(
        payment,
        build_command("t1", DO, mode=RESERVE),
        build_command("t2", DO),
        build_command("t3", DO, "tok_declined", mode=PREPARE),
        build_command("t4", CONFIRM, mode=RESERVE),
        build_command("t5", UNDO, mode=PREPARE),
        build_command("t6", DO, mode=RESERVE, step="tip"),
        build_command("ä", DO, mode=PREPARE),
    )
    assert results == [
        "charged",
        "charged",
        "card-declined",
        "hold-not-found",
        "refunded",
        "invalid-request",
        "invalid-request",
    ]


# Audit trail.


async def get_trail(payment: PaymentApiClients, transaction_id: str = "t1") -> tuple[list[str], list[tuple[str, bool]]]:
    """Return a transaction's audit trail, after checking that REST and gRPC agree.

    Returns:
        The event descriptions, and a (description, has ended) pair for each hold.
    """
    rest_body = (await payment.http.get(f"/v1/transactions/{transaction_id}/trail")).json()
    summary = (
        [event["description"] for event in rest_body["events"]],
        [(hold["description"], hold["until"] is not None) for hold in rest_body["holds"]],
    )
    grpc_trail = await fetch_trail(payment.channel, transaction_id)
    assert summary == (
        [event.description for event in grpc_trail.events],
        [(hold.description, hold.until_unix_ms > 0) for hold in grpc_trail.holds],
    )
    assert all(event.step == "charge" and event.at_unix_ms > 0 for event in grpc_trail.events)
    return summary


async def test_the_trail_of_a_charge(payment: PaymentApiClients) -> None:
    assert await get_trail(payment) == ([], [])
    await execute_batch(payment, build_command("t1"))
    assert await get_trail(payment) == (["card charged"], [])
    await execute_batch(payment, build_command("t1", UNDO))
    assert await get_trail(payment) == (["card charged", "charge refunded"], [])


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
async def test_the_trail_of_an_authorisation(
    payment: PaymentApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(payment, build_command("t1", DO, mode=mode), build_command("t2", DO, mode=mode))
    assert await get_trail(payment) == (["card authorised"], [("funds held on the card", False)])
    await execute_batch(payment, build_command("t1", CONFIRM, mode=mode), build_command("t2", UNDO, mode=mode))
    assert await get_trail(payment) == (["card authorised", "charge captured"], [("funds held on the card", True)])
    assert await get_trail(payment, "t2") == (
        ["card authorised", "authorisation voided"],
        [("funds held on the card", True)],
    )


async def test_the_trail_of_a_rejection(payment: PaymentApiClients) -> None:
    await execute_batch(payment, build_command("t1", DO, "tok_declined", mode=RESERVE))
    assert await get_trail(payment) == (["request rejected: card-declined"], [])


async def get_active_effects(payment: PaymentApiClients, transaction_id: str = "t1") -> list[tuple[str, bool]]:
    """Return (description, is final) for each of a transaction's card charges or authorisations not yet undone.

    Also assert that the REST and gRPC audit trails agree.
    """
    rest_body = (await payment.http.get(f"/v1/transactions/{transaction_id}/trail")).json()["active_effects"]
    grpc_trail = await fetch_trail(payment.channel, transaction_id)
    assert [(item["description"], item["step"], item["final"]) for item in rest_body] == [
        (item.description, item.step, item.final) for item in grpc_trail.active_effects
    ]
    return [(item.description, item.final) for item in grpc_trail.active_effects]


async def test_compensated_effect_is_no_longer_active(payment: PaymentApiClients) -> None:
    await execute_batch(
        payment, build_command("t1"), build_command("t2", DO, mode=RESERVE), build_command("t3", DO, "tok_declined")
    )
    assert [await get_active_effects(payment, item) for item in ("t1", "t2", "t3")] == [
        [("card charged", True)],
        [("card authorised", False)],
        [],
    ]
    await execute_batch(payment, build_command("t1", UNDO), build_command("t2", CONFIRM, mode=RESERVE))
    assert await get_active_effects(payment, "t1") == []
    assert await get_active_effects(payment, "t2") == [("card authorised", True)]


async def test_trail_requires_a_valid_transaction_id(payment: PaymentApiClients) -> None:
    assert (await payment.http.get("/v1/transactions/a%00b/trail")).status_code in {400, 422}
    for invalid_id in ("", "a\0b"):
        with pytest.raises(InvalidRequestError):
            await fetch_trail(payment.channel, invalid_id)


# Resolution of expired holds.


async def test_expired_holds_are_resolved_through_the_coordinator(
    make_database: DatabaseFactory, psp: httpx.AsyncClient
) -> None:
    async with serve_coordinator() as address:
        service = serve_payment(
            await make_database("payment", MIGRATIONS),
            str(psp.base_url),
            peers={"order": address},
            prepared_tx_resolve_after_seconds=0.0,
            hold_resolve_interval_seconds=0.01,
        )
        async with service as payment:
            names = ["yes-held", "no-held", "yes-prepared", "no-prepared"]
            for name in names:
                mode = RESERVE if name.endswith("held") else PREPARE
                assert await execute_batch(payment, build_command(name, DO, mode=mode, hold_timeout_ms=1)) in (
                    ["charged"],
                    ["already-compensated"],
                )
            expected = ["charged", "voided", "charged", "voided"]
            async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
                while [await get_status(payment, derive_payment_id(name, "charge")) for name in names] != expected:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)  # poll: a background task of the service resolves the holds
            assert await execute_batch(
                payment,
                build_command("yes-held", CONFIRM, mode=RESERVE),
                build_command("no-prepared", UNDO, mode=PREPARE),
            ) == ["captured", "refunded"]
            assert sorted(await provider_statuses(psp)) == ["captured", "captured", "voided", "voided"]


# Choreography over the broker.


async def test_a_checkout_is_charged_and_refunded_over_the_broker(
    make_database: DatabaseFactory, psp: httpx.AsyncClient, clean_redis: str
) -> None:
    total = kernel_pb2.Money(minor_units=4900, currency="EUR")
    checkout = events_pb2.Checkout(order_id="o1", customer_id="ada", total=total, card="tok_lost_response")
    database = await make_database("payment", MIGRATIONS)
    broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
    settings = {"redis_url": clean_redis, "redis_namespace": NAMESPACE, "recovery_min_age_seconds": 3600.0}
    async with serve_payment(database, str(psp.base_url), **settings) as payment:
        await publish(clean_redis, make_event(events_pb2.StockDeducted(checkout=checkout)))
        assert await wait_for_event_types(broker, 1) == ["PaymentCharged"]
        assert (await get_status(payment, derive_payment_id("o1", "charge")), await provider_net_amounts(psp)) == (
            "charged",
            [4900],
        )
        await publish(
            clean_redis, make_event(events_pb2.ShipmentRejected(order_id="o1", code="no-capacity", message="full"))
        )
        assert await wait_for_event_types(broker, 2) == ["PaymentCharged", "PaymentRefunded"]
        assert await provider_net_amounts(psp) == [0]
    await broker.close()


async def wait_for_event_types(broker: RedisStreamsBroker, count: int) -> list[str]:
    """Wait until the payment service has published `count` events for order o1, and return their types."""
    stream = stream_for("checkouts", "payment", "o1")
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        while True:
            deliveries = await broker.read({stream: 0}, count, 1)
            if len(deliveries) >= count:
                return [item.type.removeprefix(EVENT_TYPE_PREFIX) for item in deliveries]
