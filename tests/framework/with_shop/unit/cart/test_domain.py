"""The cart's CRDT: its algebraic laws, and its agreement with a model that keeps every edit."""

from collections.abc import Iterable, Sequence
from functools import reduce

from hypothesis import given, settings
from hypothesis import strategies as st

from cart.domain import Cart, Edit

DEVICES, SKUS = ("phone", "laptop", "tablet"), ("lamp", "mug")


@st.composite
def histories(draw: st.DrawFn) -> list[Edit]:
    """Generate the edits of devices that sometimes learn what another device knows."""
    versions: dict[str, dict[str, int]] = {device: {} for device in DEVICES}
    edits = []
    for device in draw(st.lists(st.sampled_from(DEVICES), max_size=12)):
        source = versions[draw(st.sampled_from(DEVICES))]
        seen = dict(sorted([*versions[device].items(), *source.items()]))
        edits.append(Edit(device, seen, draw(st.sampled_from(SKUS)), draw(st.integers(0, 2))))
        versions[device] = seen | dict([edits[-1].dot])
    return edits


@st.composite
def deliveries(draw: st.DrawFn) -> list[list[Edit]]:
    """Generate what three replicas receive of one history: in any order, with losses and duplicates."""
    history = draw(histories())
    return [
        [edit for edit in draw(st.permutations(history * 2)) if draw(st.booleans())]
        for _ in range(3)
    ]


def receive(edits: Iterable[Edit]) -> Cart:
    return reduce(lambda cart, edit: cart.apply([edit]), edits, Cart())


def model_items(edits: Sequence[Edit]) -> dict[str, int]:
    """Return the items by the definition: an edit counts unless a device that had seen it edited the same product."""
    items: dict[str, int] = {}
    for edit in edits:
        counter = edit.seen.get(edit.device, 0) + 1
        if edit.quantity and not any(
            e.sku == edit.sku and e.seen.get(edit.device, 0) >= counter for e in edits
        ):
            items[edit.sku] = max(items.get(edit.sku, 0), edit.quantity)
    return items


@given(deliveries())
@settings(max_examples=300)
def test_merge_is_commutative_associative_and_idempotent(received: list[list[Edit]]) -> None:
    a, b, c = map(receive, received)
    assert a.merge(b) == b.merge(a)
    assert a.merge(b).merge(c) == a.merge(b.merge(c))
    assert a.merge(a) == a == a.merge(Cart())


@given(deliveries())
@settings(max_examples=300)
def test_no_addition_is_lost_and_no_removed_item_returns(received: list[list[Edit]]) -> None:
    merged = reduce(Cart.merge, map(receive, received))
    everything = [edit for edits in received for edit in edits]
    assert merged.items == model_items(everything)
    assert merged == Cart().apply(everything)


@given(histories().flatmap(st.permutations))
def test_a_complete_history_leaves_one_edit_per_item_and_device_at_most(
    history: list[Edit],
) -> None:
    cart = receive(history)
    assert sum(cart.version.values()) == len(history)
    assert len({(edit.sku, edit.device) for edit in cart.edits if edit.sku in cart.items}) == len(
        cart.edits
    )
