"""The service over REST and gRPC, as coordinators use it, and as those do who want to know what happened."""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest
import pytest_asyncio

from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from dockyard_contracts.shipping.v1 import shipping_pb2
from libs.edge.grpc_client import call
from libs.kernel.errors import Invalid
from services.shipping.domain import shipment_id_of
from tests.conftest import MakeDatabase
from tests.integration.participant.coordinating import serve_coordinator
from tests.integration.shipping.running_shipping import MIGRATIONS
from tests.integration.shipping.serving import Served, serve_shipping
from tests.waiting import HANGS_SECONDS, until

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)
AT_ONCE, HOLD, PREPARE = (
    participant_pb2.EXECUTION_MODE_UNSPECIFIED,
    participant_pb2.EXECUTION_MODE_RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE,
)
MANNERS = [AT_ONCE, HOLD, PREPARE]
T1 = shipment_id_of("t1")
# Who waits for a row that is locked gives up after five seconds, and asks again.


@pytest_asyncio.fixture
async def shipping(make_database: MakeDatabase) -> AsyncIterator[Served]:
    async with serve_shipping(await make_database("shipping", MIGRATIONS)) as served:
        await open_carrier(served)
        yield served


async def open_carrier(served: Served) -> None:
    carrier = {"carrier_id": "gull", "name": "Gull", "zones": [{"zone": "DE", "parcels_per_day": 2}]}
    made = await served.http.post("/v1/carriers", json=carrier, headers={"Idempotency-Key": "gull"})
    assert made.status_code == 201


def command(
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType = DO,
    mode: participant_pb2.ExecutionMode.ValueType = AT_ONCE,
    zone: str = "DE",
    **context: Any,
) -> shipping_pb2.Command:
    about: dict[str, Any] = {"transaction_id": transaction_id, "step": "book-shipment", "operation": operation}
    said = participant_pb2.CommandContext(**about | {"mode": mode} | context)
    match operation:
        case participant_pb2.OPERATION_CONFIRM:
            return shipping_pb2.Command(context=said, confirm=shipping_pb2.ConfirmBooking())
        case participant_pb2.OPERATION_UNDO:
            return shipping_pb2.Command(context=said, cancel=shipping_pb2.Cancel())
        case _:
            address = kernel_pb2.Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone=zone)
            return shipping_pb2.Command(context=said, book=shipping_pb2.Book(address=address))


async def batch(shipping: Served, *commands: shipping_pb2.Command) -> list[str]:
    """Each result in a word or two."""
    request = shipping_pb2.ExecuteBatchRequest(commands=commands)
    return [_word(result) for result in (await call(shipping.stub.ExecuteBatch, request, HANGS_SECONDS)).results]


def _word(result: shipping_pb2.Result) -> str:
    kind = result.WhichOneof("result")
    assert kind is not None
    match kind:
        case "rejected":
            return result.rejected.code
        case "fault":
            return f"fault {result.fault.code}"
        case _:
            return f"{kind} {getattr(result, kind).shipment_id}".rstrip()


async def status(shipping: Served, shipment_id: str) -> str:
    found = await shipping.http.get(f"/v1/shipments/{shipment_id}")
    return str(found.json()["status"]) if found.status_code == 200 else "none"


@pytest.mark.parametrize(("mode", "meanwhile"), [(HOLD, "held"), (PREPARE, "none")])
async def test_a_coordinator_has_a_place_set_aside_and_then_confirms_it(
    shipping: Served, mode: participant_pb2.ExecutionMode.ValueType, meanwhile: str
) -> None:
    assert await batch(shipping, command("t1", DO, mode)) == [f"booked {T1}"]
    assert await status(shipping, T1) == meanwhile
    for _ in range(2):
        assert await batch(shipping, command("t1", CONFIRM, mode)) == [f"confirmed {T1}"]
    assert await status(shipping, T1) == "released"


