"""Tests of inventory's batch gRPC API with immediate, held and prepared deductions, and of its audit trail."""

from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
import pytest_asyncio

from dockyard.errors import InvalidRequestError
from dockyard.grpc.client import call_unary
from dockyard.v1 import participant_pb2
from shop.actions import DEDUCT_STOCK
from shop.inventory.v1 import inventory_pb2
from shop.kernel.v1 import kernel_pb2
from tests.conftest import DatabaseFactory
from tests.integration.inventory.api_harness import InventoryApiClients, serve_inventory
from tests.integration.inventory.harness import MIGRATIONS
from tests.integration.participant.stub_coordinator import serve_coordinator
from tests.participant_commands import fetch_trail, make_command, send_batch, summarise
from tests.waiting import WAIT_TIMEOUT_SECONDS, until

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


@pytest_asyncio.fixture
async def inventory(make_database: DatabaseFactory) -> AsyncIterator[InventoryApiClients]:
    async with serve_inventory(await make_database("inventory", MIGRATIONS)) as service:
        await seed_products(service)
        yield service


async def seed_products(service: InventoryApiClients) -> None:
    """Create two test products through inventory's REST API: a lamp with ten in stock and a rope with one."""
    price = {"minor_units": 4900, "currency": "EUR"}
    products = [
        {"sku": sku, "name": sku, "price": price, "on_hand": count} for sku, count in (("lamp", 10), ("rope", 1))
    ]
    response = await service.http.post("/v1/products", json={"products": products}, headers={"Idempotency-Key": "k"})
    assert response.status_code == 201


def build_command(
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType = DO,
    mode: participant_pb2.ExecutionMode.ValueType = IMMEDIATE,
    sku: str = "lamp",
    **context: Any,
) -> participant_pb2.Command:
    request = inventory_pb2.DeductStock(lines=[kernel_pb2.Line(sku=sku, quantity=2)])
    return make_command(DEDUCT_STOCK, request, transaction_id, operation, mode=mode, **context)


async def execute_batch(inventory: InventoryApiClients, *commands: participant_pb2.Command) -> list[str]:
    """Send commands to inventory's `ExecuteBatch` RPC, and summarise each result."""
    results = await send_batch(inventory.channel, *commands)
    words = {DO: "stock_deducted", CONFIRM: "confirmed", UNDO: "restocked"}
    return [
        summarise(result, words.get(command.operation, "")) for command, result in zip(commands, results, strict=True)
    ]


async def get_stock_levels(inventory: InventoryApiClients, sku: str = "lamp") -> tuple[int, int, int]:
    """Return a product's (on hand, reserved, sold) counts, after checking that REST and gRPC agree."""
    rest_body = (await inventory.http.get(f"/v1/products/{sku}")).json()
    product = (
        await call_unary(inventory.stub.GetProduct, inventory_pb2.GetProductRequest(sku=sku), WAIT_TIMEOUT_SECONDS)
    ).product
    levels = (product.on_hand, product.reserved, product.sold)
    assert levels == (rest_body["on_hand"], rest_body["reserved"], rest_body["sold"])
    return levels


@pytest.mark.parametrize(("mode", "before_confirm"), [(RESERVE, (8, 2, 0)), (PREPARE, (10, 0, 0))])
async def test_confirm_sells_held_or_prepared_stock(
    inventory: InventoryApiClients, mode: participant_pb2.ExecutionMode.ValueType, before_confirm: tuple[int, int, int]
) -> None:
    assert await execute_batch(inventory, build_command("t1", DO, mode)) == ["stock_deducted"]
    assert await get_stock_levels(inventory) == before_confirm
    for _ in range(2):
        assert await execute_batch(inventory, build_command("t1", CONFIRM, mode)) == ["confirmed"]
    assert await get_stock_levels(inventory) == (8, 0, 2)


