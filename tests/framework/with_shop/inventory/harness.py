"""A harness that serves the inventory service in the test's event loop."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

import grpc

from dockyard.v1 import participant_pb2
from inventory.main import service
from shop.actions import DEDUCT_STOCK
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.scopes import CATALOGUE
from tests.support.participant_commands import (
    CONFIRM,
    DO,
    IMMEDIATE,
    RESERVE,
    UNDO,
    make_command,
    send_batch,
    summarise,
)
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import sign_in

type Mode = participant_pb2.ExecutionMode.ValueType

# Selects the products whose reserved or sold count differs from the sum of their deductions.
SELECT_STOCK_MISMATCHES = """
    WITH taken AS (
        SELECT line->>'sku' AS sku, (line->>'quantity')::bigint AS quantity, status
          FROM deductions CROSS JOIN jsonb_array_elements(lines) AS line)
    SELECT sku, reserved, sold FROM products
     WHERE reserved <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'held')
        OR sold <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'deducted')
"""


class InventoryHarness:
    """Clients for the inventory service's APIs and its database. `channel` is the internal port."""

    def __init__(
        self, running: RunningService, public_channel: grpc.aio.Channel, channel: grpc.aio.Channel
    ) -> None:
        self.running = running
        self.http = running.http
        self.rows = running.rows
        self.channel = channel
        self.public_channel = public_channel
        self.stub = inventory_pb2_grpc.InventoryServiceStub(
            sign_in(public_channel, "ada", CATALOGUE)
        )

    async def create_products(self, key: str, price: int = 4900, **stock: int) -> None:
        products = [
            {
                "sku": sku,
                "name": sku.title(),
                "price": {"minor_units": price, "currency": "EUR"},
                "on_hand": count,
            }
            for sku, count in stock.items()
        ]
        response = await self.http.post(
            "/v1/products", json={"products": products}, headers={"Idempotency-Key": key}
        )
        assert response.status_code == 201, response.text

    async def execute(self, *commands: participant_pb2.Command) -> list[str]:
        """Send commands in one batch, as a coordinator does, and return "ok" or the error code of each."""
        return [summarise(result) for result in await send_batch(self.channel, *commands)]

    async def stock(self, sku: str) -> tuple[int, ...]:
        """Return a product's (on hand, reserved, sold) counts, after checking them against the deductions."""
        assert await self.rows(SELECT_STOCK_MISMATCHES) == [], (
            "the stock counts do not match the deductions"
        )
        (counts,) = await self.rows(
            "SELECT on_hand, reserved, sold FROM products WHERE sku = $1", sku
        )
        return counts


@asynccontextmanager
async def serve_inventory(
    make_database: DatabaseFactory, **settings: Any
) -> AsyncIterator[InventoryHarness]:
    """Run the service on a new database, with ten lamps and one rope. With `redis_url` it consumes events."""
    url = await make_database("inventory", service.migrations)
    async with (
        run_service(service, url, background_tasks="redis_url" in settings, **settings) as running,
        running.grpc() as public,
        running.grpc("internal") as internal,
    ):
        inventory = InventoryHarness(running, public, internal)
        await inventory.create_products("catalogue", lamp=10, rope=1)
        yield inventory


def deduct(
    transaction_id: str, mode: Mode = IMMEDIATE, **quantities: int
) -> participant_pb2.Command:
    lines = [kernel_pb2.Line(sku=sku, quantity=quantity) for sku, quantity in quantities.items()]
    return _command(transaction_id, DO, mode, lines)


def confirm(transaction_id: str, mode: Mode = RESERVE) -> participant_pb2.Command:
    return _command(transaction_id, CONFIRM, mode, [])


def undo(transaction_id: str, mode: Mode = IMMEDIATE) -> participant_pb2.Command:
    return _command(transaction_id, UNDO, mode, [])


def _command(
    transaction_id: str,
    operation: participant_pb2.Operation.ValueType,
    mode: Mode,
    lines: list[kernel_pb2.Line],
) -> participant_pb2.Command:
    request = inventory_pb2.DeductStock(lines=lines)
    return make_command(DEDUCT_STOCK, request, transaction_id, operation, mode=mode)
