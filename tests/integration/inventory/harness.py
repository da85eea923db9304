"""Harness and command builders for testing the inventory service's handlers on a real database."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dockyard.participant.barrier import BarrierKey, ExecutionMode, Operation
from dockyard.participant.commands import ParticipantCommand
from dockyard.participant.service_assembly import ParticipantResources
from inventory.config import InventorySettings
from inventory.domain import DeductionLine, new_product
from inventory.handlers import (
    CreateProducts,
    InventoryAction,
    InventoryCommandResult,
    build_command,
    build_completion_command,
    build_deduct_command,
)
from inventory.main import MIGRATIONS, InventoryComponents
from shop.events.v1 import events_pb2
from shop.money import Money
from tests.integration.participant.harness import LEASE_MS, BatchParticipantHarness, open_resources, settings_for

__all__ = ["MIGRATIONS", "InventoryHarness", "open_inventory"]

# Selects the products whose reserved or sold count differs from the sum of their deductions.
SELECT_STOCK_MISMATCHES = """
    WITH taken AS (
        SELECT line->>'sku' AS sku, (line->>'quantity')::bigint AS quantity, status
          FROM deductions CROSS JOIN jsonb_array_elements(lines) AS line)
    SELECT sku, reserved, sold FROM products
     WHERE reserved <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'held')
        OR sold <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'deducted')
"""


class InventoryHarness(BatchParticipantHarness[ParticipantCommand[InventoryAction], InventoryCommandResult]):
    def __init__(self, resources: ParticipantResources[InventorySettings]) -> None:
        inventory = InventoryComponents(resources)
        super().__init__(resources, inventory.dispatcher, inventory.queries, inventory.checkout_handler)
        self.handler = inventory.handlers
        self.queries = inventory.queries
        self.application = inventory.application

    async def stock(self, sku: str) -> tuple[int, int]:
        """Return a product's (on hand, sold) counts, and assert that none of its stock is reserved."""
        on_hand, reserved, sold = await self.stock_levels(sku)
        assert not reserved
        return on_hand, sold

    async def stock_levels(self, sku: str) -> tuple[int, int, int]:
        """Return a product's (on hand, reserved, sold) counts, after checking them against the deductions."""
        assert await self.rows(SELECT_STOCK_MISMATCHES) == [], "the stock counts do not match the deductions"
        ((on_hand, reserved, sold),) = await self.rows(
            "SELECT on_hand, reserved, sold FROM products WHERE sku = $1", sku
        )
        return on_hand, reserved, sold

    async def status(self, transaction_id: str) -> str:
        rows = await self.rows("SELECT status FROM deductions WHERE transaction_id = $1", transaction_id)
        return str(rows[0][0]) if rows else "none"

    async def published_listings(self) -> list[tuple[str, int, int]]:
        """Return (SKU, price, revision) for each `ProductListed` event in the outbox."""
        rows = await self.rows("SELECT data FROM outbox WHERE topic = 'catalogue' ORDER BY sequence")
        events = [events_pb2.ProductListed.FromString(data) for (data,) in rows]
        return [(event.sku, event.price.minor_units, event.revision) for event in events]


@asynccontextmanager
async def open_inventory(url: str) -> AsyncIterator[InventoryHarness]:
    """Yield a test harness for the inventory service's handlers, with ten lamps and one rope in stock."""
    async with open_resources("inventory", settings_for(InventorySettings, url)) as resources:
        inventory = InventoryHarness(resources)
        await inventory.execute(create_products("first", lamp=10, rope=1))
        yield inventory


def create_products(key: str, price: int = 100, **stock: int) -> ParticipantCommand[InventoryAction]:
    products = tuple(new_product(sku, sku, Money(price, "EUR"), count) for sku, count in stock.items())
    return build_command(BarrierKey(f"key:{key}", "create-products", Operation.DO), products, CreateProducts(products))


def deduct(transaction_id: str, **lines: int) -> ParticipantCommand[InventoryAction]:
    return build_deduct_command(transaction_id, build_lines(**lines))


def hold(transaction_id: str, lease_ms: int = LEASE_MS, **lines: int) -> ParticipantCommand[InventoryAction]:
    return build_deduct_command(transaction_id, build_lines(**lines), ExecutionMode.RESERVE, lease_ms)


def prepare(transaction_id: str, **lines: int) -> ParticipantCommand[InventoryAction]:
    return build_deduct_command(transaction_id, build_lines(**lines), ExecutionMode.PREPARE)


def confirm(transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE) -> ParticipantCommand[InventoryAction]:
    return build_completion_command(transaction_id, Operation.CONFIRM, mode)


def restock(transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> ParticipantCommand[InventoryAction]:
    return build_completion_command(transaction_id, Operation.UNDO, mode)


def build_lines(**lines: int) -> tuple[DeductionLine, ...]:
    return tuple(DeductionLine(sku, count) for sku, count in lines.items())


def result_with(**lines: int) -> InventoryCommandResult:
    return InventoryCommandResult(lines=build_lines(**lines))
