"""Read-only queries on the inventory database that run outside a unit of work."""

from collections.abc import Mapping, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import text_arrays
from dockyard.db.database import Database
from dockyard.errors import NotFoundError
from dockyard.participant.audit_trail import AuditTrailLabels
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.prepared_transactions import PreparedTransactionStore
from dockyard.participant.queries import AuditTrailAndHoldQueries, HoldLookupSql
from inventory.adapters.row_mapping import PRODUCT_COLUMNS, product_from_row
from inventory.domain import Product
from inventory.handlers import DEDUCT_STOCK

TRAIL_LABELS: Mapping[str, AuditTrailLabels] = {
    DEDUCT_STOCK: AuditTrailLabels(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "stock deducted",
            (Operation.DO, ExecutionMode.RESERVE): "stock held",
            (Operation.DO, ExecutionMode.PREPARE): "deduction prepared",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "deduction confirmed",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "stock returned",
        },
        holds={ExecutionMode.RESERVE: "stock held", ExecutionMode.PREPARE: "rows locked by a prepared transaction"},
    )
}

_SELECT_PRODUCTS = f"SELECT {PRODUCT_COLUMNS} FROM products"  # noqa: S608  (the columns are a constant)
SELECT_PRODUCT = text(_SELECT_PRODUCTS + " WHERE sku = :sku")
SELECT_PRODUCTS_BY_SKU = text(_SELECT_PRODUCTS + " WHERE sku = ANY(:skus)").bindparams(*text_arrays("skus"))
SELECT_PRODUCT_PAGE = text(_SELECT_PRODUCTS + " WHERE sku > :after ORDER BY sku LIMIT :limit")

HOLDS = HoldLookupSql("deductions")


class PostgresInventoryQueries(AuditTrailAndHoldQueries):
    """Read-only PostgreSQL queries for products and for the history of each transaction's stock changes."""

    def __init__(self, database: Database, prepared: PreparedTransactionStore) -> None:
        super().__init__(database, TRAIL_LABELS, HOLDS, prepared)

    async def get_product(self, sku: str) -> Product:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_PRODUCT, {"sku": sku})).one_or_none()
        if row is None:
            raise NotFoundError(f"there is no product {sku}")
        return product_from_row(*row)

    async def get_products(self, skus: Sequence[str]) -> list[Product]:
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_PRODUCTS_BY_SKU, {"skus": list(skus)})
            products = {row[0]: product_from_row(*row) for row in rows}
        return [products[sku] for sku in skus if sku in products]

    async def list_products(self, after: str, limit: int) -> tuple[list[Product], str]:
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_PRODUCT_PAGE, {"after": after, "limit": limit + 1})
            products = [product_from_row(*row) for row in rows]
        return products[:limit], products[limit - 1].sku if len(products) > limit else ""
