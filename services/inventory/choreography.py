"""The inventory service's step in the choreographed checkout."""

from dockyard import Transaction
from inventory.service import service
from shop.actions import DEDUCT_STOCK
from shop.checkout_events import get_checkout, to_timestamp
from shop.checkout_steps import CHOREOGRAPHED_CHECKOUT
from shop.events.v1 import events_pb2 as events
from shop.inventory.v1.inventory_pb2 import DeductStock, StockDeducted


def _stock_deducted(tx: Transaction, event: events.OrderPlaced, result: StockDeducted) -> events.StockDeducted:
    return events.StockDeducted(checkout=get_checkout(event), at=to_timestamp(tx.now))


service.join(
    CHOREOGRAPHED_CHECKOUT,
    DEDUCT_STOCK,
    request=lambda event: DeductStock(lines=event.lines),
    completed=_stock_deducted,
)
