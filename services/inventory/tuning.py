"""The hook that makes the checkout's step faster under load. The step is correct without it."""

from collections.abc import Sequence

from dockyard import Transaction
from inventory.checkout_step import deduct_stock, lock_products
from inventory.models import Product
from shop.inventory.v1.inventory_pb2 import DeductStock


@deduct_stock.prefetch
async def lock_requested_products(
    tx: Transaction, requests: Sequence[DeductStock]
) -> Sequence[Product]:
    """Lock and load, with one query, the products of all orders that share a transaction."""
    skus = {line.sku for request in requests for line in request.lines}
    return await lock_products(tx, skus)
