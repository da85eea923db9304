"""How a coordinator wants an effect: what a command says besides what it is about, the same in every service."""

import math

import msgspec

from libs.participant.barrier import ExecutionMode
from libs.resilience.deadline import Deadline


class CommandOptions(msgspec.Struct, frozen=True):
    """By default at once, for somebody who waits as long as it takes.

    What is held, or prepared, asks after `lease_ms` what became of its transaction; 0 leaves that to the participant.
    After the `deadline` nobody waits for the effect: it is not begun any more. `waits`: it may wait for rows that
    another transaction keeps; otherwise it is told that they are Locked.
    """

    mode: ExecutionMode = ExecutionMode.IMMEDIATE
    lease_ms: int = 0
    deadline: Deadline | None = None
    wait_for_locks: bool = True

    @property
    def deadline_at(self) -> float:
        """The deadline as a batcher wants it."""
        return math.inf if self.deadline is None else self.deadline.at


DEFAULT_OPTIONS = CommandOptions()
