"""Domain model of the inventory service: products and the movements of their stock."""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError, RejectedError
from dockyard.participant.barrier import ExecutionMode, Operation
from shop.fields import ID, TEXT
from shop.money import Money

LINES_MAX = 100  # Bounds the number of rows that one command locks.
QUANTITY_MAX = 10_000
ON_HAND_MAX = 10**12  # Keeps every sum within 64 bits.


class DeductionStatus(StrEnum):
    """Status of a stock deduction, which determines if its units count as reserved, sold or on hand."""

    HELD = "held"
    DEDUCTED = "deducted"
    RESTOCKED = "restocked"


# A prepared deduction starts as deducted: it is invisible until its transaction commits, so it needs no hold.
INITIAL_STATUS: Mapping[ExecutionMode, DeductionStatus] = {
    ExecutionMode.IMMEDIATE: DeductionStatus.DEDUCTED,
    ExecutionMode.RESERVE: DeductionStatus.HELD,
    ExecutionMode.PREPARE: DeductionStatus.DEDUCTED,
}
# A deduction that has already been restocked stays restocked.
STATUS_AFTER_CONFIRM: Mapping[DeductionStatus, DeductionStatus] = {
    DeductionStatus.HELD: DeductionStatus.DEDUCTED,
    DeductionStatus.DEDUCTED: DeductionStatus.DEDUCTED,
    DeductionStatus.RESTOCKED: DeductionStatus.RESTOCKED,
}


