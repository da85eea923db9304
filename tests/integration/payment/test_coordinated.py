"""The service as those use it who hold, prepare or choreograph, with the real processor behind it."""

import asyncio

import httpx
import pytest

from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from dockyard_contracts.payment.v1 import payment_pb2
from libs.choreography.events import PACKAGE
from libs.edge.grpc_client import call
from libs.kernel.errors import Invalid
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.streams import stream_of
from services.payment.domain import payment_id_of
from tests.conftest import MakeDatabase
from tests.integration.participant.coordinating import serve_coordinator
from tests.integration.payment.running_payment import MIGRATIONS
from tests.integration.payment.serving import Served, serve_payment
from tests.integration.payment.test_entrances import CONFIRM, DO, UNDO, batch, charged_at, command, until_answered
from tests.neighbours import publish, said
from tests.redis_keys import NAMESPACE
from tests.waiting import HANGS_SECONDS

AT_ONCE, HOLD, PREPARE = (
    participant_pb2.EXECUTION_MODE_UNSPECIFIED,
    participant_pb2.EXECUTION_MODE_RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE,
)
MANNERS = [AT_ONCE, HOLD, PREPARE]
T1 = payment_id_of("t1", "charge")


async def statuses_at(psp: httpx.AsyncClient) -> list[str]:
    return [charge["status"] for charge in (await psp.get("/v1/charges")).json()["charges"]]


async def status(payment: Served, payment_id: str) -> str:
    return str((await payment.http.get(f"/v1/payments/{payment_id}")).json()["status"])


async def statement(payment: Served) -> list[str]:
    postings = (await payment.http.get("/v1/accounts/ada/postings")).json()["postings"]
    return [posting["memo"] for posting in postings]


@pytest.mark.parametrize("mode", [HOLD, PREPARE])
@pytest.mark.parametrize("card", ["tok_ok", "tok_slow", "tok_lost_response", "tok_flaky"])
async def test_a_coordinator_has_money_set_aside_and_then_captured(
    payment: Served, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType, card: str
) -> None:
    assert await until_answered(payment, command("t1", DO, card, mode=mode)) == "charged"
    assert (await status(payment, T1), await statuses_at(psp)) == ("authorised", ["authorised"])
    assert await statement(payment) == []
    for _ in range(2):
        assert await batch(payment, command("t1", CONFIRM, mode=mode)) == ["captured"]
    assert (await status(payment, T1), await charged_at(psp)) == ("charged", [4900])
    assert await statement(payment) == ["charge"]


