"""Atomic commit of a saga step with its log entries, for steps that write to the saga log's database.

A pivot normally needs three commits (the decision, the effect and the result), so that recovery never compensates a
saga whose pivot was applied. In a single transaction a crash leaves all three or none. A saga's last compensation
commits together with the saga's end in the same way.
"""

from collections.abc import Collection, Sequence
from typing import Protocol

import msgspec

from dockyard.saga.definition import SagaCall
from dockyard.saga.log import LogAppendRequest
from dockyard.saga.step_invoker import CommandContext


class LocalStepCommit(msgspec.Struct, frozen=True):
    """A saga step's command, with the log entries to write in the same database transaction if it succeeds.

    These commands run in batches, so each carries the `traceparent` of its own saga.
    """

    call: SagaCall
    context: CommandContext
    log_append: LogAppendRequest
    traceparent: str = ""


class LocalStepCommitter(Protocol):
    """The interface that executes saga steps in the same database transaction as their log entries."""

    @property
    def participant(self) -> str:
        """The name of the saga participant that shares the saga log's database, so its steps can commit with it."""
        ...

    async def commit(
        self, commits: Sequence[LocalStepCommit], appends: Sequence[LogAppendRequest]
    ) -> Collection[str] | None:
        """Execute commands and write their saga log entries in one database transaction.

        Args:
            commits: The commands, each with the entries to write if it succeeds.
            appends: Entries of other sagas, which are written in the same transaction.

        Returns:
            The ids of the sagas whose command and entries were committed. Nothing was committed for the other
                `commits`, and the executor runs them as ordinary commands. None if no transaction committed, so
                `appends` were not written either.

        Raises:
            UnavailableError: If the database is unavailable. Nothing was committed.
            InDoubtError: If the outcome of the commit is unknown.
        """
        ...
