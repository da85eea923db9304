"""Inventory on a real database: its handlers, what it prepares, what it hears, and the books to check them by."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dockyard_contracts.events.v1 import events_pb2
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Key, Operation
from libs.participant.commands import Command
from libs.participant.service import Resources
from services.inventory.config import InventorySettings
from services.inventory.domain import Line, new_product
from services.inventory.handlers import CreateProducts, Done, Effect, command, deduction, ending
from services.inventory.main import MIGRATIONS, InventoryService
from tests.integration.participant.insides import LEASE_MS, BatchedInsides, open_resources, settings_for

__all__ = ["MIGRATIONS", "RunningInventory", "open_inventory"]

# What the deductions say that is reserved and sold, and what the products say, where the two differ.
DIFFERENCES = """
    WITH taken AS (
        SELECT line->>'sku' AS sku, (line->>'quantity')::bigint AS quantity, status
          FROM deductions CROSS JOIN jsonb_array_elements(lines) AS line)
    SELECT sku, reserved, sold FROM products
     WHERE reserved <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'held')
        OR sold <> (SELECT coalesce(sum(quantity), 0) FROM taken WHERE sku = products.sku AND status = 'deducted')
"""


class RunningInventory(BatchedInsides[Command[Effect], Done]):
    def __init__(self, resources: Resources[InventorySettings]) -> None:
        inventory = InventoryService(resources)
        super().__init__(resources, inventory.role, inventory.queries, inventory.checkouts)
        self.handlers = inventory.handlers
        self.queries = inventory.queries
        self.application = inventory.application

    async def stock(self, sku: str) -> tuple[int, int]:
        """On hand and sold, while nothing is reserved."""
        on_hand, reserved, sold = await self.counted(sku)
        assert not reserved
        return on_hand, sold

    async def counted(self, sku: str) -> tuple[int, int, int]:
        """On hand, reserved, sold, by the products and by the deductions alike."""
        assert await self.rows(DIFFERENCES) == [], "the products differ from the deductions"
        ((on_hand, reserved, sold),) = await self.rows(
            "SELECT on_hand, reserved, sold FROM products WHERE sku = $1", sku
        )
        return on_hand, reserved, sold

    async def status(self, transaction_id: str) -> str:
        found = await self.rows("SELECT status FROM deductions WHERE transaction_id = $1", transaction_id)
        return str(found[0][0]) if found else "none"

    async def announced(self) -> list[tuple[str, int, int]]:
        """Every listing that was written down to be published: sku, price, revision."""
        rows = await self.rows("SELECT data FROM outbox WHERE topic = 'catalogue' ORDER BY sequence")
        listed = [events_pb2.ProductListed.FromString(data) for (data,) in rows]
        return [(one.sku, one.price.minor_units, one.revision) for one in listed]


@asynccontextmanager
async def open_inventory(url: str) -> AsyncIterator[RunningInventory]:
    """Ten lamps and a rope."""
    async with open_resources("inventory", settings_for(InventorySettings, url)) as resources:
        inventory = RunningInventory(resources)
        await inventory.execute(create("first", lamp=10, rope=1))
        yield inventory


def create(key: str, price: int = 100, **stock: int) -> Command[Effect]:
    products = tuple(new_product(sku, sku, Money(price, "EUR"), count) for sku, count in stock.items())
    return command(Key(f"key:{key}", "create-products", Operation.DO), products, CreateProducts(products))


def deduct(transaction_id: str, **lines: int) -> Command[Effect]:
    return deduction(transaction_id, lines_of(**lines))


def hold(transaction_id: str, lease_ms: int = LEASE_MS, **lines: int) -> Command[Effect]:
    return deduction(transaction_id, lines_of(**lines), ExecutionMode.RESERVE, lease_ms)


def prepare(transaction_id: str, **lines: int) -> Command[Effect]:
    return deduction(transaction_id, lines_of(**lines), ExecutionMode.PREPARE)


def confirm(transaction_id: str, mode: ExecutionMode = ExecutionMode.RESERVE) -> Command[Effect]:
    return ending(transaction_id, Operation.CONFIRM, mode)


def restock(transaction_id: str, mode: ExecutionMode = ExecutionMode.IMMEDIATE) -> Command[Effect]:
    return ending(transaction_id, Operation.UNDO, mode)


def lines_of(**lines: int) -> tuple[Line, ...]:
    return tuple(Line(sku, count) for sku, count in lines.items())


def done(**lines: int) -> Done:
    return Done(lines=lines_of(**lines))
