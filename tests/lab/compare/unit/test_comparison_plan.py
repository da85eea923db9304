"""Tests of how `dockyard compare` splits each checkout mode's orders into rounds and rotates the modes fairly."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dockyard.errors import InvalidRequestError
from lab.compare.plan import (
    COORDINATION_MODES,
    ComparisonPlan,
    parse_modes,
    plan_slices,
    rotate_modes,
    split_evenly,
)


def test_each_mode_runs_in_each_position_equally_often() -> None:
    plan = ComparisonPlan(COORDINATION_MODES, orders=2000, seed=1)

    positions = Counter(
        (planned.coordination, index % len(COORDINATION_MODES))
        for index, planned in enumerate(plan_slices(plan))
    )

    assert plan.rounds == 5
    assert set(positions.values()) == {1}
    assert len(positions) == len(COORDINATION_MODES) ** 2


def test_a_second_cycle_of_rounds_runs_backwards() -> None:
    assert rotate_modes(("a", "b", "c"), 1) == ["b", "c", "a"]
    assert rotate_modes(("a", "b", "c"), 4) == ["a", "c", "b"]


@given(
    st.integers(1, 20_000), st.lists(st.sampled_from(COORDINATION_MODES), min_size=1, unique=True)
)
def test_slices_of_a_mode_add_up_to_the_planned_orders(orders: int, modes: list[str]) -> None:
    totals: Counter[str] = Counter()
    for planned in plan_slices(ComparisonPlan(tuple(modes), orders, seed=1)):
        totals[planned.coordination] += planned.orders

    assert totals == dict.fromkeys(modes, orders)


@given(st.integers(0, 10_000), st.integers(1, 100))
def test_split_sizes_differ_by_at_most_one(total: int, parts: int) -> None:
    sizes = split_evenly(total, parts)

    assert sum(sizes) == total and len(sizes) == parts and max(sizes) - min(sizes) <= 1


def test_parse_modes_deduplicates_and_rejects_unknown_modes() -> None:
    assert parse_modes(" tcc,naive, tcc") == ("tcc", "naive")
    with pytest.raises(
        InvalidRequestError, match="unknown coordination mode 'sagas': choose from orchestrated"
    ):
        parse_modes("tcc,sagas")
    with pytest.raises(InvalidRequestError, match="no coordination mode given"):
        parse_modes(" , ")
