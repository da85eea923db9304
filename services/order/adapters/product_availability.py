"""Product availability from the inventory service, with a fallback to a periodically refreshed cache.

This is graceful degradation: for displaying a product, stale data is better than an error. Reserving stock never uses
the cache. See docs/patterns.md.
"""

import math
from collections.abc import Callable, Sequence

from sqlalchemy import Double, bindparam, text

from dockyard.db.batch_sql import bigint_arrays, text_arrays
from dockyard.db.database import Database
from dockyard.errors import InDoubtError, NotFoundError, UnavailableError
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import Clock
from dockyard.runtime.retry_loop import retry_forever
from order.read_ports import ProductAvailabilityView
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.money import Money

# Timeout of a call to inventory. The circuit breaker does not count much shorter timeouts as failures.
INVENTORY_TIMEOUT_SECONDS = 1.1
# After a failed call, requests are served from the cache, and one request per interval probes inventory.
PROBE_INTERVAL_SECONDS = 2.0
REFRESH_INTERVAL_SECONDS = 10.0
# A larger catalogue is refreshed over several rounds, stalest products first.
PRODUCTS_PER_REFRESH_MAX = 1000
# Keeps each call short, because inventory serves no other request while it lists the products.
PRODUCTS_PER_CALL_MAX = 100
# An unchanged row is rewritten only this often. In between, only the leader's memory records that the row is still
# current, so other replicas and restarted ones may overstate its age by this much.
UNCHANGED_REWRITE_INTERVAL_SECONDS = 60.0

SELECT_CACHED_PRODUCT = text(
    """
    SELECT name, price_minor, currency, available, extract(epoch FROM now() - available_at)::float8
      FROM catalogue WHERE sku = :sku
    """
)
SELECT_STALEST_SKUS = text("SELECT sku FROM catalogue ORDER BY available_at NULLS FIRST, sku LIMIT :limit")
# Locks rows in SKU order, like the catalogue upsert, to avoid deadlocks. Unchanged rows younger than `:seconds` are
# neither locked nor written, so an idle refresh writes nothing.
UPDATE_AVAILABILITY = text(
    """
      WITH held AS (
           SELECT sku, fetched.available
             FROM catalogue JOIN unnest(:skus, :available) AS fetched (sku, available) USING (sku)
            WHERE catalogue.available IS DISTINCT FROM fetched.available
               OR catalogue.available_at < now() - make_interval(secs => :seconds)
            ORDER BY sku FOR UPDATE OF catalogue)
    UPDATE catalogue SET available = held.available, available_at = now() FROM held WHERE catalogue.sku = held.sku
    """
).bindparams(*text_arrays("skus"), *bigint_arrays("available"), bindparam("seconds", type_=Double))


class FallbackAvailabilityReader:
    """Product lookup that calls inventory and falls back to a cache table while inventory is unavailable.

    All replicas share the cache. `run` refreshes it until cancelled, but only while this replica is the leader.
    """

    def __init__(
        self, database: Database, inventory: GrpcServiceClient, clock: Clock, is_leader: Callable[[], bool]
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

    async def get(self, sku: str) -> ProductAvailabilityView:
        """Return a product with its available stock, from the cache if inventory is unavailable.

        Raises:
            NotFoundError: If inventory has no such product.
            UnavailableError: If inventory is unavailable and the product is not cached.
        """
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
            raise NotFoundError(f"product {sku} not found")
        return ProductAvailabilityView(
            sku, product.name, Money(product.price.minor_units, product.price.currency), product.on_hand
        )

    async def run(self) -> None:
        await retry_forever(self._refresh_and_sleep, self._clock, "refreshing the availability cache", {})

    async def _refresh_and_sleep(self) -> None:
        if self._is_leader():
            await self.refresh()
        await self._clock.sleep(REFRESH_INTERVAL_SECONDS)

    async def refresh(self) -> None:
        """Fetch the available stock of the stalest cached products from inventory and update the cache.

        If inventory is unavailable, the cache is left unchanged.
        """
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
            # Keep the stale values: the cache exists for such an outage.
            return
        # A partial refresh must rewrite every row, because `available_at` selects the products for the next round.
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

    async def _load_cached(self, sku: str) -> ProductAvailabilityView:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_CACHED_PRODUCT, {"sku": sku})).one_or_none()
        if row is None:
            raise UnavailableError(
                f"inventory is unavailable and product {sku} is not cached; retry later", code="peer-unreachable"
            )
        name, price_minor, currency, available, age_seconds = row
        if age_seconds is not None:
            age_seconds = min(age_seconds, self._clock.monotonic() - self._fully_refreshed_at)
        return ProductAvailabilityView(sku, name, Money(price_minor, currency), available, True, age_seconds)
