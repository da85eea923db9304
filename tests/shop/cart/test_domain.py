"""Tests of the cart's rules: merging edits, its limits, and the version that a checkout orders."""

from collections.abc import Iterable
from functools import reduce

import pytest

from cart.domain import MAX_DEVICES, MAX_EDITS, MAX_ITEMS, Cart, Edit
from cart.schemas import EditIn
from dockyard import ConflictError

LAMP = Edit("phone", {}, "lamp", 1)


def receive(edits: Iterable[Edit]) -> Cart:
    return reduce(lambda cart, edit: cart.apply([edit]), edits, Cart())


def conflict_code(cart: Cart, *edits: Edit) -> str:
    with pytest.raises(ConflictError) as caught:
        cart.apply(edits)
    return caught.value.code


def test_removed_products_leave_no_tombstones() -> None:
    edits = [
        Edit("phone", {"phone": n} if n else {}, f"sku{n // 2}", 1 - n % 2) for n in range(1000)
    ]
    assert receive(edits) == Cart({"phone": 1000})


def test_last_write_wins_loses_a_concurrent_addition() -> None:
    cart, mug = receive([LAMP]), Edit("laptop", {}, "mug", 1)
    assert cart.merge(cart.apply([mug])).items == {"lamp": 1, "mug": 1}
    assert cart.merge(cart.overwrite([mug])).items == {"mug": 1}


def test_a_reused_counter_is_refused() -> None:
    mug = Edit("phone", {}, "mug", 1)
    assert (
        conflict_code(receive([LAMP]), mug) == conflict_code(Cart(), LAMP, mug) == "edit-conflict"
    )


def test_an_ordered_cart_accepts_only_duplicates() -> None:
    cart = receive([LAMP]).merge(Cart(order_id="ord_1"))
    assert cart.apply([LAMP]) == cart
    assert conflict_code(cart, Edit("laptop", {}, "mug", 1)) == "cart-ordered"


@pytest.mark.parametrize(
    "edits",
    [
        [Edit("phone", {"phone": n}, f"sku{n}", 1) for n in range(MAX_ITEMS + 1)],
        [Edit(f"device{n}", {}, "lamp", 1) for n in range(MAX_DEVICES + 1)],
        [Edit("phone", {"phone": n + 1}, "lamp", 1) for n in range(MAX_EDITS + 1)],
    ],
    ids=["products", "devices", "pending edits"],
)
def test_a_cart_cannot_grow_past_a_limit(edits: list[Edit]) -> None:
    assert conflict_code(Cart().apply(edits[:-1]), edits[-1]) == "cart-too-large"


def test_a_cart_that_is_over_the_limit_can_shrink() -> None:
    a, b = (
        receive(Edit(device, {device: n}, f"{device}{n}", 1) for n in range(MAX_ITEMS))
        for device in "ab"
    )
    cart = a.merge(b)
    assert len(cart.apply([Edit("a", cart.version, "b0", 0)]).items) == 2 * MAX_ITEMS - 1
    with pytest.raises(ConflictError, match="remove some"):
        cart.confirm(cart.version)


def test_a_merged_cart_with_too_many_devices_can_be_edited_and_ordered() -> None:
    cart = reduce(
        Cart.merge, (receive([Edit(f"device{n}", {}, "lamp", 1)]) for n in range(2 * MAX_DEVICES))
    )
    request = EditIn(device="device0", seen=dict(cart.version), sku="lamp", quantity=2)
    cart = cart.apply([Edit(**request.model_dump())])
    assert cart.confirm(cart.version).confirmation.items == (("lamp", 2),)


def test_devices_that_an_edit_has_seen_count_towards_the_limit() -> None:
    seen = {f"device{n}": 1 for n in range(MAX_DEVICES)}
    assert conflict_code(Cart(), Edit("phone", seen, "lamp", 1)) == "cart-too-large"


def test_a_merge_keeps_the_later_confirmation() -> None:
    first = receive([LAMP]).confirm({"phone": 1})
    second = first.apply([Edit("laptop", {}, "mug", 1)]).confirm({"phone": 1, "laptop": 1})
    assert first.merge(second) == second.merge(first) == second


def test_a_retry_keeps_its_items_after_a_checkout_of_a_newer_version() -> None:
    first = receive([LAMP]).confirm({"phone": 1})
    second = first.apply([Edit("laptop", {}, "mug", 1)]).confirm({"phone": 1, "laptop": 1})
    for cart in (second, second.merge(Cart(order_id="ord_1"))):
        assert cart.confirm({"phone": 1}).confirmed_items({"phone": 1}) == {"lamp": 1}


def test_an_ordered_cart_refuses_a_version_that_no_checkout_has_confirmed() -> None:
    edited = receive([LAMP]).confirm({"phone": 1}).apply([Edit("laptop", {}, "mug", 1)])
    with pytest.raises(ConflictError) as caught:
        edited.merge(Cart(order_id="ord_1")).confirm(edited.version)
    assert (caught.value.code, caught.value.details) == ("cart-ordered", {"order_id": "ord_1"})


def test_a_checkout_names_the_devices_whose_edits_are_missing() -> None:
    cart = Cart().apply([LAMP, Edit("laptop", {"phone": 1, "tablet": 1}, "mug", 1)])
    with pytest.raises(ConflictError, match="lacks edits of tablet;"):
        cart.confirm(cart.version)


@pytest.mark.parametrize(
    ("edits", "seen", "code"),
    [
        ([], {}, "cart-empty"),
        ([LAMP], {}, "cart-changed"),
        ([LAMP], {"phone": 2}, "cart-changed"),
        ([LAMP, Edit("laptop", {"laptop": 1}, "mug", 1)], {"phone": 1}, "cart-incomplete"),
    ],
)
def test_only_the_confirmed_version_can_be_ordered(
    edits: list[Edit], seen: dict[str, int], code: str
) -> None:
    with pytest.raises(ConflictError) as caught:
        receive(edits).confirm(seen)
    assert caught.value.code == code
