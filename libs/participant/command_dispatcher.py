"""What a service does in somebody else's transaction: it has an effect, confirms it or takes it back, in any mode.

What releases never waits behind what may wait: a batch waits for no row; whatever needs one that somebody else keeps is
set aside, as is a prepare.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Generic, Protocol, TypeVar

from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from libs.participant.commands import IdempotentCommand, get_transaction_id
from libs.participant.outcomes import Outcome

C = TypeVar("C", bound=IdempotentCommand)
C_contra = TypeVar("C_contra", contravariant=True)
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

# Makes the command that confirms a transaction's effect, or undoes it.
CompletionFactory = Callable[[str, Operation, ExecutionMode], C]
# Does what a command says; it may raise.
CommandHandler = Callable[[C, CommandOptions], Coroutine[Any, Any, R]]


class TwoPhaseResource(Protocol[C_contra, R_co]):
    """See `Preparations`."""

    async def prepare(self, command: C_contra, deadline_at: float) -> R_co: ...
    async def commit(self, transaction_id: str) -> bool: ...
    async def roll_back(self, transaction_id: str, *, wait_for_locks: bool) -> bool: ...


class CommandDispatcher(Generic[C, R]):
    """`have` does what a command says; around it stands what its mode asks for. `ending` is for `settle`."""

    def __init__(
        self,
        handler: CommandHandler[C, R],
        prepare_manager: TwoPhaseResource[C, R],
        make_completion: CompletionFactory[C],
    ) -> None:
        self._handler = handler
        self._prepare_manager = prepare_manager
        self._make_completion = make_completion

    # No coroutine of its own: every command passes here.
    def execute(self, command: C, options: CommandOptions = DEFAULT_OPTIONS) -> Coroutine[Any, Any, R]:
        """The command's own answer, the same however often it is repeated.

        Raises Refused, and Unavailable or InDoubt when the same may be asked again.
        """
        if command.claim_request.mode is ExecutionMode.PREPARE:
            return self._execute_prepared(command, options)
        return self._handler(command, options)

    async def apply_outcome(self, transaction_id: str, outcome: Outcome) -> None:
        """What the coordinator's own command would do, prepared or held; when that comes, it is answered the same."""
        operation = Operation.CONFIRM if outcome is Outcome.CONFIRM else Operation.UNDO
        await self.execute(self._make_completion(transaction_id, operation, ExecutionMode.PREPARE))

    async def _execute_prepared(self, command: C, options: CommandOptions) -> R:
        """An end of what was prepared is an end of what was held as well: its barrier has to know of it."""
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
