"""The rules of the inventory service: valid products and deliveries, and the movements of stock."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from dockyard import RejectedError
from shop.fields import ID, TEXT, check_lines, invalid_field_error
from shop.kernel.v1.kernel_pb2 import Line
from shop.money import Money

MAX_LINES = 100  # Bounds the number of rows that one command locks.
MAX_PRODUCTS = 1000
MAX_QUANTITY = 10_000
MAX_ON_HAND = 10**12  # Keeps every sum within 64 bits.


@dataclass(frozen=True, slots=True)
class NewProduct:
    """A product to list, with its initial stock. Raises `InvalidRequestError` if a field is invalid."""

    sku: str
    name: str
    price: Money
    on_hand: int

    def __post_init__(self) -> None:
        ID.check("sku", self.sku)
        TEXT.check("name", self.name)
        if self.price.minor_units < 0:
            raise invalid_field_error(
                "price.minor_units", f"must be 0 or more, not {self.price.minor_units}"
            )
        if not 0 <= self.on_hand <= MAX_ON_HAND:
            raise invalid_field_error("on_hand", f"must be 0 to {MAX_ON_HAND}, not {self.on_hand}")


@dataclass(frozen=True, slots=True)
class NewProducts:
    """The products of one request. Raises `InvalidRequestError` if there are too many, none, or duplicates."""

    products: list[NewProduct]

    def __post_init__(self) -> None:
        if not 1 <= len(self.products) <= MAX_PRODUCTS:
            raise invalid_field_error(
                "products", f"must have 1 to {MAX_PRODUCTS} items, not {len(self.products)}"
            )

        seen: set[str] = set()
        for index, sku in enumerate(self.skus):
            if sku in seen:
                raise invalid_field_error(f"products.{index}.sku", f"must not repeat {sku}")
            seen.add(sku)

    @property
    def skus(self) -> list[str]:
        return [product.sku for product in self.products]


@dataclass(frozen=True, slots=True)
class Delivery:
    """Units of one product that have arrived. Raises `InvalidRequestError` if a field is invalid."""

    sku: str
    quantity: int

    def __post_init__(self) -> None:
        ID.check("sku", self.sku)
        if not 1 <= self.quantity <= MAX_ON_HAND:
            raise invalid_field_error(
                "quantity", f"must be 1 to {MAX_ON_HAND}, not {self.quantity}"
            )

    def check_fits(self, received: int) -> None:
        """Raise `RejectedError` if the delivery would take the units received so far above `MAX_ON_HAND`."""
        room = MAX_ON_HAND - received
        if self.quantity > room:
            raise RejectedError(
                f"at most {room} more units of {self.sku} can be received, not {self.quantity}",
                code="stock-overflow",
            )


class Stock(NamedTuple):
    """The stock counters of one product, or the change of each counter for one unit that moves."""

    on_hand: int = 0
    reserved: int = 0
    sold: int = 0


DEDUCT = Stock(on_hand=-1, sold=1)
HOLD = Stock(on_hand=-1, reserved=1)
SELL = Stock(reserved=-1, sold=1)
RELEASE = Stock(reserved=-1, on_hand=1)
RESTOCK = Stock(sold=-1, on_hand=1)


def move(stock: Mapping[str, Stock], lines: Sequence[Line], movement: Stock) -> dict[str, Stock]:
    """Return the new counters of the products in `lines` after their quantities have moved.

    Raises:
        RejectedError: If the movement takes units from on hand, and a product is unknown or has too few.
    """
    if movement.on_hand < 0:
        for line in lines:
            _check_available(stock.get(line.sku), line)

    return {line.sku: _move_units(stock[line.sku], movement, line.quantity) for line in lines}


def validate_lines(lines: Sequence[Line]) -> None:
    """Validate a stock deduction's number of lines, SKUs and quantities, or raise `InvalidRequestError`."""
    check_lines(lines, MAX_LINES, MAX_QUANTITY)


def _move_units(stock: Stock, movement: Stock, quantity: int) -> Stock:
    return Stock(
        stock.on_hand + movement.on_hand * quantity,
        stock.reserved + movement.reserved * quantity,
        stock.sold + movement.sold * quantity,
    )


def _check_available(stock: Stock | None, line: Line) -> None:
    if stock is None:
        raise RejectedError(
            f"there is no product {line.sku}", code="unknown-product", details={"sku": line.sku}
        )

    if stock.on_hand < line.quantity:
        details = {"sku": line.sku, "requested": str(line.quantity), "on_hand": str(stock.on_hand)}
        raise RejectedError(
            f"{line.sku}: {stock.on_hand} on hand, {line.quantity} requested",
            code="out-of-stock",
            details=details,
        )
