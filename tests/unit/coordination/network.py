"""Messages between a coordinator and its participants. What was sent once may arrive at any later time, any number of
times, or never; so the network is the set of what was ever sent, and a duplicate, a loss and a delay need no count.

An answer belongs to its try: it arrives while the coordinator still waits, or is lost. One that takes its time is the
same as a coordinator that takes its time, so it is not kept on its way.
"""

from collections.abc import Sequence
from typing import NamedTuple

from libs.participant.barrier import ExecutionMode, Operation

# The order itself, and the others by their place.
ORDER = -1
PARTICIPANTS = ("payment", "shipping")


class Message(NamedTuple):
    """A command for one of the sites, or for the order itself (then `name` says which)."""

    participant: int
    operation: Operation
    mode: ExecutionMode
    name: str


class Network:
    """Numbers messages, so that what was sent is one integer."""

    def __init__(self) -> None:
        self._bits: dict[Message, int] = {}
        self._sent: dict[int, list[tuple[int, Message]]] = {}

    def bit(self, message: Message) -> int:
        return self._bits.setdefault(message, 1 << len(self._bits))

    def sent(self, bits: int) -> Sequence[tuple[int, Message]]:
        """What may arrive now."""
        if bits not in self._sent:
            self._sent[bits] = [(bit, message) for message, bit in self._bits.items() if bits & bit]
        return self._sent[bits]
