"""What a service does in somebody else's transaction: it has an effect, confirms it or takes it back, in any mode.

What releases never waits behind what may wait: a batch waits for no row; whatever needs one that somebody else keeps is
set aside, as is a prepare.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Generic, Protocol, TypeVar

from libs.participant.barrier import ExecutionMode, Operation
from libs.participant.commands import Claimable, transaction_of
from libs.participant.outcomes import Outcome
from libs.participant.terms import AT_ONCE, Terms

C = TypeVar("C", bound=Claimable)
C_contra = TypeVar("C_contra", contravariant=True)
R = TypeVar("R")
R_co = TypeVar("R_co", covariant=True)

# Makes the command that confirms a transaction's effect, or undoes it.
Ending = Callable[[str, Operation, ExecutionMode], C]
# Does what a command says; it may raise.
Have = Callable[[C, Terms], Coroutine[Any, Any, R]]


class Prepares(Protocol[C_contra, R_co]):
    """See `Preparations`."""

    async def prepare(self, command: C_contra, until: float) -> R_co: ...
    async def commit(self, transaction_id: str) -> bool: ...
    async def roll_back(self, transaction_id: str, *, waits: bool) -> bool: ...


class Role(Generic[C, R]):
    """`have` does what a command says; around it stands what its mode asks for. `ending` is for `settle`."""

    def __init__(self, have: Have[C, R], preparations: Prepares[C, R], ending: Ending[C]) -> None:
        self._have = have
        self._preparations = preparations
        self._ending = ending

    # No coroutine of its own: every command passes here.
    def execute(self, command: C, terms: Terms = AT_ONCE) -> Coroutine[Any, Any, R]:
        """The command's own answer, the same however often it is repeated.

        Raises Refused, and Unavailable or InDoubt when the same may be asked again.
        """
        if command.entry.mode is ExecutionMode.PREPARE:
            return self._execute_prepared(command, terms)
        return self._have(command, terms)

    async def settle(self, transaction_id: str, outcome: Outcome) -> None:
        """What the coordinator's own command would do, prepared or held; when that comes, it is answered the same."""
        operation = Operation.CONFIRM if outcome is Outcome.CONFIRM else Operation.UNDO
        await self.execute(self._ending(transaction_id, operation, ExecutionMode.PREPARE))

    async def _execute_prepared(self, command: C, terms: Terms) -> R:
        """An end of what was prepared is an end of what was held as well: its barrier has to know of it."""
        match command.entry.key.operation:
            case Operation.DO:
                return await self._preparations.prepare(command, terms.until)
            case Operation.CONFIRM:
                await self._preparations.commit(transaction_of(command))
            case Operation.UNDO:
                await self._preparations.roll_back(transaction_of(command), waits=terms.waits)
        return await self._have(command, terms)
