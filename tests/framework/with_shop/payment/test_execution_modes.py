"""Tests of the payment service under TCC and two-phase commit, against the provider simulator."""

from itertools import product

import httpx
import pytest

from dockyard.grpc.client import call_unary
from dockyard.v1 import participant_pb2
from payment.domain import derive_payment_id
from payment.service import MIGRATIONS
from shop.actions import CHARGE
from shop.kernel.v1 import kernel_pb2
from shop.payment.v1 import payment_pb2
from tests.framework.with_shop.payment.api_harness import PaymentApiClients, serve_payment
from tests.framework.with_shop.payment.api_requests import (
    build_command,
    execute_batch,
    provider_net_amounts,
    retry_until_finished,
)
from tests.support.participant_commands import CONFIRM, DO, UNDO, fetch_trail, make_command
from tests.support.running_service import rows
from tests.support.socket_servers import closed_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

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
@pytest.mark.parametrize("card", ["tok_ok", "tok_lost_response"])
async def test_do_authorises_and_confirm_captures(
    payment: PaymentApiClients,
    psp: httpx.AsyncClient,
    mode: participant_pb2.ExecutionMode.ValueType,
    card: str,
) -> None:
    assert (
        await retry_until_finished(payment, build_command("t1", DO, card, mode=mode)) == "charged"
    )
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_statuses(psp)) == (
        "authorised",
        ["authorised"],
    )
    assert await posting_memos(payment) == []
    for _ in range(2):
        assert await execute_batch(payment, build_command("t1", CONFIRM, mode=mode)) == ["captured"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_net_amounts(psp)) == (
        "charged",
        [4900],
    )
    assert await posting_memos(payment) == ["charge"]


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
async def test_undo_voids_the_authorisation(
    payment: PaymentApiClients,
    psp: httpx.AsyncClient,
    mode: participant_pb2.ExecutionMode.ValueType,
) -> None:
    await execute_batch(payment, build_command("t1", DO, mode=mode))
    for _ in range(2):
        assert await execute_batch(payment, build_command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_statuses(psp)) == (
        "voided",
        ["voided"],
    )
    assert await posting_memos(payment) == []
    account = (await payment.http.get("/v1/accounts/ada")).json()
    assert account["charged"]["minor_units"] == 0
    grpc_response = await call_unary(
        payment.stub.GetPayment,
        payment_pb2.GetPaymentRequest(payment_id=T1_PAYMENT_ID),
        WAIT_TIMEOUT_SECONDS,
    )
    assert grpc_response.payment.status == payment_pb2.PAYMENT_STATUS_VOIDED


@pytest.mark.parametrize("mode", MODES)
async def test_undo_without_a_mode_compensates_every_mode(
    payment: PaymentApiClients,
    psp: httpx.AsyncClient,
    mode: participant_pb2.ExecutionMode.ValueType,
) -> None:
    await execute_batch(payment, build_command("t1", DO, mode=mode))
    if mode != IMMEDIATE:
        await execute_batch(payment, build_command("t1", CONFIRM, mode=mode))
    assert await execute_batch(payment, build_command("t1", UNDO)) == ["refunded"]
    # An undo with the mode is a duplicate of the undo without it.
    assert await execute_batch(payment, build_command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await get_status(payment, T1_PAYMENT_ID), await provider_net_amounts(psp)) == (
        "refunded",
        [0],
    )


async def test_a_free_charge_needs_no_provider_in_any_mode(make_database: DatabaseFactory) -> None:
    url = await make_database("payment", MIGRATIONS)
    free = payment_pb2.ChargeCard(account_id="ada", amount=kernel_pb2.Money(currency="EUR"))
    histories = [
        (IMMEDIATE, [DO, UNDO]),
        *product([RESERVE, PREPARE], [[DO, UNDO], [DO, CONFIRM]]),
    ]
    summaries = {DO: "charged", CONFIRM: "captured", UNDO: "refunded"}

    with closed_port() as port:
        async with serve_payment(url, f"http://127.0.0.1:{port}") as payment:
            for number, (mode, operations) in enumerate(histories):
                for operation in operations:
                    command = make_command(CHARGE, free, f"t{number}", operation, mode=mode)
                    assert await execute_batch(payment, command) == [summaries[operation]]

    assert await rows(url, "SELECT FROM payments") == []


async def test_slow_authorisation_voided_in_flight_stays_voided(
    short_timeout_payment: PaymentApiClients, psp: httpx.AsyncClient
) -> None:
    assert await execute_batch(
        short_timeout_payment, build_command("t1", card="tok_slow", mode=RESERVE)
    ) == ["request-in-progress IN_DOUBT"]
    assert (
        await retry_until_finished(short_timeout_payment, build_command("t1", UNDO, mode=RESERVE))
        == "refunded"
    )
    assert (
        await retry_until_finished(
            short_timeout_payment, build_command("t1", card="tok_slow", mode=RESERVE)
        )
        == "already-compensated"
    )
    assert (
        await get_status(short_timeout_payment, T1_PAYMENT_ID),
        await provider_statuses(psp),
    ) == (
        "voided",
        ["voided"],
    )


async def test_an_authorisation_that_the_provider_has_voided_is_rejected(
    payment: PaymentApiClients, psp: httpx.AsyncClient
) -> None:
    body = {
        "key": T1_PAYMENT_ID,
        "reference": T1_PAYMENT_ID,
        "amount_minor": 4900,
        "currency": "EUR",
    }
    (await psp.post("/v1/voids", json=body, headers={"Idempotency-Key": "k"})).raise_for_status()
    assert await execute_batch(payment, build_command("t1", DO, mode=RESERVE)) == [
        "authorisation-voided"
    ]
    assert await get_status(payment, T1_PAYMENT_ID) == "voided"


async def test_batch_can_mix_execution_modes(payment: PaymentApiClients) -> None:
    results = await execute_batch(
        payment,
        build_command("t1", DO, mode=RESERVE),
        build_command("t2", DO),
        build_command("t3", DO, "tok_declined", mode=PREPARE),
        build_command("t4", CONFIRM, mode=RESERVE),
        build_command("t5", UNDO, mode=PREPARE),
        build_command("ä", DO, mode=PREPARE),
    )
    assert results == [
        "charged",
        "charged",
        "card-declined",
        "hold-not-found",
        "refunded",
        "invalid-request",
    ]


# Audit trail.


async def get_trail(
    payment: PaymentApiClients, transaction_id: str = "t1"
) -> tuple[list[str], list[tuple[str, bool]]]:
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
    await execute_batch(
        payment, build_command("t1", DO, mode=mode), build_command("t2", DO, mode=mode)
    )
    assert await get_trail(payment) == (["card authorised"], [("funds held on the card", False)])
    await execute_batch(
        payment, build_command("t1", CONFIRM, mode=mode), build_command("t2", UNDO, mode=mode)
    )
    assert await get_trail(payment) == (
        ["card authorised", "charge captured"],
        [("funds held on the card", True)],
    )
    assert await get_trail(payment, "t2") == (
        ["card authorised", "authorisation voided"],
        [("funds held on the card", True)],
    )
