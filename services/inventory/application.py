"""What inventory can be asked for, over whichever protocol: the list of its use cases."""

from collections.abc import Sequence
from typing import Any

from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.errors import InvalidRequestError
from libs.kernel.field_constraints import FIELD_CONSTRAINTS, validate_field
from libs.participant.audit_trail import AuditTrail
from libs.participant.barrier import BarrierKey, Operation
from libs.participant.command_dispatcher import CommandDispatcher
from libs.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from libs.participant.commands import Command
from libs.participant.idempotency_keys import IdempotencyKeyStore
from libs.telemetry.tracing import current_traceparent
from services.inventory.domain import Line, Product
from services.inventory.handlers import (
    CreateProducts,
    InventoryAction,
    InventoryResult,
    ReceiveStock,
    build_command,
    build_completion_command,
    build_deduct_command,
)
from services.inventory.ports import Queries

# Products asked for by name in one request.
LOOKUP_SKUS_MAX = 5000


class InventoryApplicationService:
    """Everything that is asked is checked here first: what could never succeed does not reach a batch.

    `lease_ms` is how long stock is held before we ask, unless the command says otherwise.
    """

    def __init__(
        self,
        dispatcher: CommandDispatcher[Command[InventoryAction], InventoryResult],
        queries: Queries,
        idempotency_keys: IdempotencyKeyStore,
        lease_ms: int,
    ) -> None:
        self.idempotency_keys = idempotency_keys
        self._dispatcher = dispatcher
        self._queries = queries
        self._lease_ms = lease_ms

    async def deduct(
        self, transaction_id: str, lines: Sequence[Line], options: CommandOptions = DEFAULT_OPTIONS
    ) -> InventoryResult:
        deduct_command = build_deduct_command(transaction_id, lines, options.mode, options.lease_ms or self._lease_ms)
        return await self._dispatcher.execute(deduct_command, options)

    async def confirm(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> InventoryResult:
        """Makes final what is held or, in that mode, prepared; once."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.CONFIRM, options.mode), options
        )

    async def restock(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> InventoryResult:
        """Puts back what is there, however it was taken; what is prepared only in that mode."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.UNDO, options.mode), options
        )

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What was done for a transaction."""
        return await self._queries.get_trail(validate_field("transaction_id", transaction_id))

    async def create_products(self, key: str, products: Sequence[Product]) -> list[Product]:
        """The products as they are then. Raises Invalid for one that is named twice."""
        if len({product.sku for product in products}) != len(products):
            raise InvalidRequestError("each product is named once")
        effect = CreateProducts(tuple(products), current_traceparent())
        result = await self._submit(key, "create-products", products, effect)
        return await self._queries.get_products(result.skus)

    async def receive_stock(self, key: str, sku: str, quantity: int) -> Product:
        """The product as it is then."""
        await self._submit(key, "receive-stock", (sku, quantity), ReceiveStock(validate_field("sku", sku), quantity))
        return await self._queries.get_product(sku)

    async def get_product(self, sku: str) -> Product:
        """Raises NotFound."""
        return await self._queries.get_product(validate_field("sku", sku))

    async def get_products(self, skus: Sequence[str]) -> list[Product]:
        """Those of these products that exist. Raises Invalid for too many."""
        if len(skus) > LOOKUP_SKUS_MAX:
            raise InvalidRequestError(f"at most {LOOKUP_SKUS_MAX} products can be asked for by name, not {len(skus)}")
        return await self._queries.get_products(skus)

    async def list_products(self, page_token: str, limit: int) -> tuple[list[Product], str]:
        """Products by sku, and the token of the next page."""
        after = decode_page_token(page_token, "products", is_key=FIELD_CONSTRAINTS["sku"].is_valid)
        products, next_cursor = await self._queries.list_products(after, limit)
        return products, encode_page_token(next_cursor, "products")

    async def _submit(self, key: str, operation: str, payload: Any, effect: InventoryAction) -> InventoryResult:
        return await self._dispatcher.execute(
            build_command(BarrierKey(f"key:{key}", operation, Operation.DO), payload, effect)
        )
