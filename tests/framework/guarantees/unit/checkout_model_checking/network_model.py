"""Model of the network between a coordinator and its participants.

A sent message may arrive at any later time, any number of times, or never. The network's state is therefore the set of
all messages ever sent, which covers duplicates, losses and delays.

A response either arrives while the coordinator is waiting for that attempt, or is lost. A slow response is equivalent
to a slow coordinator, so responses in flight are not modelled.
"""

from collections.abc import Sequence
from typing import NamedTuple

from dockyard import ExecutionMode
from dockyard.idempotency.barrier import Operation

# Values of `CommandMessage.participant`: `ORDER`, or an index into `PARTICIPANTS`.
ORDER = -1
PARTICIPANTS = ("payment", "shipping")


class CommandMessage(NamedTuple):
    """A command in the model checker's network, to a participant or to the order service (selected by `name`)."""

    participant: int
    operation: Operation
    mode: ExecutionMode
    name: str


class MessageBitRegistry:
    """A registry that assigns a bit to each message, so that a set of sent messages is a single integer."""

    def __init__(self) -> None:
        self._bits: dict[CommandMessage, int] = {}
        self._sent: dict[int, list[tuple[int, CommandMessage]]] = {}

    def bit(self, message: CommandMessage) -> int:
        return self._bits.setdefault(message, 1 << len(self._bits))

    def sent(self, bits: int) -> Sequence[tuple[int, CommandMessage]]:
        """Decode a bit set of the model checker's sent messages into (bit, message) pairs."""
        if bits not in self._sent:
            self._sent[bits] = [(bit, message) for message, bit in self._bits.items() if bits & bit]
        return self._sent[bits]
