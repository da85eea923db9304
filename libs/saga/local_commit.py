"""A step and the lines that tell of it in one transaction, where the effect is in the log's own database.

What cannot be undone is decided, done and written down one after the other, for a crash in between must not undo it. In
one commit there is no between: the log says all three, or none of them. The last undo of a saga that goes back is
written down together with its end in the same way.
"""

from collections.abc import Collection, Sequence
from typing import Protocol

import msgspec

from libs.saga.definition import Command
from libs.saga.log import LogAppend
from libs.saga.step_invoker import CommandContext


class LocalCommit(msgspec.Struct, frozen=True):
    """The command of a step, and the end of its saga's log as it is if that is done.

    Many are done together, each in the trace of its own saga.
    """

    command: Command
    context: CommandContext
    log_append: LogAppend
    traceparent: str = ""


class LocalCommitter(Protocol):
    @property
    def participant(self) -> str:
        """Whose commands it has."""
        ...

    async def commit(self, commits: Sequence[LocalCommit], appends: Sequence[LogAppend]) -> Collection[str] | None:
        """The sagas for which both was done, in one transaction. For the others nothing was: they go step by step.

        The `tails` of other sagas are written in the same transaction. None if there was none: nothing was kept, of
        them either. Raises Unavailable, or InDoubt when the commit was lost.
        """
        ...
