"""What can be ordered: inventory is asked, and while it is away the copy answers that is made every few seconds.

Whoever shows products prefers an old answer to none; whoever reserves them does not, and asks inventory alone.
"""

import math
from collections.abc import Callable, Sequence

from sqlalchemy import Double, bindparam, text

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from libs.kernel.errors import InDoubtError, NotFoundError, UnavailableError
from libs.kernel.money import Money
from libs.resilience.service_client import ServiceClient
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.retry_loop import retry_forever
from libs.runtime.sql import bigint_arrays, text_arrays
from services.order.read_model import ProductView

# Who shows a product waits so long for news of it. (A breaker takes shorter silence for no sign.)
INVENTORY_TIMEOUT_SECONDS = 1.1
# Readers need not wait for somebody who is away: after one silence the copy answers, and one reader in so long asks.
PROBE_INTERVAL_SECONDS = 2.0
REFRESH_INTERVAL_SECONDS = 10.0
# In one round. Of a larger catalogue each product has its turn, those that waited longest first.
PRODUCTS_PER_REFRESH_MAX = 1000
# In one call: inventory answers nobody else while it lists them.
PRODUCTS_PER_CALL_MAX = 100
# How long this process alone remembers that nothing has changed: at another one, and after a restart, an answer
# may look so much older.
UNCHANGED_REWRITE_INTERVAL_SECONDS = 60.0

SELECT_CACHED_PRODUCT = text(
    """
    SELECT name, price_minor, currency, available, extract(epoch FROM now() - available_at)::float8
      FROM catalogue WHERE sku = :sku
    """
)
SELECT_STALEST_SKUS = text("SELECT sku FROM catalogue ORDER BY available_at NULLS FIRST, sku LIMIT :limit")
# In the order in which the copy's other writer takes its rows. What is as it was is not written again for a while, nor
# locked: then nothing is committed.
UPDATE_AVAILABILITY = text(
    """
      WITH held AS (
           SELECT sku, told.available FROM catalogue JOIN unnest(:skus, :available) AS told (sku, available) USING (sku)
            WHERE catalogue.available IS DISTINCT FROM told.available
               OR catalogue.available_at < now() - make_interval(secs => :seconds)
            ORDER BY sku FOR UPDATE OF catalogue)
    UPDATE catalogue SET available = held.available, available_at = now() FROM held WHERE catalogue.sku = held.sku
    """
).bindparams(*text_arrays("skus"), *bigint_arrays("available"), bindparam("seconds", type_=Double))


class CachedProductAvailability:
    """Products as inventory has them, or had them last; `run` keeps the copy until cancelled.

    All processes have the same copy: the one that `leads` keeps it.
    """

    def __init__(
        self, database: Database, inventory: ServiceClient, clock: Clock, is_leader: Callable[[], bool]
    ) -> None:
        self._is_leader = is_leader
        self._database = database
        self._inventory = inventory
        self._stub = inventory.stub(inventory_pb2_grpc.InventoryServiceStub)
        self._clock = clock
        self._next_probe_at = 0.0
        self._fully_refreshed_at = -math.inf
        self._fetch_batcher: Batcher[str, inventory_pb2.Product | None] = Batcher(
            "fetch availability", self._fetch_batch
        )

    async def get(self, sku: str) -> ProductView:
        """Raises NotFound, and Unavailable for what the copy does not know while inventory is away."""
        if self._clock.monotonic() < self._next_probe_at:
            return await self._load_cached(sku)
        if self._next_probe_at:
            self._next_probe_at = self._clock.monotonic() + PROBE_INTERVAL_SECONDS
        try:
            product = await self._fetch_batcher.submit(sku)
        except (UnavailableError, InDoubtError):
            self._next_probe_at = self._clock.monotonic() + PROBE_INTERVAL_SECONDS
            return await self._load_cached(sku)
        self._next_probe_at = 0.0
        if product is None:
            raise NotFoundError(f"there is no product {sku}")
        return ProductView(sku, product.name, Money(product.price.minor_units, product.price.currency), product.on_hand)

    async def run(self) -> None:
        await retry_forever(self._refresh_and_sleep, self._clock, "copying availability", {})

    async def _refresh_and_sleep(self) -> None:
        if self._is_leader():
            await self.refresh()
        await self._clock.sleep(REFRESH_INTERVAL_SECONDS)

    async def refresh(self) -> None:
        """Copies what is available of those products of which that is known for longest."""
        async with self._database.read() as connection:
            skus = (await connection.execute(SELECT_STALEST_SKUS, {"limit": PRODUCTS_PER_REFRESH_MAX})).column()
        if not skus:
            return
        requested_at = self._clock.monotonic()
        try:
            pages = [
                skus[offset : offset + PRODUCTS_PER_CALL_MAX] for offset in range(0, len(skus), PRODUCTS_PER_CALL_MAX)
            ]
            products = [product for page in pages for product in await self._fetch_products(page)]
        except (UnavailableError, InDoubtError):
            # The copy is for this.
            return
        # Of a larger catalogue it is written down each time whose turn it was.
        is_full_refresh = len(skus) < PRODUCTS_PER_REFRESH_MAX
        params = {
            "skus": [product.sku for product in products],
            "available": [product.on_hand for product in products],
            "seconds": UNCHANGED_REWRITE_INTERVAL_SECONDS if is_full_refresh else 0.0,
        }
        async with self._database.transaction() as connection:
            await connection.execute(UPDATE_AVAILABILITY, params)
        self._fully_refreshed_at = requested_at if is_full_refresh else -math.inf

    async def drain(self) -> None:
        await self._fetch_batcher.drain()

    async def _fetch_batch(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product | None]:
        by_sku = {product.sku: product for product in await self._fetch_products(sorted(set(skus)))}
        return [by_sku.get(sku) for sku in skus]

    async def _fetch_products(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product]:
        request = inventory_pb2.ListProductsRequest(skus=skus)
        response: inventory_pb2.ListProductsResponse = await self._inventory.policy.attempt(
            lambda: self._inventory.send(self._stub.ListProducts, request, INVENTORY_TIMEOUT_SECONDS)
        )
        return response.products

    async def _load_cached(self, sku: str) -> ProductView:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_CACHED_PRODUCT, {"sku": sku})).one_or_none()
        if row is None:
            raise UnavailableError(f"inventory cannot be asked about {sku}", code="peer-unreachable")
        name, price_minor, currency, available, age_seconds = row
        if age_seconds is not None:
            age_seconds = min(age_seconds, self._clock.monotonic() - self._fully_refreshed_at)
        return ProductView(sku, name, Money(price_minor, currency), available, True, age_seconds)
