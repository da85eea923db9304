"""What can be ordered: inventory is asked, and while it is away the copy answers that is made every few seconds.

Whoever shows products prefers an old answer to none; whoever reserves them does not, and asks inventory alone.
"""

import math
from collections.abc import Callable, Sequence

from sqlalchemy import Double, bindparam, text

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from libs.kernel.errors import InDoubt, NotFound, Unavailable
from libs.kernel.money import Money
from libs.resilience.peer import Peer
from libs.runtime.batching import Batcher
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.runtime.persistence import again_and_again
from libs.runtime.sql import bigints, texts
from services.order.read_model import ProductView

# Who shows a product waits so long for news of it. (A breaker takes shorter silence for no sign.)
ASK_SECONDS = 1.1
# Readers need not wait for somebody who is away: after one silence the copy answers, and one reader in so long asks.
AWAY_SECONDS = 2.0
COPY_EVERY_SECONDS = 10.0
# In one round. Of a larger catalogue each product has its turn, those that waited longest first.
COPIED_MAX = 1000
# In one call: inventory answers nobody else while it lists them.
ASKED_MAX = 100
# How long this process alone remembers that nothing has changed: at another one, and after a restart, an answer
# may look so much older.
REMEMBERED_SECONDS = 60.0

LAST_KNOWN = text(
    """
    SELECT name, price_minor, currency, available, extract(epoch FROM now() - available_at)::float8
      FROM catalogue WHERE sku = :sku
    """
)
OLDEST = text("SELECT sku FROM catalogue ORDER BY available_at NULLS FIRST, sku LIMIT :limit")
# In the order in which the copy's other writer takes its rows. What is as it was is not written again for a while, nor
# locked: then nothing is committed.
KEEP = text(
    """
      WITH held AS (
           SELECT sku, told.available FROM catalogue JOIN unnest(:skus, :available) AS told (sku, available) USING (sku)
            WHERE catalogue.available IS DISTINCT FROM told.available
               OR catalogue.available_at < now() - make_interval(secs => :seconds)
            ORDER BY sku FOR UPDATE OF catalogue)
    UPDATE catalogue SET available = held.available, available_at = now() FROM held WHERE catalogue.sku = held.sku
    """
).bindparams(*texts("skus"), *bigints("available"), bindparam("seconds", type_=Double))


class InventoryAvailability:
    """Products as inventory has them, or had them last; `run` keeps the copy until cancelled.

    All processes have the same copy: the one that `leads` keeps it.
    """

    def __init__(self, database: Database, inventory: Peer, clock: Clock, leads: Callable[[], bool]) -> None:
        self._leads = leads
        self._database = database
        self._inventory = inventory
        self._stub = inventory.stub(inventory_pb2_grpc.InventoryServiceStub)
        self._clock = clock
        self._away_until = 0.0
        self._all_known_at = -math.inf
        self._asking: Batcher[str, inventory_pb2.Product | None] = Batcher("fetch availability", self._ask_all)

    async def of(self, sku: str) -> ProductView:
        """Raises NotFound, and Unavailable for what the copy does not know while inventory is away."""
        if self._clock.monotonic() < self._away_until:
            return await self._last_known(sku)
        if self._away_until:
            self._away_until = self._clock.monotonic() + AWAY_SECONDS
        try:
            product = await self._asking.submit(sku)
        except (Unavailable, InDoubt):
            self._away_until = self._clock.monotonic() + AWAY_SECONDS
            return await self._last_known(sku)
        self._away_until = 0.0
        if product is None:
            raise NotFound(f"there is no product {sku}")
        return ProductView(sku, product.name, Money(product.price.minor_units, product.price.currency), product.on_hand)

    async def run(self) -> None:
        await again_and_again(self._round, self._clock, "copying availability", {})

    async def _round(self) -> None:
        if self._leads():
            await self.copy()
        await self._clock.sleep(COPY_EVERY_SECONDS)

    async def copy(self) -> None:
        """Copies what is available of those products of which that is known for longest."""
        async with self._database.read() as connection:
            skus = (await connection.execute(OLDEST, {"limit": COPIED_MAX})).column()
        if not skus:
            return
        asked_at = self._clock.monotonic()
        try:
            pages = [skus[first : first + ASKED_MAX] for first in range(0, len(skus), ASKED_MAX)]
            products = [product for page in pages for product in await self._ask(page)]
        except (Unavailable, InDoubt):
            # The copy is for this.
            return
        # Of a larger catalogue it is written down each time whose turn it was.
        is_all = len(skus) < COPIED_MAX
        told = {
            "skus": [one.sku for one in products],
            "available": [one.on_hand for one in products],
            "seconds": REMEMBERED_SECONDS if is_all else 0.0,
        }
        async with self._database.transaction() as connection:
            await connection.execute(KEEP, told)
        self._all_known_at = asked_at if is_all else -math.inf

    async def drain(self) -> None:
        await self._asking.drain()

    async def _ask_all(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product | None]:
        found = {one.sku: one for one in await self._ask(sorted(set(skus)))}
        return [found.get(sku) for sku in skus]

    async def _ask(self, skus: Sequence[str]) -> Sequence[inventory_pb2.Product]:
        request = inventory_pb2.ListProductsRequest(skus=skus)
        answer: inventory_pb2.ListProductsResponse = await self._inventory.policy.attempt(
            lambda: self._inventory.send(self._stub.ListProducts, request, ASK_SECONDS)
        )
        return answer.products

    async def _last_known(self, sku: str) -> ProductView:
        async with self._database.read() as connection:
            row = (await connection.execute(LAST_KNOWN, {"sku": sku})).one_or_none()
        if row is None:
            raise Unavailable(f"inventory cannot be asked about {sku}", code="peer-unreachable")
        name, price_minor, currency, available, age_seconds = row
        if age_seconds is not None:
            age_seconds = min(age_seconds, self._clock.monotonic() - self._all_known_at)
        return ProductView(sku, name, Money(price_minor, currency), available, True, age_seconds)
