"""Try-confirm-cancel (TCC), and a saga's step: the two ways in which inventory takes part in a checkout.

A saga sells the units at once, and restocks them if a later step fails. TCC only holds them until the order is
decided, so a failed order never counts as sold. Each handler moves units between a product's counters:

    TCC    try           hold_stock           on hand  -> reserved   rejects the order if there are too few
           confirm       sell_held_stock      reserved -> sold       if every participant's try has succeeded
           cancel        release_held_stock   reserved -> on hand    otherwise
    Saga   action        deduct_stock         on hand  -> sold       rejects the order if there are too few
           compensation  restock              sold     -> on hand    if a later step fails, or the order is cancelled

The order service calls the handlers over gRPC. In TCC (`order/checkout/tcc.py`), it sends the tries to inventory,
payment and shipping at once, logs its decision, and then repeats each confirm or cancel until it succeeds. If a
participant responds with an error 60 times, the order is parked for an operator.

Each handler runs in a database transaction, `tx`, and takes effect at most once for an order, whose id is `tx.id`. A
cancel or compensation that arrives first does nothing, and blocks the late try or action.
"""

from collections.abc import Collection, Sequence

from sqlalchemy import select

from dockyard import InvalidRequestError, Transaction
from inventory import domain
from inventory.domain import Stock
from inventory.labels import LABELS
from inventory.models import Deduction, Product
from inventory.service import service
from shop.actions import DEDUCT_STOCK
from shop.expired_keys import refuse_expired_key
from shop.inventory.v1.inventory_pb2 import DeductStock, StockDeducted
from shop.kernel.v1.kernel_pb2 import Line

# The saga's action and its compensation.


# For speed, the orders that arrive together share a transaction, and so do not wait for each other's locks.
@service.action(DEDUCT_STOCK, labels=LABELS, group_commit=True)
async def deduct_stock(tx: Transaction, request: DeductStock) -> StockDeducted:
    return await _add_deduction(tx, request.lines, domain.DEDUCT, "deducted")


@deduct_stock.compensate
async def restock(tx: Transaction, deducted: StockDeducted) -> None:
    """Return the stock. This runs only if `deduct_stock` has committed, and receives its stored result."""
    await _change_deduction(tx, deducted.lines, domain.RESTOCK, "restocked")


@deduct_stock.find
async def find_deduction(tx: Transaction) -> StockDeducted | None:
    """Rebuild the result for `restock` if an order is cancelled after 90 days, when the stored result is gone."""
    query = select(Deduction.lines).filter_by(transaction_id=tx.id, status="deducted")
    lines = await tx.session.scalar(query.with_for_update())
    if lines is None or tx.step != DEDUCT_STOCK.name:
        return None

    return StockDeducted(lines=[Line(**line) for line in lines])


# The same step as TCC. These three run instead of `deduct_stock`.


@deduct_stock.try_
async def hold_stock(tx: Transaction, request: DeductStock) -> StockDeducted:
    """Reserve the units. Every check happens here, because confirm and cancel must not reject."""
    return await _add_deduction(tx, request.lines, domain.HOLD, "held")


@deduct_stock.confirm
async def sell_held_stock(tx: Transaction, held: StockDeducted) -> None:
    """Sell the reserved units. No other order can have taken them."""
    await _change_deduction(tx, held.lines, domain.SELL, "deducted")


@deduct_stock.cancel
async def release_held_stock(tx: Transaction, held: StockDeducted) -> None:
    """Put the reserved units back on sale.

    A hold never expires by itself, because its confirm may be on its way. After a minute, the inventory service asks
    the order service whether to confirm or cancel it.
    """
    await _change_deduction(tx, held.lines, domain.RELEASE, "restocked")


# The reads and writes that the handlers share.


async def lock_products(tx: Transaction, skus: Collection[str]) -> Sequence[Product]:
    # Locking in SKU order prevents deadlocks.
    query = select(Product).where(Product.sku.in_(skus)).order_by(Product.sku).with_for_update()
    products = await tx.session.scalars(query)
    return products.all()


async def _add_deduction(
    tx: Transaction, lines: Sequence[Line], movement: Stock, status: str
) -> StockDeducted:
    domain.validate_lines(lines)
    if tx.step != DEDUCT_STOCK.name:
        raise InvalidRequestError(
            f"a distributed transaction deducts stock once, so its step must be {DEDUCT_STOCK.name}"
        )

    # This concerns only a direct gRPC call that is repeated after its key was purged.
    await refuse_expired_key(tx, Deduction.transaction_id)

    # `tuning.py` has locked these rows. Without a lock, a handler runs again if its rows have changed meanwhile.
    found = [await tx.session.get(Product, line.sku) for line in lines]
    products = [product for product in found if product is not None]
    _move_stock(products, lines, movement)

    stored_lines = [{"sku": line.sku, "quantity": line.quantity} for line in lines]
    tx.session.add(Deduction(transaction_id=tx.id, status=status, lines=stored_lines))
    return StockDeducted(lines=lines)


async def _change_deduction(
    tx: Transaction, lines: Sequence[Line], movement: Stock, status: str
) -> None:
    products = await lock_products(tx, [line.sku for line in lines])
    deduction = await tx.session.get_one(Deduction, tx.id)
    deduction.status = status
    _move_stock(products, lines, movement)


def _move_stock(products: Sequence[Product], lines: Sequence[Line], movement: Stock) -> None:
    before = {
        product.sku: Stock(product.on_hand, product.reserved, product.sold) for product in products
    }
    after = domain.move(before, lines, movement)

    for product in products:
        product.on_hand, product.reserved, product.sold = after[product.sku]
