"""Tests of shipping's batch gRPC API with immediate, held and prepared bookings, and of its audit trail."""

from collections.abc import AsyncIterator
from functools import partial
from typing import Any

import pytest
import pytest_asyncio

from dockyard.errors import InvalidRequestError
from dockyard.v1 import participant_pb2
from shipping.domain import derive_shipment_id
from shop.actions import BOOK_SHIPMENT
from shop.kernel.v1 import kernel_pb2
from shop.shipping.v1 import shipping_pb2
from tests.conftest import DatabaseFactory
from tests.integration.participant.stub_coordinator import serve_coordinator
from tests.integration.shipping.api_harness import ShippingApiClients, serve_shipping
from tests.integration.shipping.harness import MIGRATIONS
from tests.participant_commands import fetch_trail, make_command, send_batch, summarise
from tests.waiting import until

DO, UNDO, CONFIRM = (
    participant_pb2.OPERATION_DO,
    participant_pb2.OPERATION_UNDO,
    participant_pb2.OPERATION_CONFIRM,
)
IMMEDIATE, RESERVE, PREPARE = (
    participant_pb2.EXECUTION_MODE_UNSPECIFIED,
    participant_pb2.EXECUTION_MODE_RESERVE,
    participant_pb2.EXECUTION_MODE_PREPARE,
)
MODES = [IMMEDIATE, RESERVE, PREPARE]
T1_SHIPMENT_ID = derive_shipment_id("t1")


@pytest_asyncio.fixture
async def shipping(make_database: DatabaseFactory) -> AsyncIterator[ShippingApiClients]:
    async with serve_shipping(await make_database("shipping", MIGRATIONS)) as service:
        await seed_carrier(service)
        yield service


async def seed_carrier(service: ShippingApiClients) -> None:
    carrier = {"carrier_id": "gull", "name": "Gull", "zones": [{"zone": "DE", "parcels_per_day": 2}]}
    response = await service.http.post("/v1/carriers", json=carrier, headers={"Idempotency-Key": "gull"})
    assert response.status_code == 201


def build_command(
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType = DO,
    mode: participant_pb2.ExecutionMode.ValueType = IMMEDIATE,
    zone: str = "DE",
    **context: Any,
) -> participant_pb2.Command:
    address = kernel_pb2.Address(name="Ada", street="Quay 1", city="Hamburg", postcode="20457", zone=zone)
    return make_command(
        BOOK_SHIPMENT, shipping_pb2.BookShipment(address=address), transaction_id, operation, mode=mode, **context
    )


async def execute_batch(shipping: ShippingApiClients, *commands: participant_pb2.Command) -> list[str]:
    """Send commands to shipping's `ExecuteBatch` RPC, and summarise each result."""
    results = await send_batch(shipping.channel, *commands)
    words = {DO: "booked", CONFIRM: "confirmed", UNDO: "cancelled"}
    return [
        summarise(result, words.get(command.operation, "")) for command, result in zip(commands, results, strict=True)
    ]


async def get_status(shipping: ShippingApiClients, shipment_id: str) -> str:
    response = await shipping.http.get(f"/v1/shipments/{shipment_id}")
    return str(response.json()["status"]) if response.status_code == 200 else "none"


@pytest.mark.parametrize(("mode", "before_confirm"), [(RESERVE, "held"), (PREPARE, "none")])
async def test_confirm_releases_a_held_or_prepared_shipment(
    shipping: ShippingApiClients, mode: participant_pb2.ExecutionMode.ValueType, before_confirm: str
) -> None:
    assert await execute_batch(shipping, build_command("t1", DO, mode)) == ["booked"]
    assert await get_status(shipping, T1_SHIPMENT_ID) == before_confirm
    for _ in range(2):
        assert await execute_batch(shipping, build_command("t1", CONFIRM, mode)) == ["confirmed"]
    assert await get_status(shipping, T1_SHIPMENT_ID) == "released"