class DeductionLine(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


class Product(msgspec.Struct, frozen=True):
    """A product with its price and stock counters.

    No counter is negative, and `on_hand + reserved + sold == received`. Held units count as reserved, not as on hand.
    """

    sku: str
    name: str
    price: Money
    on_hand: int
    reserved: int = 0
    sold: int = 0
    received: int = 0
    revision: int = 1

    def __post_init__(self) -> None:
        parts = (self.on_hand, self.reserved, self.sold)
        assert min(parts) >= 0 and sum(parts) == self.received, f"stock of {self.sku} does not add up: {self}"


ProductsBySku = Mapping[str, Product]


def new_product(sku: str, name: str, price: Money, on_hand: int) -> Product:
    """Create a product with its initial stock. Raise `InvalidRequestError` if a field is invalid."""
    ID.check("sku", sku)
    TEXT.check("name", name)
    if price.minor_units <= 0:
        raise InvalidRequestError(f"price of {sku} must be positive, not {price.minor_units}")
    if not 0 <= on_hand <= ON_HAND_MAX:
        raise InvalidRequestError(f"stock of {sku} must be 0 to {ON_HAND_MAX}, not {on_hand}")
    return Product(sku, name, price, on_hand, received=on_hand)


def update_listing(product: Product, requested: Product) -> Product:
    """Return the product with the requested name and price, incrementing its revision if either changed."""
    if (product.name, product.price) == (requested.name, requested.price):
        return product
    return replace(product, name=requested.name, price=requested.price, revision=product.revision + 1)


def validate_lines(lines: Sequence[DeductionLine]) -> tuple[DeductionLine, ...]:
    """Validate a stock deduction's number of lines, SKUs and quantities, or raise `InvalidRequestError`."""
    if not 1 <= len(lines) <= LINES_MAX:
        raise InvalidRequestError(f"a deduction must have 1 to {LINES_MAX} lines, not {len(lines)}")
    if len({line.sku for line in lines}) != len(lines):
        raise InvalidRequestError("each SKU may appear in only one line; add up the quantities")
    for line in lines:
        ID.check("sku", line.sku)
        if not 1 <= line.quantity <= QUANTITY_MAX:
            raise InvalidRequestError(f"quantity of {line.sku} must be 1 to {QUANTITY_MAX}, not {line.quantity}")
    return tuple(lines)


def deduct(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[Product]:
    """Return copies of the ordered products with the ordered quantities moved from on-hand stock to sold.

    Raises:
        RejectedError: If any product is unknown or has too little stock.
    """
    return [
        replace(product, on_hand=product.on_hand - line.quantity, sold=product.sold + line.quantity)
        for product, line in _require_stock(stock, lines)
    ]


def hold(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[Product]:
    """Return copies of the ordered products with the ordered quantities moved from on-hand stock to reserved.

    Raises:
        RejectedError: If any product is unknown or has too little stock.
    """
    return [
        replace(product, on_hand=product.on_hand - line.quantity, reserved=product.reserved + line.quantity)
        for product, line in _require_stock(stock, lines)
    ]


def _require_stock(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[tuple[Product, DeductionLine]]:
    """Pair each order line with its product, or raise `RejectedError` if one is unknown or has too little stock."""
    return [(_require_available(stock.get(line.sku), line), line) for line in lines]


def _require_available(product: Product | None, line: DeductionLine) -> Product:
    if product is None:
        raise RejectedError(f"there is no product {line.sku}", code="unknown-product", details={"sku": line.sku})
    if product.on_hand < line.quantity:
        details = {"sku": line.sku, "requested": str(line.quantity), "on_hand": str(product.on_hand)}
        raise RejectedError(
            f"{line.sku}: {product.on_hand} on hand, {line.quantity} requested", code="out-of-stock", details=details
        )
    return product


def sell(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[Product]:
    """Return copies of the ordered products with the ordered quantities moved from reserved stock to sold."""
    return [
        replace(product, reserved=product.reserved - line.quantity, sold=product.sold + line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def release(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[Product]:
    """Return copies of the ordered products with the ordered quantities moved from reserved stock back to on hand."""
    return [
        replace(product, reserved=product.reserved - line.quantity, on_hand=product.on_hand + line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def restock(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[Product]:
    """Return copies of the ordered products with the ordered quantities moved from sold back to on-hand stock."""
    return [
        replace(product, on_hand=product.on_hand + line.quantity, sold=product.sold - line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def _pair_with_products(stock: ProductsBySku, lines: Sequence[DeductionLine]) -> list[tuple[Product, DeductionLine]]:
    return [(stock[line.sku], line) for line in lines]


StockMovement = Callable[[ProductsBySku, Sequence[DeductionLine]], list[Product]]
# The stock movement for a new deduction, and for each change of a deduction's status.
INITIAL_MOVEMENTS: Mapping[DeductionStatus, StockMovement] = {
    DeductionStatus.HELD: hold,
    DeductionStatus.DEDUCTED: deduct,
}
TRANSITION_MOVEMENTS: Mapping[tuple[DeductionStatus, DeductionStatus], StockMovement] = {
    (DeductionStatus.HELD, DeductionStatus.DEDUCTED): sell,
    (DeductionStatus.HELD, DeductionStatus.RESTOCKED): release,
    (DeductionStatus.DEDUCTED, DeductionStatus.RESTOCKED): restock,
}


def status_after_confirm(status: DeductionStatus | None) -> DeductionStatus:
    """Return a stock deduction's status once it is confirmed. Raise `RejectedError` if there is no deduction."""
    if status is None:
        raise RejectedError("the transaction has no held or prepared stock to confirm", code="hold-not-found")
    return STATUS_AFTER_CONFIRM[status]


def status_after(status: DeductionStatus | None, operation: Operation) -> DeductionStatus:
    """Return a stock deduction's new status after it is confirmed or undone (restocked).

    Raises:
        RejectedError: If there is no deduction to confirm.
    """
    return DeductionStatus.RESTOCKED if operation is Operation.UNDO else status_after_confirm(status)


def receive(product: Product, quantity: int) -> Product:
    """Return the product with a delivery added to its stock.

    Raises:
        InvalidRequestError: If the quantity is out of range.
        RejectedError: If the total received would exceed `ON_HAND_MAX`.
    """
    if not 1 <= quantity <= ON_HAND_MAX:
        raise InvalidRequestError(f"quantity must be 1 to {ON_HAND_MAX}, not {quantity}")
    if quantity > ON_HAND_MAX - product.received:
        remaining = ON_HAND_MAX - product.received
        raise RejectedError(
            f"at most {remaining} more units of {product.sku} can be received, not {quantity}", code="stock-overflow"
        )
    return replace(product, on_hand=product.on_hand + quantity, received=product.received + quantity)
