"""The hook that makes `place_order` faster under load. The command is correct without it."""

from collections.abc import Sequence

from dockyard import Transaction
from order.limits.customers import lock_customers
from order.models import Product
from order.products.catalogue import load_products
from order.write.commands import NewOrder, place_order


@place_order.prefetch
async def load_customers_and_products(
    tx: Transaction, group: Sequence[NewOrder]
) -> Sequence[Product]:
    """Lock the customers and load the products of all orders that share a transaction, with one query each."""
    await lock_customers(tx, [new.request.customer_id for new in group])

    skus = {line.sku for new in group for line in new.request.lines}
    return await load_products(tx, skus)
