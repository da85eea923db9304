"""Stock: what is on hand, what is sold, and that both always add up to what was received."""

from collections.abc import Callable, Mapping, Sequence
from enum import StrEnum

import msgspec
from msgspec.structs import replace

from libs.kernel.errors import InvalidRequestError, RejectedError
from libs.kernel.field_constraints import validate_field
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Operation

LINES_MAX = 100  # bounds the rows one command locks
QUANTITY_MAX = 10_000
ON_HAND_MAX = 10**12  # keeps every sum inside 64 bits


class DeductionStatus(StrEnum):
    """Where the pieces of a deduction are counted: reserved, sold, or on hand again."""

    HELD = "held"
    DEDUCTED = "deducted"
    RESTOCKED = "restocked"


# What a deduction is at first: one that is prepared is seen only when its order is confirmed, and needs no hold then.
INITIAL_STATUS: Mapping[ExecutionMode, DeductionStatus] = {
    ExecutionMode.IMMEDIATE: DeductionStatus.DEDUCTED,
    ExecutionMode.RESERVE: DeductionStatus.HELD,
    ExecutionMode.PREPARE: DeductionStatus.DEDUCTED,
}
# What confirming makes of a deduction; one that was put back meanwhile stays so.
STATUS_AFTER_CONFIRM: Mapping[DeductionStatus, DeductionStatus] = {
    DeductionStatus.HELD: DeductionStatus.DEDUCTED,
    DeductionStatus.DEDUCTED: DeductionStatus.DEDUCTED,
    DeductionStatus.RESTOCKED: DeductionStatus.RESTOCKED,
}


class Line(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


class Product(msgspec.Struct, frozen=True):
    """`on_hand + reserved + sold == received`, none of them below zero; what is held is reserved, and not on hand."""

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


Stock = Mapping[str, Product]


def new_product(sku: str, name: str, price: Money, on_hand: int) -> Product:
    """A product with its first stock. Raises Invalid."""
    validate_field("sku", sku)
    validate_field("name", name)
    if price.minor_units <= 0:
        raise InvalidRequestError(f"the price of {sku} is more than nothing")
    if not 0 <= on_hand <= ON_HAND_MAX:
        raise InvalidRequestError(f"the stock of {sku} is 0 to {ON_HAND_MAX}")
    return Product(sku, name, price, on_hand, received=on_hand)


def update_listing(product: Product, requested: Product) -> Product:
    """The product under the wanted name and price, a revision later if that is a change; its stock stays."""
    if (product.name, product.price) == (requested.name, requested.price):
        return product
    return replace(product, name=requested.name, price=requested.price, revision=product.revision + 1)


def validate_lines(lines: Sequence[Line]) -> tuple[Line, ...]:
    """The lines, if they could ever be taken. Raises Invalid."""
    if not 1 <= len(lines) <= LINES_MAX:
        raise InvalidRequestError(f"1 to {LINES_MAX} lines at a time, not {len(lines)}")
    if len({line.sku for line in lines}) != len(lines):
        raise InvalidRequestError("each product appears in one line only")
    for line in lines:
        validate_field("sku", line.sku)
        if not 1 <= line.quantity <= QUANTITY_MAX:
            raise InvalidRequestError(f"quantity of {line.sku} must be 1 to {QUANTITY_MAX}, not {line.quantity}")
    return tuple(lines)


def deduct(stock: Stock, lines: Sequence[Line]) -> list[Product]:
    """The products as they are when every line was sold; all lines or none. Raises Refused."""
    return [
        replace(product, on_hand=product.on_hand - line.quantity, sold=product.sold + line.quantity)
        for product, line in _require_stock(stock, lines)
    ]


def hold(stock: Stock, lines: Sequence[Line]) -> list[Product]:
    """The products as they are when every line was reserved; all lines or none. Raises Refused."""
    return [
        replace(product, on_hand=product.on_hand - line.quantity, reserved=product.reserved + line.quantity)
        for product, line in _require_stock(stock, lines)
    ]


def _require_stock(stock: Stock, lines: Sequence[Line]) -> list[tuple[Product, Line]]:
    """Each line with its product. Raises Refused for the first of which there is not enough."""
    return [(_require_available(stock.get(line.sku), line), line) for line in lines]


def _require_available(product: Product | None, line: Line) -> Product:
    if product is None:
        raise RejectedError(f"there is no product {line.sku}", code="unknown-product", details={"sku": line.sku})
    if product.on_hand < line.quantity:
        details = {"sku": line.sku, "wanted": str(line.quantity), "on_hand": str(product.on_hand)}
        raise RejectedError(
            f"{line.sku}: {product.on_hand} on hand, {line.quantity} wanted", code="out-of-stock", details=details
        )
    return product


def sell(stock: Stock, lines: Sequence[Line]) -> list[Product]:
    """The products as they are when everything held was sold."""
    return [
        replace(product, reserved=product.reserved - line.quantity, sold=product.sold + line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def release(stock: Stock, lines: Sequence[Line]) -> list[Product]:
    """The products as they are when everything held was let go."""
    return [
        replace(product, reserved=product.reserved - line.quantity, on_hand=product.on_hand + line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def restock(stock: Stock, lines: Sequence[Line]) -> list[Product]:
    """The products as they are when everything sold was put back."""
    return [
        replace(product, on_hand=product.on_hand + line.quantity, sold=product.sold - line.quantity)
        for product, line in _pair_with_products(stock, lines)
    ]


def _pair_with_products(stock: Stock, lines: Sequence[Line]) -> list[tuple[Product, Line]]:
    return [(stock[line.sku], line) for line in lines]


StockMovement = Callable[[Stock, Sequence[Line]], list[Product]]
# What a deduction does to the stock when it begins, and when it goes from one status to another.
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
    """What confirming makes of a deduction; one that was put back meanwhile stays so. Raises Refused for none."""
    if status is None:
        raise RejectedError("there is nothing held or prepared to confirm", code="hold-not-found")
    return STATUS_AFTER_CONFIRM[status]


def status_after(status: DeductionStatus | None, operation: Operation) -> DeductionStatus:
    """What confirming, or putting back, makes of a deduction. Raises Refused where there is none to confirm."""
    return DeductionStatus.RESTOCKED if operation is Operation.UNDO else status_after_confirm(status)


def receive(product: Product, quantity: int) -> Product:
    """The product after a delivery. Raises Invalid, and Refused for more than can ever be received."""
    if not 1 <= quantity <= ON_HAND_MAX:
        raise InvalidRequestError(f"1 to {ON_HAND_MAX} pieces can be received, not {quantity}")
    if quantity > ON_HAND_MAX - product.received:
        remaining = ON_HAND_MAX - product.received
        raise RejectedError(
            f"{remaining} more pieces of {product.sku} can be received, not {quantity}", code="stock-overflow"
        )
    return replace(product, on_hand=product.on_hand + quantity, received=product.received + quantity)
