"""Tests of the consistent hash ring: keys are spread evenly, and few move when the membership changes."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from dockyard.cluster.hash_ring import HashRing

KEYS = [f"ord_{number:06}" for number in range(20_000)]
OWNERS = [1, 2, 1, 2, 3, 2, 2, 1]
MEMBERS = st.sets(st.integers(1, 2**62), min_size=2, max_size=24)


def test_empty_ring_has_no_owner() -> None:
    assert HashRing(()).owner("ord_1") is None


@settings(max_examples=20)
@given(MEMBERS)
def test_no_member_has_more_than_a_quarter_above_its_share(members: set[int]) -> None:
    ring = HashRing(members)
    shares = Counter(ring.owner(key) for key in KEYS)
    assert shares.keys() == members
    assert max(shares.values()) <= 1.25 * len(KEYS) / len(members)


@settings(max_examples=20)
@given(MEMBERS, st.integers(2**62 + 1, 2**63))
def test_adding_a_member_moves_keys_only_to_that_member(members: set[int], newcomer: int) -> None:
    before, after = HashRing(members), HashRing({*members, newcomer})
    moved = [key for key in KEYS if before.owner(key) != after.owner(key)]
    assert {after.owner(key) for key in moved} == {newcomer}
    assert len(moved) <= 1.3 * len(KEYS) / (len(members) + 1)


@pytest.mark.parametrize("members", [[3, 1, 2], (2, 3, 1, 1), {1, 2, 3}])
def test_every_process_sees_the_same_owners(members: list[int]) -> None:
    # The expected owners must never change: replicas on different versions have to agree.
    assert [HashRing(members).owner(f"ord_{number}") for number in range(8)] == OWNERS
