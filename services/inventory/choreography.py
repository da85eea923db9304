"""The inventory service's step in the choreographed checkout."""

from dockyard import Transaction
from inventory.service import service
from shop.actions import DEDUCT_STOCK
from shop.choreography import CHOREOGRAPHED_CHECKOUT, ForwardEvent, StockDeducted


def _stock_deducted(tx: Transaction, event: ForwardEvent, result: object) -> StockDeducted:
    return StockDeducted(event.checkout)


service.join(
    CHOREOGRAPHED_CHECKOUT,
    DEDUCT_STOCK,
    request=lambda event: event.checkout.stock_request(),
    completed=_stock_deducted,
)
