"""What is read from the inventory service's database outside of its transactions."""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from libs.kernel.errors import NotFound
from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.prepared import Prepared
from libs.participant.queries import Holds, ParticipantQueries
from libs.participant.trail import Words
from libs.runtime.database import Database
from libs.runtime.sql import texts
from services.inventory.adapters.rows import PRODUCT_COLUMNS, product_of
from services.inventory.domain import Product
from services.inventory.handlers import DEDUCT_STOCK

WORDS: Mapping[str, Words] = {
    DEDUCT_STOCK: Words(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "stock deducted",
            (Operation.DO, ExecutionMode.RESERVE): "stock held",
            (Operation.DO, ExecutionMode.PREPARE): "deduction prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "deduction confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "stock returned",
        },
        kept={ExecutionMode.RESERVE: "stock held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}

_PRODUCTS = f"SELECT {PRODUCT_COLUMNS} FROM products"  # noqa: S608  (the columns are a constant)
ONE = text(_PRODUCTS + " WHERE sku = :sku")
MANY = text(_PRODUCTS + " WHERE sku = ANY(:skus)").bindparams(*texts("skus"))
PAGE = text(_PRODUCTS + " WHERE sku > :after ORDER BY sku LIMIT :limit")

HOLDS = Holds("deductions")


class InventoryQueries(ParticipantQueries):
    """Reads products and trails."""

    def __init__(self, database: Database, prepared: Prepared) -> None:
        super().__init__(database, WORDS, HOLDS, prepared)

    async def get(self, sku: str) -> Product:
        """Raises NotFound."""
        async with self._database.read() as connection:
            row = (await connection.execute(ONE, {"sku": sku})).one_or_none()
        if row is None:
            raise NotFound(f"there is no product {sku}")
        return product_of(*row)

    async def many(self, skus: Sequence[str]) -> list[Product]:
        async with self._database.read() as connection:
            rows = await connection.execute(MANY, {"skus": list(skus)})
            found = {row[0]: product_of(*row) for row in rows}
        return [found[sku] for sku in skus if sku in found]

    async def page(self, after: str, limit: int) -> tuple[list[Product], str]:
        """Products by sku, and the key of the next page; "" at the end."""
        async with self._database.read() as connection:
            rows = await connection.execute(PAGE, {"after": after, "limit": limit + 1})
            products = [product_of(*row) for row in rows]
        return products[:limit], products[limit - 1].sku if len(products) > limit else ""
