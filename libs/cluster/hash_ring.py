"""Who of several has what: a consistent-hash ring with virtual nodes (Karger et al., STOC 1997)."""

from bisect import bisect_right
from collections.abc import Collection
from hashlib import blake2b

# Places of each member on the ring. With so many the largest share is a tenth above the mean, also among dozens.
VIRTUAL_NODES = 512


class HashRing:
    """Each key has one owner. When a member joins or leaves, only the keys that it gets or gives move."""

    def __init__(self, members: Collection[int]) -> None:
        """`members` are told apart by their numbers, which any process sees alike."""
        points = sorted(
            (_hash(f"{member}/{number}"), member) for member in set(members) for number in range(VIRTUAL_NODES)
        )
        self._positions = [position for position, _ in points]
        self._members = [member for _, member in points]

    def owner(self, key: str) -> int | None:
        """None where there is nobody."""
        if not self._members:
            return None
        return self._members[bisect_right(self._positions, _hash(key)) % len(self._members)]


def _hash(name: str) -> int:
    return int.from_bytes(blake2b(name.encode(), digest_size=8).digest())
