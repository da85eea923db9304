import pytest

from dockyard import InvalidRequestError, RejectedError
from inventory.domain import (
    DEDUCT,
    HOLD,
    MAX_ON_HAND,
    Delivery,
    NewProduct,
    NewProducts,
    Stock,
    move,
    validate_lines,
)
from shop.kernel.v1.kernel_pb2 import Line
from shop.money import Money


@pytest.mark.parametrize("movement", [DEDUCT, HOLD])
def test_held_stock_cannot_be_deducted_or_held_again(movement: Stock) -> None:
    rope = [Line(sku="rope", quantity=1)]
    held = move({"rope": Stock(on_hand=1)}, rope, HOLD)
    with pytest.raises(RejectedError) as exc_info:
        move(held, rope, movement)
    assert exc_info.value.code == "out-of-stock"
    assert exc_info.value.details == {"sku": "rope", "requested": "1", "on_hand": "0"}


def test_unknown_product_is_rejected_with_its_sku() -> None:
    with pytest.raises(RejectedError) as exc_info:
        move({}, [Line(sku="unicorn", quantity=1)], DEDUCT)
    assert (exc_info.value.code, exc_info.value.details) == ("unknown-product", {"sku": "unicorn"})


def test_delivery_that_would_overflow_the_stock_is_rejected() -> None:
    Delivery("lamp", 5).check_fits(MAX_ON_HAND - 5)
    with pytest.raises(RejectedError) as exc_info:
        Delivery("lamp", 6).check_fits(MAX_ON_HAND - 5)
    assert exc_info.value.code == "stock-overflow"


@pytest.mark.parametrize(
    "lines",
    [
        [],
        [("lamp", 0)],
        [("lamp", -1)],
        [("lamp", 10_001)],
        [("lamp", 1), ("lamp", 1)],
        [(f"sku-{number}", 1) for number in range(101)],
        [("", 1)],
        [("x" * 65, 1)],
    ],
)
def test_invalid_lines_fail_validation(lines: list[tuple[str, int]]) -> None:
    with pytest.raises(InvalidRequestError):
        validate_lines([Line(sku=sku, quantity=quantity) for sku, quantity in lines])


@pytest.mark.parametrize(
    ("sku", "name", "price", "on_hand"),
    [("", "Lamp", 1, 0), ("lamp", "a\nb", 1, 0), ("lamp", "Lamp", -1, 0), ("lamp", "Lamp", 1, -1)],
)
def test_invalid_product_fails_validation(sku: str, name: str, price: int, on_hand: int) -> None:
    with pytest.raises(InvalidRequestError):
        NewProduct(sku, name, Money(price, "EUR"), on_hand)


def test_a_request_cannot_list_a_product_twice() -> None:
    with pytest.raises(InvalidRequestError):
        NewProducts([NewProduct("lamp", "Lamp", Money(1, "EUR"), 0)] * 2)
