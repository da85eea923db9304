"""A fallback behind a circuit breaker: products are shown from a cache while the inventory service is unavailable.

`FallbackAvailabilityReader.get` asks inventory. If that call fails, or its breaker is open, it returns the cached stock
level and marks it as stale. This is graceful degradation: for displaying a product, stale data is better than an error.
Reserving stock never uses the cache. The rest of the file reads pages in the same way, and refreshes the cache.
"""

import asyncio
import math
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from sqlalchemy import func, select, text

from dockyard import InDoubtError, NotFoundError, ServiceContext, UnavailableError
from dockyard.http import decode_page_token, encode_page_token
from dockyard.telemetry import unsampled_trace
from order.models import Product
from order.service import service
from shop.fields import ID
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.money import Money

# Timeout of a call to inventory. The circuit breaker does not count much shorter timeouts as failures.
INVENTORY_TIMEOUT_SECONDS = 1.1
# How long a request for a page waits for inventory, including the calls before its own. It then reads the cache.
PAGE_WAIT_SECONDS = 2.5
REFRESH_INTERVAL_SECONDS = 10.0
# A larger catalogue is refreshed over several rounds, stalest products first.
MAX_PRODUCTS_PER_REFRESH = 1000
# Keeps each call short, because inventory serves no other request while it lists the products.
MAX_PRODUCTS_PER_CALL = 100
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


@dataclass(frozen=True, slots=True)
class ProductPage:
    """One page of the products, in SKU order.

    Attributes:
        is_stale: True if the page comes from the cache because inventory is unavailable.
    """

    products: Sequence[ProductAvailability]
    next_page_token: str
    is_stale: bool

    @property
    def age_seconds(self) -> float | None:
        """The age of the oldest cached stock level. None if the page is fresh or no stock level is cached."""
        ages = [product.age_seconds for product in self.products if product.age_seconds is not None]
        return max(ages, default=None)