@pytest.mark.parametrize("mode", MANNERS)
async def test_a_coordinator_takes_back_what_it_asked_for(
    shipping: Served, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await batch(shipping, command("t1", DO, mode))
    for _ in range(2):
        told = await batch(shipping, command("t1", UNDO, mode))
        assert told == ["cancelled" if mode == PREPARE else f"cancelled {T1}"]
    again = await batch(shipping, command("t1", DO, mode))
    assert again == ["already-compensated" if mode == PREPARE else f"booked {T1}"]
    assert await status(shipping, T1) in {"cancelled", "none"}


@pytest.mark.parametrize("mode", MANNERS)
async def test_an_undo_that_comes_first_wins_in_every_manner(
    shipping: Served, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    assert await batch(shipping, command("t1", UNDO, mode)) == ["cancelled"]
    assert await batch(shipping, command("t1", DO, mode)) == ["already-compensated"]


@pytest.mark.parametrize("mode", MANNERS)
async def test_a_cancelled_order_names_no_manner(
    shipping: Served, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await batch(shipping, command("t1", DO, mode))
    if mode != AT_ONCE:
        await batch(shipping, command("t1", CONFIRM, mode))
    assert await batch(shipping, command("t1", UNDO)) == [f"cancelled {T1}"]
    # The undo is the same one, whoever asks for it.
    assert await batch(shipping, command("t1", UNDO, mode)) == [f"cancelled {T1}"]
    assert await status(shipping, T1) == "cancelled"


async def test_commands_of_every_manner_share_a_batch(shipping: Served) -> None:
    told = await batch(
        shipping,
        command("t1", DO, HOLD),
        command("t2", DO),
        command("t3", DO, PREPARE, zone="AQ"),
        command("t4", CONFIRM, HOLD),
        command("t5", UNDO, PREPARE),
    )
    assert told == [f"booked {T1}", f"booked {shipment_id_of('t2')}", "zone-not-served", "hold-not-found", "cancelled"]


async def test_a_command_that_makes_no_sense_is_its_own_problem(shipping: Served) -> None:
    mixed = command("t1", CONFIRM)
    mixed.cancel.SetInParent()
    nonsense = [
        mixed,
        shipping_pb2.Command(),
        command("a\0b"),
        command("ä", DO, PREPARE),
        command("t2", step="send-parcel"),
        command("t3", zone="nowhere"),
    ]
    assert await batch(shipping, *nonsense, command("t4")) == ["invalid-request"] * 6 + [
        f"booked {shipment_id_of('t4')}"
    ]


# What happened.


async def trail(shipping: Served, transaction_id: str = "t1") -> tuple[list[str], list[tuple[str, bool]]]:
    """What was done, and what was kept and whether that has ended; the same over both entrances."""
    rest = (await shipping.http.get(f"/v1/transactions/{transaction_id}/trail")).json()
    told = (
        [moment["description"] for moment in rest["events"]],
        [(kept["description"], kept["until"] is not None) for kept in rest["holds"]],
    )
    request = shipping_pb2.GetTrailRequest(transaction_id=transaction_id)
    spoken = (await call(shipping.stub.GetTrail, request, HANGS_SECONDS)).trail
    assert told == (
        [moment.description for moment in spoken.events],
        [(kept.description, kept.until_unix_ms > 0) for kept in spoken.holds],
    )
    assert all(moment.step == "book-shipment" and moment.at_unix_ms > 0 for moment in spoken.events)
    return told


async def test_the_trail_of_a_booking(shipping: Served) -> None:
    assert await trail(shipping) == ([], [])
    await batch(shipping, command("t1"))
    assert await trail(shipping) == (["shipment booked"], [])
    await batch(shipping, command("t1", UNDO))
    assert await trail(shipping) == (["shipment booked", "booking cancelled"], [])


async def test_the_trail_of_a_held_place(shipping: Served) -> None:
    await batch(shipping, command("t1", DO, HOLD))
    assert await trail(shipping) == (["place held"], [("capacity held", False)])
    await batch(shipping, command("t1", CONFIRM, HOLD))
    assert await trail(shipping) == (["place held", "booking confirmed"], [("capacity held", True)])


async def test_the_trail_of_a_prepared_booking(shipping: Served) -> None:
    locked = "rows locked by a prepared transaction"
    await batch(shipping, command("t1", DO, PREPARE))
    assert await trail(shipping) == (["shipment prepared"], [(locked, False)])
    await batch(shipping, command("t1", CONFIRM, PREPARE))
    assert await trail(shipping) == (["shipment prepared", "booking confirmed"], [(locked, True)])


async def test_the_trail_of_a_refusal(shipping: Served) -> None:
    await batch(shipping, command("t1", DO, HOLD, zone="AQ"), command("t2", CONFIRM, HOLD))
    assert await trail(shipping) == (["place held: refused zone-not-served"], [])
    assert await trail(shipping, "t2") == (["booking confirmed: refused hold-not-found"], [])


async def test_a_trail_belongs_to_a_transaction(shipping: Served) -> None:
    assert (await shipping.http.get("/v1/transactions/a%00b/trail")).status_code in {400, 422}
    for wrong in ("", "a\0b"):
        with pytest.raises(Invalid):
            await call(shipping.stub.GetTrail, shipping_pb2.GetTrailRequest(transaction_id=wrong), HANGS_SECONDS)


# Who kept something for too long asks.


async def booked(shipping: Served, wanted: shipping_pb2.Command) -> list[str]:
    """Whether it is; while the day's rows belong to a prepared booking it is to be asked for again."""
    (word,) = await batch(shipping, wanted)
    assert word in {f"booked {shipment_id_of(wanted.context.transaction_id)}", "fault database-busy"}
    return [word] if word.startswith("booked") else []


async def test_what_is_kept_for_too_long_is_ended_by_asking_the_coordinator(make_database: MakeDatabase) -> None:
    async with serve_coordinator() as address:
        served = serve_shipping(
            await make_database("shipping", MIGRATIONS),
            coordinator_address=address,
            prepared_tx_resolve_after_seconds=0.0,
            hold_resolve_interval_seconds=0.01,
        )
        async with served as shipping:
            await open_carrier(shipping)
            names = ["yes-held", "no-held", "yes-prepared", "no-prepared"]
            for name in names:
                mode = HOLD if name.endswith("held") else PREPARE
                await until(partial(booked, shipping, command(name, DO, mode, lease_ms=1)))

            async def ended() -> list[str]:
                trails = [(await shipping.http.get(f"/v1/transactions/{name}/trail")).json() for name in names]
                return names if all(one["until"] for told in trails for one in told["holds"]) else []

            await until(ended)
            statuses = [await status(shipping, shipment_id_of(name)) for name in names]
            assert statuses == ["released", "cancelled", "released", "none"]
            assert await batch(shipping, command("yes-held", CONFIRM, HOLD), command("no-prepared", UNDO, PREPARE)) == [
                f"confirmed {shipment_id_of('yes-held')}",
                "cancelled",
            ]