@pytest.mark.parametrize("mode", MODES)
async def test_undo_cancels_the_booking_in_every_mode(
    shipping: ShippingApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(shipping, build_command("t1", DO, mode))
    for _ in range(2):
        results = await execute_batch(shipping, build_command("t1", UNDO, mode))
        assert results == ["cancelled"]
    replayed = await execute_batch(shipping, build_command("t1", DO, mode))
    assert replayed == ["already-compensated" if mode == PREPARE else "booked"]
    assert await get_status(shipping, T1_SHIPMENT_ID) in {"cancelled", "none"}


@pytest.mark.parametrize("mode", MODES)
async def test_early_undo_blocks_the_action_in_every_mode(
    shipping: ShippingApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    assert await execute_batch(shipping, build_command("t1", UNDO, mode)) == ["cancelled"]
    assert await execute_batch(shipping, build_command("t1", DO, mode)) == ["already-compensated"]


@pytest.mark.parametrize("mode", MODES)
async def test_undo_without_a_mode_compensates_every_mode(
    shipping: ShippingApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(shipping, build_command("t1", DO, mode))
    if mode != IMMEDIATE:
        await execute_batch(shipping, build_command("t1", CONFIRM, mode))
    assert await execute_batch(shipping, build_command("t1", UNDO)) == ["cancelled"]
    # An undo with the mode is a duplicate of the undo without it.
    assert await execute_batch(shipping, build_command("t1", UNDO, mode)) == ["cancelled"]
    assert await get_status(shipping, T1_SHIPMENT_ID) == "cancelled"


async def test_batch_can_mix_execution_modes(shipping: ShippingApiClients) -> None:
    results = await execute_batch(
        shipping,
        build_command("t1", DO, RESERVE),
        build_command("t2", DO),
        build_command("t3", DO, PREPARE, zone="AQ"),
        build_command("t4", CONFIRM, RESERVE),
        build_command("t5", UNDO, PREPARE),
    )
    assert results == [
        "booked",
        "booked",
        "zone-not-served",
        "hold-not-found",
        "cancelled",
    ]


async def test_invalid_command_does_not_fail_its_batch(shipping: ShippingApiClients) -> None:
    mixed = build_command("t1", CONFIRM)
    mixed.request = build_command("t1").request
    invalid_commands = [
        mixed,
        participant_pb2.Command(),
        build_command("a\0b"),
        build_command("ä", DO, PREPARE),
        build_command("t2", step="send-parcel"),
        build_command("t3", zone="nowhere"),
    ]
    assert await execute_batch(shipping, *invalid_commands, build_command("t4")) == ["invalid-request"] * 6 + ["booked"]


# Audit trail.


async def get_trail(
    shipping: ShippingApiClients, transaction_id: str = "t1"
) -> tuple[list[str], list[tuple[str, bool]]]:
    """Return a transaction's audit trail, after checking that REST and gRPC agree.

    Returns:
        The event descriptions, and a (description, has ended) pair for each hold.
    """
    rest_body = (await shipping.http.get(f"/v1/transactions/{transaction_id}/trail")).json()
    summary = (
        [event["description"] for event in rest_body["events"]],
        [(hold["description"], hold["until"] is not None) for hold in rest_body["holds"]],
    )
    grpc_trail = await fetch_trail(shipping.channel, transaction_id)
    assert summary == (
        [event.description for event in grpc_trail.events],
        [(hold.description, hold.until_unix_ms > 0) for hold in grpc_trail.holds],
    )
    assert all(event.step == "book-shipment" and event.at_unix_ms > 0 for event in grpc_trail.events)
    return summary


async def test_the_trail_of_a_booking(shipping: ShippingApiClients) -> None:
    assert await get_trail(shipping) == ([], [])
    await execute_batch(shipping, build_command("t1"))
    assert await get_trail(shipping) == (["shipment booked"], [])
    await execute_batch(shipping, build_command("t1", UNDO))
    assert await get_trail(shipping) == (["shipment booked", "booking cancelled"], [])


async def test_the_trail_of_a_held_slot(shipping: ShippingApiClients) -> None:
    await execute_batch(shipping, build_command("t1", DO, RESERVE))
    assert await get_trail(shipping) == (["shipping slot held"], [("capacity held", False)])
    await execute_batch(shipping, build_command("t1", CONFIRM, RESERVE))
    assert await get_trail(shipping) == (["shipping slot held", "booking confirmed"], [("capacity held", True)])


async def test_the_trail_of_a_prepared_booking(shipping: ShippingApiClients) -> None:
    locked = "rows locked by a prepared transaction"
    await execute_batch(shipping, build_command("t1", DO, PREPARE))
    assert await get_trail(shipping) == (["shipment prepared"], [(locked, False)])
    await execute_batch(shipping, build_command("t1", CONFIRM, PREPARE))
    assert await get_trail(shipping) == (["shipment prepared", "booking confirmed"], [(locked, True)])


async def test_the_trail_of_a_rejection(shipping: ShippingApiClients) -> None:
    await execute_batch(shipping, build_command("t1", DO, RESERVE, zone="AQ"), build_command("t2", CONFIRM, RESERVE))
    assert await get_trail(shipping) == (["request rejected: zone-not-served"], [])
    assert await get_trail(shipping, "t2") == (["confirmation rejected: hold-not-found"], [])


async def test_trail_requires_a_valid_transaction_id(shipping: ShippingApiClients) -> None:
    assert (await shipping.http.get("/v1/transactions/a%00b/trail")).status_code in {400, 422}
    for invalid_id in ("", "a\0b"):
        with pytest.raises(InvalidRequestError):
            await fetch_trail(shipping.channel, invalid_id)


# Resolution of expired holds.


async def try_booking(shipping: ShippingApiClients, booking: participant_pb2.Command) -> list[str]:
    """Try to book a shipment, and return a one-item result list, or [] if a two-phase commit has locked the day."""
    (summary,) = await execute_batch(shipping, booking)
    assert summary in {"booked", "fault database-busy"}
    return [summary] if summary.startswith("booked") else []


async def test_expired_holds_are_resolved_through_the_coordinator(make_database: DatabaseFactory) -> None:
    async with serve_coordinator() as address:
        service = serve_shipping(
            await make_database("shipping", MIGRATIONS),
            peers={"order": address},
            prepared_tx_resolve_after_seconds=0.0,
            hold_resolve_interval_seconds=0.01,
        )
        async with service as shipping:
            await seed_carrier(shipping)
            names = ["yes-held", "no-held", "yes-prepared", "no-prepared"]
            for name in names:
                mode = RESERVE if name.endswith("held") else PREPARE
                await until(partial(try_booking, shipping, build_command(name, DO, mode, hold_timeout_ms=1)))

            async def resolved_ids() -> list[str]:
                trails = [(await shipping.http.get(f"/v1/transactions/{name}/trail")).json() for name in names]
                return names if all(hold["until"] for trail_body in trails for hold in trail_body["holds"]) else []

            await until(resolved_ids)
            statuses = [await get_status(shipping, derive_shipment_id(name)) for name in names]
            assert statuses == ["released", "cancelled", "released", "none"]
            assert await execute_batch(
                shipping, build_command("yes-held", CONFIRM, RESERVE), build_command("no-prepared", UNDO, PREPARE)
            ) == [
                "confirmed",
                "cancelled",
            ]