@dataclass(frozen=True, slots=True)
class PageQuery:
    """A request for the first `size` products whose SKU sorts after `after_sku`."""

    after_sku: str
    size: int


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
        self._fetch_page = context.batched("fetch product pages", self._fetch_pages)
        context.add_task(self.run)

    async def get(self, sku: str) -> ProductAvailability:
        """Return a product with its available stock, from the cache if inventory is unavailable.

        Raises:
            NotFoundError: If inventory has no such product.
            UnavailableError: If inventory is unavailable and the product is not cached.
        """
        try:
            # Do not wait behind the batch that is the breaker's trial call.
            self._inventory.policy.check_breaker()
            product = await self._fetch(sku)
        except UnavailableError, InDoubtError:
            return await self._load_cached(sku)

        if product is None:
            raise NotFoundError(f"product {sku} not found")
        return _from_inventory(product)

    async def list_page(self, page_token: str, page_size: int) -> ProductPage:
        """Return a page of products with their available stock, from the cache if inventory is unavailable.

        A page token holds the last SKU of the previous page, so it is valid for both sources.
        """
        after_sku = decode_page_token(page_token, "products", is_key=ID.is_valid)
        query = PageQuery(after_sku, page_size)

        try:
            self._inventory.policy.check_breaker()
            async with asyncio.timeout(PAGE_WAIT_SECONDS):
                response = await self._fetch_page(query)
        except TimeoutError, UnavailableError, InDoubtError:
            return await self._load_cached_page(query)

        products = [_from_inventory(product) for product in response.products]
        return _to_page(products, has_more=bool(response.next_page_token), is_stale=False)

    async def run(self) -> None:
        while True:
            if self._membership.is_leader("availability"):
                # After a failure, the next round tries again.
                with unsampled_trace(), suppress(UnavailableError, InDoubtError):
                    await self.refresh()
            await self._clock.sleep(REFRESH_INTERVAL_SECONDS)

    async def refresh(self) -> None:
        """Fetch the available stock of the stalest cached products from inventory and update the cache.

        If inventory is unavailable, this raises its error and leaves the cache unchanged.
        """
        stalest = select(Product.sku).order_by(Product.available_at.nulls_first(), Product.sku)
        async with service.session() as session:
            skus = list(await session.scalars(stalest.limit(MAX_PRODUCTS_PER_REFRESH)))
        if not skus:
            return

        requested_at = self._clock.monotonic()
        products: list[inventory_pb2.Product] = []
        for offset in range(0, len(skus), MAX_PRODUCTS_PER_CALL):
            page = skus[offset : offset + MAX_PRODUCTS_PER_CALL]
            products.extend(await self._fetch_products(page))

        # A partial refresh must rewrite every row, because `available_at` selects the products for the next round.
        is_full_refresh = len(skus) < MAX_PRODUCTS_PER_REFRESH
        params = {
            "skus": [product.sku for product in products],
            "available": [product.on_hand for product in products],
            "seconds": UNCHANGED_REWRITE_INTERVAL_SECONDS if is_full_refresh else 0.0,
        }
        async with service.transaction() as tx:
            await tx.connection.execute(UPDATE_AVAILABILITY, params)

        self._fully_refreshed_at = requested_at if is_full_refresh else -math.inf

    async def _fetch_batch(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product | None]:
        products = await self._fetch_products(sorted(set(skus)))
        by_sku = {product.sku: product for product in products}
        return [by_sku.get(sku) for sku in skus]

    async def _fetch_pages(
        self, queries: Sequence[PageQuery]
    ) -> Sequence[inventory_pb2.ListProductsResponse]:
        """Fetch each distinct page once, one call at a time. This bounds the load that anonymous clients can cause."""
        responses = {}
        for query in dict.fromkeys(queries):
            request = inventory_pb2.ListProductsRequest(
                after_sku=query.after_sku, page_size=query.size
            )
            responses[query] = await self._call_inventory(request)
        return [responses[query] for query in queries]

    async def _fetch_products(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product]:
        response = await self._call_inventory(inventory_pb2.ListProductsRequest(skus=skus))
        return response.products

    async def _call_inventory(
        self, request: inventory_pb2.ListProductsRequest
    ) -> inventory_pb2.ListProductsResponse:
        # `send` makes one attempt. The cache answers sooner than the retries of `read` would.
        response: inventory_pb2.ListProductsResponse = await self._inventory.send(
            self._stub.ListProducts, request, INVENTORY_TIMEOUT_SECONDS
        )
        return response

    async def _load_cached(self, sku: str) -> ProductAvailability:
        async with service.session() as session:
            result = await session.execute(select(Product, func.now()).where(Product.sku == sku))
            row = result.one_or_none()

        if row is None:
            raise UnavailableError(
                f"inventory is unavailable and product {sku} is not cached; retry later",
                code="peer-unreachable",
            )

        product, now = row
        return self._from_cache(product, now)

    async def _load_cached_page(self, query: PageQuery) -> ProductPage:
        following = select(Product, func.now()).where(Product.sku > query.after_sku)
        page = following.order_by(Product.sku).limit(query.size + 1)
        async with service.session() as session:
            result = await session.execute(page)
            rows = result.all()

        products = [self._from_cache(product, now) for product, now in rows[: query.size]]
        return _to_page(products, has_more=len(rows) > query.size, is_stale=True)

    def _from_cache(self, product: Product, now: datetime) -> ProductAvailability:
        age_seconds = None
        if product.available_at is not None:
            since_full_refresh = self._clock.monotonic() - self._fully_refreshed_at
            age_seconds = min((now - product.available_at).total_seconds(), since_full_refresh)

        price = Money(product.price_minor, product.currency)
        return ProductAvailability(
            product.sku,
            product.name,
            price,
            product.available,
            is_stale=True,
            age_seconds=age_seconds,
        )


def _from_inventory(product: inventory_pb2.Product) -> ProductAvailability:
    price = Money(product.price.minor_units, product.price.currency)
    return ProductAvailability(product.sku, product.name, price, product.on_hand)


def _to_page(
    products: Sequence[ProductAvailability], *, has_more: bool, is_stale: bool
) -> ProductPage:
    last_sku = products[-1].sku if has_more else ""
    return ProductPage(products, encode_page_token(last_sku, "products"), is_stale)


availability = service.resource(FallbackAvailabilityReader)
