"""Access to orders: a customer has their own, and staff with the scope `staff:orders` have all.

Another customer's order gives the same error as a missing one, so that a caller cannot learn which ids exist.
"""

from dockyard import NotFoundError
from dockyard.auth import current_caller
from order.domain import Order
from order.service import orders
from shop.customers import may_access
from shop.scopes import ORDERS


def is_staff() -> bool:
    """Return whether the caller may access all orders, and see their internal details."""
    return current_caller().has_scope(ORDERS)


def require_access(order_id: str, customer_id: str) -> None:
    """Raise `NotFoundError` unless the caller may read and cancel this customer's order."""
    if not may_access(customer_id, ORDERS):
        raise NotFoundError(f"order {order_id} not found")


async def get_accessible_order(order_id: str) -> Order:
    """Return an order from its events. Raises `NotFoundError` if it is missing or the caller may not access it."""
    order = await orders.get(order_id)
    require_access(order_id, order.customer_id)
    return order