@pytest.mark.parametrize("mode", MODES)
async def test_undo_restores_stock_in_every_mode(
    inventory: InventoryApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(inventory, build_command("t1", DO, mode))
    for _ in range(2):
        results = await execute_batch(inventory, build_command("t1", UNDO, mode))
        assert results == ["restocked"]
    replayed = await execute_batch(inventory, build_command("t1", DO, mode))
    assert replayed == ["already-compensated" if mode == PREPARE else "stock_deducted"]
    assert await get_stock_levels(inventory) == (10, 0, 0)


@pytest.mark.parametrize("mode", MODES)
async def test_early_undo_blocks_the_action_in_every_mode(
    inventory: InventoryApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    assert await execute_batch(inventory, build_command("t1", UNDO, mode)) == ["restocked"]
    assert await execute_batch(inventory, build_command("t1", DO, mode)) == ["already-compensated"]


@pytest.mark.parametrize("mode", MODES)
async def test_undo_without_a_mode_compensates_every_mode(
    inventory: InventoryApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(inventory, build_command("t1", DO, mode))
    if mode != IMMEDIATE:
        await execute_batch(inventory, build_command("t1", CONFIRM, mode))
    assert await execute_batch(inventory, build_command("t1", UNDO)) == ["restocked"]
    # An undo with the mode is a duplicate of the undo without it.
    assert await execute_batch(inventory, build_command("t1", UNDO, mode)) == ["restocked"]
    assert await get_stock_levels(inventory) == (10, 0, 0)


@pytest.mark.parametrize("mode", [RESERVE, PREPARE])
async def test_confirm_after_undo_has_no_effect(
    inventory: InventoryApiClients, mode: participant_pb2.ExecutionMode.ValueType
) -> None:
    await execute_batch(inventory, build_command("t1", DO, mode))
    await execute_batch(inventory, build_command("t1", UNDO, mode))
    results = await execute_batch(inventory, build_command("t1", CONFIRM, mode))
    assert results == ["hold-not-found" if mode == PREPARE else "confirmed"]
    assert await get_stock_levels(inventory) == (10, 0, 0)


async def test_batch_can_mix_execution_modes(inventory: InventoryApiClients) -> None:
    results = await execute_batch(
        inventory,
        build_command("t1", DO, RESERVE),
        build_command("t2", DO),
        build_command("t3", DO, PREPARE, sku="rope"),
        build_command("t4", CONFIRM, RESERVE),
        build_command("t5", UNDO, PREPARE),
    )
    assert results == [
        "stock_deducted",
        "stock_deducted",
        "out-of-stock",
        "hold-not-found",
        "restocked",
    ]


async def test_invalid_command_does_not_fail_its_batch(inventory: InventoryApiClients) -> None:
    mixed = build_command("t1", CONFIRM)
    mixed.request = build_command("t1").request
    unknown_mode = build_command("t6")
    unknown_mode.mode = 9  # type: ignore[assignment]
    invalid_commands = [
        mixed,
        participant_pb2.Command(),
        build_command("a\0b", CONFIRM, RESERVE),
        build_command("\u00e4", DO, PREPARE),
        build_command("t2", CONFIRM, step="confirm-stock"),
        unknown_mode,
    ]
    assert await execute_batch(inventory, *invalid_commands, build_command("t4")) == ["invalid-request"] * 6 + [
        "stock_deducted"
    ]


# Audit trail.


async def get_trail(
    inventory: InventoryApiClients, transaction_id: str = "t1"
) -> tuple[list[str], list[tuple[str, bool]]]:
    """Return a transaction's audit trail, after checking that REST and gRPC agree.

    Returns:
        The event descriptions, and a (description, has ended) pair for each hold.
    """
    rest_body = (await inventory.http.get(f"/v1/transactions/{transaction_id}/trail")).json()
    summary = (
        [event["description"] for event in rest_body["events"]],
        [(hold["description"], hold["until"] is not None) for hold in rest_body["holds"]],
    )
    grpc_trail = await fetch_trail(inventory.channel, transaction_id)
    assert summary == (
        [event.description for event in grpc_trail.events],
        [(hold.description, hold.until_unix_ms > 0) for hold in grpc_trail.holds],
    )
    assert all(event.step == "deduct-stock" and event.at_unix_ms > 0 for event in grpc_trail.events)
    return summary


async def test_the_trail_of_a_deduction(inventory: InventoryApiClients) -> None:
    assert await get_trail(inventory) == ([], [])
    await execute_batch(inventory, build_command("t1"))
    assert await get_trail(inventory) == (["stock deducted"], [])
    await execute_batch(inventory, build_command("t1", UNDO))
    assert await get_trail(inventory) == (["stock deducted", "stock returned"], [])


async def test_the_trail_of_held_stock(inventory: InventoryApiClients) -> None:
    await execute_batch(inventory, build_command("t1", DO, RESERVE))
    assert await get_trail(inventory) == (["stock held"], [("stock held", False)])
    await execute_batch(inventory, build_command("t1", CONFIRM, RESERVE))
    assert await get_trail(inventory) == (["stock held", "deduction confirmed"], [("stock held", True)])


async def test_the_trail_of_a_prepared_deduction(inventory: InventoryApiClients) -> None:
    locked = "rows locked by a prepared transaction"
    await execute_batch(inventory, build_command("t1", DO, PREPARE))
    assert await get_trail(inventory) == (["deduction prepared"], [(locked, False)])
    await execute_batch(inventory, build_command("t1", CONFIRM, PREPARE))
    assert await get_trail(inventory) == (["deduction prepared", "deduction confirmed"], [(locked, True)])


async def test_effect_is_active_until_compensated(inventory: InventoryApiClients) -> None:
    async def get_active_effects(transaction_id: str) -> list[tuple[str, bool]]:
        items = (await fetch_trail(inventory.channel, transaction_id)).active_effects
        return [(item.description, item.final) for item in items]

    await execute_batch(inventory, build_command("t1"), build_command("t2", DO, PREPARE))
    assert await get_active_effects("t1") == [("stock deducted", True)]
    assert await get_active_effects("t2") == [("deduction prepared", False)]
    await execute_batch(inventory, build_command("t1", UNDO), build_command("t2", CONFIRM, PREPARE))
    assert await get_active_effects("t1") == []
    assert await get_active_effects("t2") == [("deduction prepared", True)]


async def test_the_trail_of_a_rejection(inventory: InventoryApiClients) -> None:
    await execute_batch(inventory, build_command("t1", DO, RESERVE, sku="rope"), build_command("t2", CONFIRM, RESERVE))
    assert await get_trail(inventory) == (["request rejected: out-of-stock"], [])
    assert await get_trail(inventory, "t2") == (["confirmation rejected: hold-not-found"], [])


async def test_trail_requires_a_valid_transaction_id(inventory: InventoryApiClients) -> None:
    response: httpx.Response = await inventory.http.get("/v1/transactions/a%00b/trail")
    assert response.status_code in {400, 422}
    for invalid_id in ("", "a\0b"):
        with pytest.raises(InvalidRequestError):
            await fetch_trail(inventory.channel, invalid_id)


# Resolution of expired holds.


async def test_expired_holds_are_resolved_through_the_coordinator(make_database: DatabaseFactory) -> None:
    async with serve_coordinator() as address:
        service = serve_inventory(
            await make_database("inventory", MIGRATIONS),
            peers={"order": address},
            prepared_tx_resolve_after_seconds=0.0,
            hold_resolve_interval_seconds=0.01,
        )
        async with service as inventory:
            await seed_products(inventory)
            names = ["yes-held", "no-held", "yes-prepared", "no-prepared"]
            for name in names:
                mode = RESERVE if name.endswith("held") else PREPARE
                assert await execute_batch(inventory, build_command(name, DO, mode, hold_timeout_ms=1)) == [
                    "stock_deducted"
                ]

            async def resolved_ids() -> list[str]:
                items = [(await inventory.http.get(f"/v1/transactions/{name}/trail")).json()["holds"] for name in names]
                return names if all(item["until"] for holds in items for item in holds) else []

            await until(resolved_ids)
            assert await get_stock_levels(inventory) == (6, 0, 4)
            late_commands = [build_command("yes-held", CONFIRM, RESERVE), build_command("no-prepared", UNDO, PREPARE)]
            assert await execute_batch(inventory, *late_commands) == ["confirmed", "restocked"]
