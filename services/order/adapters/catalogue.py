"""The copy of inventory's catalogue: kept by its events, and by asking for what a new order names and it lacks."""

import asyncio
from collections.abc import Collection, Iterable, Sequence

from sqlalchemy import text

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from libs.kernel.errors import InDoubt, Unavailable
from libs.resilience.peer import Peer
from libs.runtime.batching import Batcher
from libs.runtime.connection import Connection
from libs.runtime.database import Database
from libs.runtime.sql import bigints, texts
from services.order.ports import ListedProduct

# How long an order waits for what is known of its products; the rest of its patience is for its checkout.
ASK_SECONDS = 2.0
# Orders whose products are asked for in one call: with a hundred lines each, as many as inventory tells at once.
ORDERS_PER_CALL_MAX = 50
# How many products a process remembers as present in the copy.
KNOWN_MAX = 50_000
# So many products a process learns of at once: who asks for one is followed by others who ask for its neighbours.
NEIGHBOURS = 500

# Keeps the newest revision of each product, whoever told of it, and in whatever order.
UPSERT_PRODUCTS = text(
    """
    INSERT INTO catalogue (sku, name, price_minor, currency, revision)
    SELECT * FROM unnest(:sku, :name, :price_minor, :currency, :revision)
    ON CONFLICT (sku) DO UPDATE
       SET name = excluded.name, price_minor = excluded.price_minor, currency = excluded.currency,
           revision = excluded.revision
     WHERE catalogue.revision < excluded.revision
    """
).bindparams(*texts("sku", "name", "currency"), *bigints("price_minor", "revision"))
# The price of each of these products, as far as the copy knows.
PRICES = text("SELECT sku, price_minor, currency FROM catalogue WHERE sku = ANY(:skus)").bindparams(*texts("skus"))
# Those of these products that the copy has, and the products that follow the first one.
SKUS_AROUND = text(
    """
    SELECT sku FROM catalogue WHERE sku = ANY(:skus)
     UNION ALL
    (SELECT sku FROM catalogue WHERE sku > :first ORDER BY sku LIMIT :neighbours)
    """
).bindparams(*texts("skus"))


async def keep(connection: Connection, products: Iterable[ListedProduct]) -> None:
    """Writes down products, each at most once."""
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


class CatalogueLookup:
    """Completes the copy by what new orders name.

    The copy has nearly always what is wanted, and a process remembers that. Only for the rest inventory is asked, one
    call at a time for all who wait: orders for what does not exist cause so much work and no more. What does not exist
    is not remembered: it may in a moment.
    """

    def __init__(self, database: Database, inventory: Peer, *, ask_seconds: float = ASK_SECONDS) -> None:
        self._database = database
        self._ask_seconds = ask_seconds
        self._inventory = inventory
        self._stub = inventory.stub(inventory_pb2_grpc.InventoryServiceStub)
        self._known: set[str] = set()
        self._looking: Batcher[Collection[str], Collection[str]] = Batcher("load products", self._look)
        self._asking: Batcher[Collection[str], Collection[str]] = Batcher(
            "fetch products", self._ask, batch_rows_max=ORDERS_PER_CALL_MAX
        )

    async def complete(self, skus: Collection[str]) -> None:
        unsure = [sku for sku in skus if sku not in self._known]
        absent = await self._looking.submit(unsure) if unsure else ()
        if not absent:
            return
        try:
            async with asyncio.timeout(self._ask_seconds):
                await self._asking.submit(absent)
        except (TimeoutError, InDoubt) as error:
            raise Unavailable("inventory does not say whether it has these products") from error

    async def drain(self) -> None:
        await self._looking.drain()
        await self._asking.drain()

    async def _look(self, wanted: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        """Of each order's products, those that the copy lacks."""
        skus = sorted(set().union(*wanted))
        async with self._database.read() as connection:
            found = await connection.execute(SKUS_AROUND, {"skus": skus, "first": skus[0], "neighbours": NEIGHBOURS})
        self._remember(found.column())
        return self._absent(wanted)

    async def _ask(self, wanted: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        """Of each order's products, those that do not exist."""
        request = inventory_pb2.ListProductsRequest(skus=sorted(set().union(*wanted)))
        products = (await self._inventory.read(self._stub.ListProducts, request, self._ask_seconds)).products
        async with self._database.transaction() as connection:
            await keep(connection, products)
        self._remember([product.sku for product in products])
        return self._absent(wanted)

    def _remember(self, skus: Collection[str]) -> None:
        self._known.update(skus)
        if len(self._known) > KNOWN_MAX:
            self._known = set(skus)

    def _absent(self, wanted: Sequence[Collection[str]]) -> Sequence[Collection[str]]:
        return [[sku for sku in skus if sku not in self._known] for skus in wanted]
