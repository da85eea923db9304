"""What inventory can be asked for, over whichever protocol: the list of its use cases."""

from collections.abc import Sequence
from typing import Any

from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.errors import Invalid
from libs.kernel.fields import FIELDS, check
from libs.participant.barrier import Key, Operation
from libs.participant.commands import Command
from libs.participant.request_keys import RequestKeys
from libs.participant.role import Role
from libs.participant.terms import AT_ONCE, Terms
from libs.participant.trail import Trail
from libs.telemetry.tracing import current_traceparent
from services.inventory.domain import Line, Product
from services.inventory.handlers import (
    CreateProducts,
    Done,
    Effect,
    ReceiveStock,
    command,
    deduction,
    ending,
)
from services.inventory.ports import Queries

# Products asked for by name in one request.
NAMED_MAX = 5000


class Application:
    """Everything that is asked is checked here first: what could never succeed does not reach a batch.

    `lease_ms` is how long stock is held before we ask, unless the command says otherwise.
    """

    def __init__(self, role: Role[Command[Effect], Done], queries: Queries, keys: RequestKeys, lease_ms: int) -> None:
        self.keys = keys
        self._role = role
        self._queries = queries
        self._lease_ms = lease_ms

    async def deduct(self, transaction_id: str, lines: Sequence[Line], terms: Terms = AT_ONCE) -> Done:
        wanted = deduction(transaction_id, lines, terms.mode, terms.lease_ms or self._lease_ms)
        return await self._role.execute(wanted, terms)

    async def confirm(self, transaction_id: str, terms: Terms = AT_ONCE) -> Done:
        """Makes final what is held or, in that mode, prepared; once."""
        return await self._role.execute(ending(transaction_id, Operation.CONFIRM, terms.mode), terms)

    async def restock(self, transaction_id: str, terms: Terms = AT_ONCE) -> Done:
        """Puts back what is there, however it was taken; what is prepared only in that mode."""
        return await self._role.execute(ending(transaction_id, Operation.UNDO, terms.mode), terms)

    async def trail(self, transaction_id: str) -> Trail:
        """What was done for a transaction."""
        return await self._queries.trail(check("transaction_id", transaction_id))

    async def create(self, key: str, products: Sequence[Product]) -> list[Product]:
        """The products as they are then. Raises Invalid for one that is named twice."""
        if len({one.sku for one in products}) != len(products):
            raise Invalid("each product is named once")
        effect = CreateProducts(tuple(products), current_traceparent())
        done = await self._submit(key, "create-products", products, effect)
        return await self._queries.many(done.skus)

    async def receive(self, key: str, sku: str, quantity: int) -> Product:
        """The product as it is then."""
        await self._submit(key, "receive-stock", (sku, quantity), ReceiveStock(check("sku", sku), quantity))
        return await self._queries.get(sku)

    async def product(self, sku: str) -> Product:
        """Raises NotFound."""
        return await self._queries.get(check("sku", sku))

    async def named(self, skus: Sequence[str]) -> list[Product]:
        """Those of these products that exist. Raises Invalid for too many."""
        if len(skus) > NAMED_MAX:
            raise Invalid(f"at most {NAMED_MAX} products can be asked for by name, not {len(skus)}")
        return await self._queries.many(skus)

    async def page(self, token: str, limit: int) -> tuple[list[Product], str]:
        """Products by sku, and the token of the next page."""
        after = decode_page_token(token, "products", is_key=FIELDS["sku"].allows)
        products, following = await self._queries.page(after, limit)
        return products, encode_page_token(following, "products")

    async def _submit(self, key: str, operation: str, asked: Any, effect: Effect) -> Done:
        return await self._role.execute(command(Key(f"key:{key}", operation, Operation.DO), asked, effect))
