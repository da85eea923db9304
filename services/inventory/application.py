"""Application layer of the inventory service: the use cases shared by the REST and gRPC APIs."""

from collections.abc import Sequence
from typing import Any

from dockyard.errors import InvalidRequestError
from dockyard.http.page_tokens import decode_page_token, encode_page_token
from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import BarrierKey, Operation
from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.commands import ParticipantCommand
from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.telemetry.tracing import current_traceparent
from dockyard.validation import TRANSACTION_ID
from inventory.domain import DeductionLine, Product
from inventory.handlers import (
    CreateProducts,
    InventoryAction,
    InventoryCommandResult,
    ReceiveStock,
    build_command,
    build_completion_command,
    build_deduct_command,
)
from inventory.ports import Queries
from shop.fields import ID

# The maximum number of SKUs that one request can look up.
LOOKUP_SKUS_MAX = 5000


class InventoryApplicationService:
    """Use cases of the inventory service: manage products, and deduct, confirm or return stock.

    Requests are validated here, before they join a batch. `lease_ms` is the default lease of a hold. When a lease
    expires, the service queries the coordinator for the transaction's outcome. A command can set its own lease.
    """

    def __init__(
        self,
        dispatcher: CommandDispatcher[ParticipantCommand[InventoryAction], InventoryCommandResult],
        queries: Queries,
        idempotency_keys: IdempotencyKeyStore,
        lease_ms: int,
    ) -> None:
        self.idempotency_keys = idempotency_keys
        self._dispatcher = dispatcher
        self._queries = queries
        self._lease_ms = lease_ms

    async def deduct(
        self, transaction_id: str, lines: Sequence[DeductionLine], options: CommandOptions = DEFAULT_OPTIONS
    ) -> InventoryCommandResult:
        """Deduct stock for all of a transaction's lines or none: at once, as a hold, or for two-phase commit."""
        deduct_command = build_deduct_command(
            transaction_id, lines, options.mode, options.hold_timeout_ms or self._lease_ms
        )
        return await self._dispatcher.execute(deduct_command, options)

    async def confirm(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> InventoryCommandResult:
        """Confirm a transaction's held stock as sold or, in prepare mode, commit its two-phase deduction."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.CONFIRM, options.mode), options
        )

    async def restock(self, transaction_id: str, options: CommandOptions = DEFAULT_OPTIONS) -> InventoryCommandResult:
        """Return a transaction's deducted or held units to stock or, in prepare mode, roll back its deduction."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.UNDO, options.mode), options
        )

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the audit trail of what the inventory service did for a business transaction, such as an order."""
        return await self._queries.get_trail(TRANSACTION_ID.check("transaction_id", transaction_id))

    async def create_products(self, key: str, products: Sequence[Product]) -> list[Product]:
        """Create products, or update the name and price of existing ones, and return their current state.

        Raises:
            InvalidRequestError: If a SKU appears twice.
        """
        if len({product.sku for product in products}) != len(products):
            raise InvalidRequestError("each SKU may appear only once in products")
        effect = CreateProducts(tuple(products), current_traceparent())
        result = await self._submit(key, "create-products", products, effect)
        return await self._queries.get_products(result.skus)

    async def receive_stock(self, key: str, sku: str, quantity: int) -> Product:
        """Add a delivery to a product's stock, once per idempotency key, and return the product."""
        await self._submit(key, "receive-stock", (sku, quantity), ReceiveStock(ID.check("sku", sku), quantity))
        return await self._queries.get_product(sku)

    async def get_product(self, sku: str) -> Product:
        """Return the product with a SKU, including its price and stock, or raise `NotFoundError`."""
        return await self._queries.get_product(ID.check("sku", sku))

    async def get_products(self, skus: Sequence[str]) -> list[Product]:
        """Look up products by a list of SKUs, omitting unknown ones.

        Raises:
            InvalidRequestError: If there are more than `LOOKUP_SKUS_MAX` SKUs.
        """
        if len(skus) > LOOKUP_SKUS_MAX:
            raise InvalidRequestError(f"a request can look up at most {LOOKUP_SKUS_MAX} SKUs, not {len(skus)}")
        return await self._queries.get_products(skus)

    async def list_products(self, page_token: str, limit: int) -> tuple[list[Product], str]:
        """Return one page of products, ordered by SKU, and the next page token."""
        after = decode_page_token(page_token, "products", is_key=ID.is_valid)
        products, next_cursor = await self._queries.list_products(after, limit)
        return products, encode_page_token(next_cursor, "products")

    async def _submit(self, key: str, operation: str, payload: Any, effect: InventoryAction) -> InventoryCommandResult:
        return await self._dispatcher.execute(
            build_command(BarrierKey(f"key:{key}", operation, Operation.DO), payload, effect)
        )
