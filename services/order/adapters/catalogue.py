"""The local copy of inventory's product catalogue, updated by events and by read-through on a miss."""

import asyncio
from collections.abc import Collection, Iterable, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import bigint_arrays, text_arrays
from dockyard.db.connection import Connection
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, UnavailableError
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.batching import Batcher
from order.ports import ListedProduct
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc

# How long a new order waits for missing products. Short, to leave most of the request's deadline for the checkout.
INVENTORY_TIMEOUT_SECONDS = 2.0
# At 100 lines per order, this reaches the maximum number of products that inventory lists in one call.
ORDERS_PER_CALL_MAX = 50
# Size of the in-memory set of SKUs that are known to be in the `catalogue` table.
CACHED_SKUS_MAX = 50_000
# A cache miss also loads this many subsequent SKUs, which later orders are likely to need.
PREFETCH_SKU_COUNT = 500

# Keeps the newest revision of each product, so updates may arrive from any source and in any order.
UPSERT_PRODUCTS = text(
    """
    INSERT INTO catalogue (sku, name, price_minor, currency, revision)
    SELECT * FROM unnest(:sku, :name, :price_minor, :currency, :revision)
    ON CONFLICT (sku) DO UPDATE
       SET name = excluded.name, price_minor = excluded.price_minor, currency = excluded.currency,
           revision = excluded.revision
     WHERE catalogue.revision < excluded.revision
    """
).bindparams(*text_arrays("sku", "name", "currency"), *bigint_arrays("price_minor", "revision"))
SELECT_PRICES = text("SELECT sku, price_minor, currency FROM catalogue WHERE sku = ANY(:skus)").bindparams(
    *text_arrays("skus")
)
# The given SKUs that exist in the table, plus the SKUs that sort after the first one.
SELECT_SKUS_WITH_PREFETCH = text(
    """
    SELECT sku FROM catalogue WHERE sku = ANY(:skus)
     UNION ALL
    (SELECT sku FROM catalogue WHERE sku > :first ORDER BY sku LIMIT :prefetch)
    """
).bindparams(*text_arrays("skus"))


async def upsert_products(connection: Connection, products: Iterable[ListedProduct]) -> None:
    """Insert or update products in the local catalogue, keeping the newest revision of each.

    Each SKU may appear only once in `products`.
    """
    ordered = sorted(products, key=lambda product: product.sku)
    if ordered:
        await connection.execute(
            UPSERT_PRODUCTS,
            {
                "sku": [product.sku for product in ordered],
                "name": [product.name for product in ordered],
                "price_minor": [product.price.minor_units for product in ordered],
                "currency": [product.price.currency for product in ordered],
                "revision": [product.revision for product in ordered],
            },
        )


class ReadThroughCatalogueLoader:
    """Read-through loader that adds the missing products of a new order to the local catalogue.

    An in-memory set of known SKUs avoids most database queries. Products missing from the table are fetched from
    inventory in batches, one call at a time, which bounds the load that orders for unknown products can cause. Unknown
    SKUs are not cached, because the product may be created at any moment.
    """

    def __init__(
        self, database: Database, inventory: GrpcServiceClient, *, timeout_seconds: float = INVENTORY_TIMEOUT_SECONDS
    ) -> None:
        self._database = database
        self._timeout_seconds = timeout_seconds
        self._inventory = inventory
        self._stub = inventory.stub(inventory_pb2_grpc.InventoryServiceStub)
        self._cached_skus: set[str] = set()
        self._lookup_batcher: Batcher[Collection[str], Collection[str]] = Batcher(
            "load products", self._look_up_locally
        )
        self._fetch_batcher: Batcher[Collection[str], Collection[str]] = Batcher(
            "fetch products", self._fetch_from_inventory, batch_size_max=ORDERS_PER_CALL_MAX
        )

    async def ensure_loaded(self, skus: Collection[str]) -> None:
        uncached = [sku for sku in skus if sku not in self._cached_skus]
        missing = await self._lookup_batcher.submit(uncached) if uncached else ()
        if not missing:
            return
        try:
            async with asyncio.timeout(self._timeout_seconds):
                await self._fetch_batcher.submit(missing)
        except (TimeoutError, InDoubtError) as error:
            raise UnavailableError("inventory did not respond to the product lookup; retry later") from error

    async def drain(self) -> None:
        await self._lookup_batcher.drain()
        await self._fetch_batcher.drain()

    async def _look_up_locally(self, skus_per_order: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        """Return, for each order, the SKUs that are missing from the local catalogue table."""
        skus = sorted(set().union(*skus_per_order))
        async with self._database.read() as connection:
            rows = await connection.execute(
                SELECT_SKUS_WITH_PREFETCH, {"skus": skus, "first": skus[0], "prefetch": PREFETCH_SKU_COUNT}
            )
        self._add_to_cache(rows.column())
        return self._filter_missing(skus_per_order)

    async def _fetch_from_inventory(self, skus_per_order: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        """Fetch and store products from inventory, and return for each order the SKUs that do not exist."""
        request = inventory_pb2.ListProductsRequest(skus=sorted(set().union(*skus_per_order)))
        products = (await self._inventory.read(self._stub.ListProducts, request, self._timeout_seconds)).products
        async with self._database.transaction() as connection:
            await upsert_products(connection, products)
        self._add_to_cache([product.sku for product in products])
        return self._filter_missing(skus_per_order)

    def _add_to_cache(self, skus: Collection[str]) -> None:
        self._cached_skus.update(skus)
        if len(self._cached_skus) > CACHED_SKUS_MAX:
            self._cached_skus = set(skus)

    def _filter_missing(self, skus_per_order: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        return [[sku for sku in skus if sku not in self._cached_skus] for skus in skus_per_order]
