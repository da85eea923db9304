"""Routing of the saga commands that a service receives, to two-phase commit or to its ordinary handler.

A command that releases a lock never queues behind one that waits for a lock. Ordinary batches do not wait for rows.
Prepares, and commands that need a locked row, run in separate queues.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Generic, Protocol, TypeVar

from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.commands import IdempotentCommand, get_transaction_id
from dockyard.participant.transaction_outcome import TransactionOutcome

C = TypeVar("C", bound=IdempotentCommand)
C_contra = TypeVar("C_contra", contravariant=True)
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

# Builds the command that confirms or compensates a transaction's action, from (transaction id, operation, mode).
CompletionFactory = Callable[[str, Operation, ExecutionMode], C]
# Executes one command, and returns its result or raises its error.
CommandHandler = Callable[[C, CommandOptions], Coroutine[Any, Any, R]]


class TwoPhaseResource(Protocol[C_contra, R_co]):
    """The interface of a two-phase commit participant. `TwoPhasePrepareManager` implements it."""

    async def prepare(self, command: C_contra, deadline_at: float) -> R_co:
        """Apply a command in a prepared transaction (phase one of two-phase commit), and return its result.

        Returning is a vote to commit. `deadline_at` is the monotonic time after which nothing is prepared.
        """
        ...

    async def commit(self, transaction_id: str) -> bool:
        """Commit a prepared transaction (two-phase commit). Return False if none is prepared under `transaction_id`."""
        ...

    async def roll_back(self, transaction_id: str, *, wait_for_locks: bool) -> bool:
        """Roll back a prepared transaction (two-phase commit). Return False if `transaction_id` has none."""
        ...


class CommandDispatcher(Generic[C, R]):
    """The entry point for a participant's commands, which adds two-phase commit to an idempotent handler.

    Args:
        handler: Executes every command except a prepare.
        prepare_manager: Prepares, commits and rolls back the commands in mode `PREPARE`.
        make_completion: Builds the confirm or compensation that `apply_outcome` executes.
    """

    def __init__(
        self,
        handler: CommandHandler[C, R],
        prepare_manager: TwoPhaseResource[C, R],
        make_completion: CompletionFactory[C],
    ) -> None:
        self._handler = handler
        self._prepare_manager = prepare_manager
        self._make_completion = make_completion

    # Not `async`: every command passes through here, so this saves a coroutine per command.
    def execute(self, command: C, options: CommandOptions = DEFAULT_OPTIONS) -> Coroutine[Any, Any, R]:
        """Execute a saga command at this service, through two-phase commit if its mode asks for that.

        A duplicate command returns the same result.

        Raises:
            RejectedError: If the command is rejected.
            UnavailableError: If the command had no effect and can be retried.
            InDoubtError: If the command may have taken effect. It is safe to retry.
        """
        if command.claim_request.mode is ExecutionMode.PREPARE:
            return self._execute_prepared(command, options)
        return self._handler(command, options)

    async def apply_outcome(self, transaction_id: str, outcome: TransactionOutcome) -> None:
        """Confirm or cancel a held or prepared transaction according to the coordinator's decision.

        Any outcome other than `CONFIRM` cancels, so do not pass `UNDECIDED`. If the coordinator's own command arrives
        later, it is treated as a duplicate.
        """
        operation = Operation.CONFIRM if outcome is TransactionOutcome.CONFIRM else Operation.UNDO
        await self.execute(self._make_completion(transaction_id, operation, ExecutionMode.PREPARE))

    async def _execute_prepared(self, command: C, options: CommandOptions) -> R:
        """Execute a prepare, commit or rollback command of two-phase commit.

        A commit or rollback then also runs the ordinary handler, which stores its idempotency record and confirms or
        cancels any reservation.
        """
        match command.claim_request.key.operation:
            case Operation.DO:
                return await self._prepare_manager.prepare(command, options.deadline_at)
            case Operation.CONFIRM:
                await self._prepare_manager.commit(get_transaction_id(command))
            case Operation.UNDO:
                await self._prepare_manager.roll_back(
                    get_transaction_id(command), wait_for_locks=options.wait_for_locks
                )
        return await self._handler(command, options)
