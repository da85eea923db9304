"""The options that a coordinator sends with every participant command: mode, hold timeout, deadline and locking."""

import math

import msgspec

from dockyard.core.execution_mode import ExecutionMode
from dockyard.resilience.deadline import Deadline


class CommandOptions(msgspec.Struct, frozen=True):
    """The execution options of a participant command. By default it applies at once, with no deadline.

    Attributes:
        mode: Determines if the action is applied at once, held or prepared.
        hold_timeout_ms: How long the participant keeps a hold before it asks the coordinator for the outcome. 0 selects
        the
            participant's default.
        deadline: The command is not started after this time, because its caller no longer waits.
        wait_for_locks: If false, a command that needs a locked row fails with `LockTimeoutError` instead of waiting.
        coordinator: The name of the service that decides the transaction. Empty if no coordinator sent the command.
    """

    mode: ExecutionMode = ExecutionMode.IMMEDIATE
    hold_timeout_ms: int = 0
    deadline: Deadline | None = None
    wait_for_locks: bool = True
    coordinator: str = ""

    @property
    def deadline_at(self) -> float:
        """The command's deadline in seconds on the monotonic clock, or infinity if it has none."""
        return math.inf if self.deadline is None else self.deadline.at


DEFAULT_OPTIONS = CommandOptions()