@pytest.mark.parametrize("mode", [HOLD, PREPARE])
async def test_a_coordinator_gives_up_what_it_had_set_aside(
    payment: Served, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await batch(payment, command("t1", DO, mode=mode))
    for _ in range(2):
        assert await batch(payment, command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await status(payment, T1), await statuses_at(psp)) == ("voided", ["voided"])
    assert await statement(payment) == []
    account = (await payment.http.get("/v1/accounts/ada")).json()
    assert account["charged"]["minor_units"] == 0
    over_grpc = await call(payment.stub.GetPayment, payment_pb2.GetPaymentRequest(payment_id=T1), HANGS_SECONDS)
    assert over_grpc.payment.status == payment_pb2.PAYMENT_STATUS_VOIDED


@pytest.mark.parametrize("mode", MANNERS)
async def test_an_undo_that_comes_first_wins_in_every_manner(
    payment: Served, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    assert await batch(payment, command("t1", UNDO, mode=mode)) == ["nothing refunded"]
    assert await batch(payment, command("t1", DO, mode=mode)) == ["already-compensated"]
    assert await statuses_at(psp) == []


@pytest.mark.parametrize("mode", MANNERS)
async def test_a_cancelled_order_names_no_manner(
    payment: Served, psp: httpx.AsyncClient, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await batch(payment, command("t1", DO, mode=mode))
    if mode != AT_ONCE:
        await batch(payment, command("t1", CONFIRM, mode=mode))
    assert await batch(payment, command("t1", UNDO)) == ["refunded"]
    # The undo is the same one, whoever asks for it.
    assert await batch(payment, command("t1", UNDO, mode=mode)) == ["refunded"]
    assert (await status(payment, T1), await charged_at(psp)) == ("refunded", [0])


async def test_a_slow_card_that_is_given_up_before_it_answered_is_never_authorised(
    hasty_payment: Served, psp: httpx.AsyncClient
) -> None:
    assert await batch(hasty_payment, command("t1", card="tok_slow", mode=HOLD)) == ["request-in-progress IN_DOUBT"]
    assert await until_answered(hasty_payment, command("t1", UNDO, mode=HOLD)) == "refunded"
    assert await until_answered(hasty_payment, command("t1", card="tok_slow", mode=HOLD)) == "already-compensated"
    assert (await status(hasty_payment, T1), await statuses_at(psp)) == ("voided", ["voided"])


async def test_commands_of_every_manner_share_a_batch(payment: Served) -> None:
    told = await batch(
        payment,
        command("t1", DO, mode=HOLD),
        command("t2", DO),
        command("t3", DO, "tok_declined", mode=PREPARE),
        command("t4", CONFIRM, mode=HOLD),
        command("t5", UNDO, mode=PREPARE),
        command("t6", DO, mode=HOLD, step="tip"),
        command("ä", DO, mode=PREPARE),
    )
    assert told == [
        "charged",
        "charged",
        "card-declined",
        "hold-not-found",
        "nothing refunded",
        "invalid-request",
        "invalid-request",
    ]


# What happened.


async def trail(payment: Served, transaction_id: str = "t1") -> tuple[list[str], list[tuple[str, bool]]]:
    """What was done, and what was kept and whether that has ended; the same over both entrances."""
    rest = (await payment.http.get(f"/v1/transactions/{transaction_id}/trail")).json()
    told = (
        [moment["description"] for moment in rest["events"]],
        [(kept["description"], kept["until"] is not None) for kept in rest["holds"]],
    )
    spoken = (
        await call(payment.stub.GetTrail, payment_pb2.GetTrailRequest(transaction_id=transaction_id), HANGS_SECONDS)
    ).trail
    assert told == (
        [moment.description for moment in spoken.events],
        [(kept.description, kept.until_unix_ms > 0) for kept in spoken.holds],
    )
    assert all(moment.step == "charge" and moment.at_unix_ms > 0 for moment in spoken.events)
    return told


async def test_the_trail_of_a_charge(payment: Served) -> None:
    assert await trail(payment) == ([], [])
    await batch(payment, command("t1"))
    assert await trail(payment) == (["card charged"], [])
    await batch(payment, command("t1", UNDO))
    assert await trail(payment) == (["card charged", "charge refunded"], [])


@pytest.mark.parametrize("mode", [HOLD, PREPARE])
async def test_the_trail_of_an_authorisation(payment: Served, mode: participant_pb2.ExecutionMode.ValueType) -> None:
    await batch(payment, command("t1", DO, mode=mode), command("t2", DO, mode=mode))
    assert await trail(payment) == (["card authorised"], [("money authorised", False)])
    await batch(payment, command("t1", CONFIRM, mode=mode), command("t2", UNDO, mode=mode))
    assert await trail(payment) == (["card authorised", "charge captured"], [("money authorised", True)])
    assert await trail(payment, "t2") == (["card authorised", "authorisation voided"], [("money authorised", True)])


async def test_the_trail_of_a_refusal(payment: Served) -> None:
    await batch(payment, command("t1", DO, "tok_declined", mode=HOLD))
    assert await trail(payment) == (["card authorised: refused card-declined"], [])


async def standing(payment: Served, transaction_id: str = "t1") -> list[tuple[str, bool]]:
    """What was not taken back, and whether it is final; the same over both entrances."""
    rest = (await payment.http.get(f"/v1/transactions/{transaction_id}/trail")).json()["active_effects"]
    spoken = (
        await call(payment.stub.GetTrail, payment_pb2.GetTrailRequest(transaction_id=transaction_id), HANGS_SECONDS)
    ).trail
    assert [(one["description"], one["step"], one["final"]) for one in rest] == [
        (one.description, one.step, one.final) for one in spoken.active_effects
    ]
    return [(one.description, one.final) for one in spoken.active_effects]


async def test_what_was_taken_back_does_not_stand_any_more(payment: Served) -> None:
    await batch(payment, command("t1"), command("t2", DO, mode=HOLD), command("t3", DO, "tok_declined"))
    assert [await standing(payment, one) for one in ("t1", "t2", "t3")] == [
        [("card charged", True)],
        [("card authorised", False)],
        [],
    ]
    await batch(payment, command("t1", UNDO), command("t2", CONFIRM, mode=HOLD))
    assert await standing(payment, "t1") == []
    assert await standing(payment, "t2") == [("card authorised", True)]


async def test_a_trail_belongs_to_a_transaction(payment: Served) -> None:
    assert (await payment.http.get("/v1/transactions/a%00b/trail")).status_code in {400, 422}
    for wrong in ("", "a\0b"):
        with pytest.raises(Invalid):
            await call(payment.stub.GetTrail, payment_pb2.GetTrailRequest(transaction_id=wrong), HANGS_SECONDS)


# Who kept something for too long asks.


async def test_what_is_kept_for_too_long_is_ended_by_asking_the_coordinator(
    make_database: MakeDatabase, psp: httpx.AsyncClient
) -> None:
    async with serve_coordinator() as address:
        served = serve_payment(
            await make_database("payment", MIGRATIONS),
            str(psp.base_url),
            coordinator_address=address,
            prepared_tx_resolve_after_seconds=0.0,
            hold_resolve_interval_seconds=0.01,
        )
        async with served as payment:
            names = ["yes-held", "no-held", "yes-prepared", "no-prepared"]
            for name in names:
                mode = HOLD if name.endswith("held") else PREPARE
                assert await batch(payment, command(name, DO, mode=mode, lease_ms=1)) in (
                    ["charged"],
                    ["already-compensated"],
                )
            wanted = ["charged", "voided", "charged", "voided"]
            async with asyncio.timeout(HANGS_SECONDS):
                while [await status(payment, payment_id_of(name, "charge")) for name in names] != wanted:  # noqa: ASYNC110
                    await asyncio.sleep(0.01)  # another process's decision sets no event of ours
            assert await batch(
                payment, command("yes-held", CONFIRM, mode=HOLD), command("no-prepared", UNDO, mode=PREPARE)
            ) == ["captured", "refunded"]
            assert sorted(await statuses_at(psp)) == ["captured", "captured", "voided", "voided"]


# Who tells it what happened, and hears what came of it.


async def test_a_checkout_is_charged_and_refunded_over_the_broker(
    make_database: MakeDatabase, psp: httpx.AsyncClient, clean_redis: str
) -> None:
    total = kernel_pb2.Money(minor_units=4900, currency="EUR")
    checkout = events_pb2.Checkout(order_id="o1", customer_id="ada", total=total, card="tok_lost_response")
    database = await make_database("payment", MIGRATIONS)
    broker = RedisStreamsBroker.open(clean_redis, NAMESPACE)
    settings = {"redis_url": clean_redis, "redis_namespace": NAMESPACE, "recovery_min_age_seconds": 3600.0}
    async with serve_payment(database, str(psp.base_url), **settings) as payment:
        await publish(clean_redis, said(events_pb2.StockDeducted(checkout=checkout)))
        assert await heard(broker, 1) == ["PaymentCharged"]
        assert (await status(payment, payment_id_of("o1", "charge")), await charged_at(psp)) == ("charged", [4900])
        await publish(clean_redis, said(events_pb2.ShipmentRejected(order_id="o1", code="no-capacity", message="full")))
        assert await heard(broker, 2) == ["PaymentCharged", "PaymentRefunded"]
        assert await charged_at(psp) == [0]
    await broker.close()


async def heard(broker: RedisStreamsBroker, count: int) -> list[str]:
    """The types of what payment said about o1, once it said so much."""
    stream = stream_of("checkouts", "payment", "o1")
    async with asyncio.timeout(HANGS_SECONDS):
        while True:
            found = await broker.read({stream: 0}, count, 1)
            if len(found) >= count:
                return [one.type.removeprefix(PACKAGE) for one in found]
