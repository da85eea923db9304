import pytest
from msgspec.structs import replace

from dockyard.errors import InvalidRequestError, RejectedError
from inventory.domain import (
    INITIAL_MOVEMENTS,
    ON_HAND_MAX,
    TRANSITION_MOVEMENTS,
    DeductionLine,
    DeductionStatus,
    Product,
    deduct,
    hold,
    new_product,
    receive,
    release,
    restock,
    sell,
    status_after_confirm,
    update_listing,
    validate_lines,
)
from shop.money import Money

LAMP = new_product("lamp", "Lamp", Money(4900, "EUR"), 5)
ROPE = new_product("rope", "Rope", Money(250, "EUR"), 1)
STOCK = {"lamp": LAMP, "rope": ROPE}


def test_deduct_moves_stock_from_on_hand_to_sold() -> None:
    (lamp,) = deduct(STOCK, [DeductionLine("lamp", 2)])
    assert (lamp.on_hand, lamp.sold, lamp.received) == (3, 2, 5)


def test_deduct_rejects_all_lines_if_one_is_out_of_stock() -> None:
    with pytest.raises(RejectedError) as exc_info:
        deduct(STOCK, [DeductionLine("lamp", 2), DeductionLine("rope", 2)])
    assert exc_info.value.code == "out-of-stock"
    assert exc_info.value.details == {"sku": "rope", "requested": "2", "on_hand": "1"}


def test_unknown_product_is_rejected_with_its_sku() -> None:
    with pytest.raises(RejectedError) as exc_info:
        deduct(STOCK, [DeductionLine("unicorn", 1)])
    assert (exc_info.value.code, exc_info.value.details) == ("unknown-product", {"sku": "unicorn"})


def test_restock_reverses_deduct() -> None:
    lines = [DeductionLine("lamp", 2), DeductionLine("rope", 1)]
    deducted = {product.sku: product for product in deduct(STOCK, lines)}
    assert restock(deducted, lines) == [LAMP, ROPE]


def test_hold_moves_stock_from_on_hand_to_reserved() -> None:
    (lamp,) = hold(STOCK, [DeductionLine("lamp", 2)])
    assert (lamp.on_hand, lamp.reserved, lamp.sold, lamp.received) == (3, 2, 0, 5)


def test_held_stock_cannot_be_deducted_or_held_again() -> None:
    held = {product.sku: product for product in hold(STOCK, [DeductionLine("rope", 1)])}
    for movement in (deduct, hold):
        with pytest.raises(RejectedError) as exc_info:
            movement(held, [DeductionLine("rope", 1)])
        assert exc_info.value.details == {"sku": "rope", "requested": "1", "on_hand": "0"}


def test_hold_then_sell_equals_deduct() -> None:
    lines = [DeductionLine("lamp", 2), DeductionLine("rope", 1)]
    held = {product.sku: product for product in hold(STOCK, lines)}
    assert sell(held, lines) == deduct(STOCK, lines)


def test_release_reverses_hold() -> None:
    lines = [DeductionLine("lamp", 2), DeductionLine("rope", 1)]
    held = {product.sku: product for product in hold(STOCK, lines)}
    assert release(held, lines) == [LAMP, ROPE]


@pytest.mark.parametrize("initial", INITIAL_MOVEMENTS)
@pytest.mark.parametrize("following", [None, DeductionStatus.DEDUCTED])
def test_undo_restores_stock_from_every_status(initial: DeductionStatus, following: DeductionStatus | None) -> None:
    lines = [DeductionLine("lamp", 2), DeductionLine("rope", 1)]
    stock = {product.sku: product for product in INITIAL_MOVEMENTS[initial](STOCK, lines)}
    status = following or initial
    if status is not initial:
        stock = {product.sku: product for product in TRANSITION_MOVEMENTS[initial, status](stock, lines)}
    assert TRANSITION_MOVEMENTS[status, DeductionStatus.RESTOCKED](stock, lines) == [LAMP, ROPE]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (DeductionStatus.HELD, DeductionStatus.DEDUCTED),
        (DeductionStatus.DEDUCTED, DeductionStatus.DEDUCTED),
        (DeductionStatus.RESTOCKED, DeductionStatus.RESTOCKED),
    ],
)
def test_confirm_changes_only_held_deductions(before: DeductionStatus, after: DeductionStatus) -> None:
    assert status_after_confirm(before) is after


def test_missing_deduction_cannot_be_confirmed() -> None:
    with pytest.raises(RejectedError) as exc_info:
        status_after_confirm(None)
    assert exc_info.value.code == "hold-not-found"


def test_receive_increases_on_hand_and_received() -> None:
    assert receive(LAMP, 3) == replace(LAMP, on_hand=8, received=8)


def test_receive_rejects_stock_overflow() -> None:
    with pytest.raises(RejectedError) as exc_info:
        receive(LAMP, ON_HAND_MAX)
    assert exc_info.value.code == "stock-overflow"


@pytest.mark.parametrize(
    "lines",
    [
        [],
        [DeductionLine("lamp", 0)],
        [DeductionLine("lamp", -1)],
        [DeductionLine("lamp", 10_001)],
        [DeductionLine("lamp", 1), DeductionLine("lamp", 1)],
        [DeductionLine(f"sku-{number}", 1) for number in range(101)],
        [DeductionLine("", 1)],
        [DeductionLine("a\0b", 1)],
        [DeductionLine("x" * 65, 1)],
    ],
)
def test_invalid_lines_fail_validation(lines: list[DeductionLine]) -> None:
    with pytest.raises(InvalidRequestError):
        validate_lines(lines)


def test_product_enforces_the_stock_invariant() -> None:
    with pytest.raises(AssertionError, match="does not add up"):
        Product("lamp", "Lamp", Money(4900, "EUR"), on_hand=5, sold=1, received=5)
    with pytest.raises(AssertionError, match="does not add up"):
        Product("lamp", "Lamp", Money(4900, "EUR"), on_hand=-1, sold=6, received=5)


def test_price_change_increments_revision_and_preserves_stock() -> None:
    repriced = update_listing(LAMP, new_product("lamp", "Lamp", Money(5200, "EUR"), 99))
    assert repriced == replace(LAMP, price=Money(5200, "EUR"), revision=2)
    assert update_listing(repriced, repriced) is repriced


@pytest.mark.parametrize(
    ("sku", "name", "price", "on_hand"),
    [
        ("", "Lamp", 1, 0),
        ("a\0b", "Lamp", 1, 0),
        ("lamp", "a\nb", 1, 0),
        ("lamp", "Lamp", 0, 0),
        ("lamp", "Lamp", 1, -1),
    ],
)
def test_invalid_product_fails_validation(sku: str, name: str, price: int, on_hand: int) -> None:
    with pytest.raises(InvalidRequestError):
        new_product(sku, name, Money(price, "EUR"), on_hand)
