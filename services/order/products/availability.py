"""Product availability from the inventory service, with a fallback to a periodically refreshed cache.

This is graceful degradation: for displaying a product, stale data is better than an error. Reserving stock never uses
the cache. See docs/patterns.md.
"""

import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from sqlalchemy import func, select, text

from dockyard import InDoubtError, NotFoundError, ServiceContext, UnavailableError
from dockyard.telemetry import unsampled_trace
from order.models import Product
from order.service import service
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.money import Money

# Timeout of a call to inventory. The circuit breaker does not count much shorter timeouts as failures.
INVENTORY_TIMEOUT_SECONDS = 1.1
REFRESH_INTERVAL_SECONDS = 10.0
# A larger catalogue is refreshed over several rounds, stalest products first.
PRODUCTS_PER_REFRESH_MAX = 1000
# Keeps each call short, because inventory serves no other request while it lists the products.
PRODUCTS_PER_CALL_MAX = 100
# An unchanged row is rewritten only this often. In between, only the leader's memory records that the row is still
# current, so other replicas and restarted ones may overstate its age by this much.
UNCHANGED_REWRITE_INTERVAL_SECONDS = 60.0

# Locks rows in SKU order, like the catalogue upsert, to avoid deadlocks. Unchanged rows younger than `:seconds` are
# neither locked nor written, so an idle refresh writes nothing.
UPDATE_AVAILABILITY = text(
    """
      WITH held AS (
           SELECT sku, fetched.available
             FROM catalogue JOIN unnest(CAST(:skus AS text[]), CAST(:available AS bigint[])) AS fetched (sku, available)
            USING (sku)
            WHERE catalogue.available IS DISTINCT FROM fetched.available
               OR catalogue.available_at < now() - make_interval(secs => :seconds)
            ORDER BY sku FOR UPDATE OF catalogue)
    UPDATE catalogue SET available = held.available, available_at = now() FROM held WHERE catalogue.sku = held.sku
    """
)


@dataclass(frozen=True, slots=True)
class ProductAvailability:
    """A product with its price and available stock, as shown to customers.

    Attributes:
        available: The number of units that can be ordered, or None if unknown.
        is_stale: True if the data comes from the cache because inventory is unavailable.
        age_seconds: The age of the cached stock level. None if the data is fresh or no stock level is cached.
    """

    sku: str
    name: str
    price: Money
    available: int | None
    is_stale: bool = False
    age_seconds: float | None = None


class FallbackAvailabilityReader:
    """Product lookup that calls inventory and falls back to a cache table while inventory is unavailable.

    All replicas share the cache, and the leader refreshes it.
    """

    def __init__(self, context: ServiceContext) -> None:
        self._membership = context.membership
        self._inventory = context.grpc_client("inventory")
        self._stub = self._inventory.stub(inventory_pb2_grpc.InventoryServiceStub)
        self._clock = context.clock
        self._fully_refreshed_at = -math.inf
        self._fetch = context.batched("fetch availability", self._fetch_batch)
        context.add_task(self.run)

    async def get(self, sku: str) -> ProductAvailability:
        """Return a product with its available stock, from the cache if inventory is unavailable.

        Raises:
            NotFoundError: If inventory has no such product.
            UnavailableError: If inventory is unavailable and the product is not cached.
        """
        try:
            self._inventory.policy.check_breaker()  # Do not wait behind the batch that is the breaker's trial call.
            product = await self._fetch(sku)
        except (UnavailableError, InDoubtError):
            return await self._load_cached(sku)
        if product is None:
            raise NotFoundError(f"product {sku} not found")
        return ProductAvailability(
            sku, product.name, Money(product.price.minor_units, product.price.currency), product.on_hand
        )

    async def run(self) -> None:
        while True:
            if self._membership.is_leader("availability"):
                with unsampled_trace(), suppress(UnavailableError, InDoubtError):  # The next round tries again.
                    await self.refresh()
            await self._clock.sleep(REFRESH_INTERVAL_SECONDS)

    async def refresh(self) -> None:
        """Fetch the available stock of the stalest cached products from inventory and update the cache.

        If inventory is unavailable, this raises its error and leaves the cache unchanged.
        """
        stalest = select(Product.sku).order_by(Product.available_at.nulls_first(), Product.sku)
        async with service.session() as session:
            skus = (await session.scalars(stalest.limit(PRODUCTS_PER_REFRESH_MAX))).all()
        if not skus:
            return
        requested_at = self._clock.monotonic()
        pages = [skus[offset : offset + PRODUCTS_PER_CALL_MAX] for offset in range(0, len(skus), PRODUCTS_PER_CALL_MAX)]
        products = [product for page in pages for product in await self._fetch_products(page)]
        # A partial refresh must rewrite every row, because `available_at` selects the products for the next round.
        is_full_refresh = len(skus) < PRODUCTS_PER_REFRESH_MAX
        params = {
            "skus": [product.sku for product in products],
            "available": [product.on_hand for product in products],
            "seconds": UNCHANGED_REWRITE_INTERVAL_SECONDS if is_full_refresh else 0.0,
        }
        async with service.transaction() as tx:
            await tx.connection.execute(UPDATE_AVAILABILITY, params)
        self._fully_refreshed_at = requested_at if is_full_refresh else -math.inf

    async def _fetch_batch(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product | None]:
        by_sku = {product.sku: product for product in await self._fetch_products(sorted(set(skus)))}
        return [by_sku.get(sku) for sku in skus]

    async def _fetch_products(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product]:
        request = inventory_pb2.ListProductsRequest(skus=skus)
        response: inventory_pb2.ListProductsResponse = await self._inventory.policy.attempt(
            lambda: self._inventory.send(self._stub.ListProducts, request, INVENTORY_TIMEOUT_SECONDS)
        )
        return response.products

    async def _load_cached(self, sku: str) -> ProductAvailability:
        async with service.session() as session:
            row = (await session.execute(select(Product, func.now()).where(Product.sku == sku))).one_or_none()
        if row is None:
            raise UnavailableError(
                f"inventory is unavailable and product {sku} is not cached; retry later", code="peer-unreachable"
            )
        product, now = row
        age_seconds = None
        if product.available_at is not None:
            since_full_refresh = self._clock.monotonic() - self._fully_refreshed_at
            age_seconds = min((now - product.available_at).total_seconds(), since_full_refresh)
        price = Money(product.price_minor, product.currency)
        return ProductAvailability(sku, product.name, price, product.available, True, age_seconds)


availability = service.resource(FallbackAvailabilityReader)
