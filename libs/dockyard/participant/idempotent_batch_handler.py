"""Idempotent execution of a batch of commands in one database transaction (group commit).

The handler records all idempotency keys, applies the new commands, and stores their results. See ADR 7.
"""

from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

import msgspec

from dockyard.db.connection import Connection
from dockyard.errors import DockyardError
from dockyard.participant.barrier import BarrierVerdict, FirstAttemptVerdict
from dockyard.participant.commands import IdempotentCommand
from dockyard.participant.stored_results import (
    StoredResult,
    result_from_claim,
    should_release_claim,
    should_store,
    to_outcome,
)
from dockyard.participant.unit_of_work import PostgresUnitOfWork, UnitOfWorkFactory

U = TypeVar("U", bound=PostgresUnitOfWork)
C = TypeVar("C", bound=IdempotentCommand)
D = TypeVar("D")

# Applies the commands that have no stored result, and returns one result for each, in order.
ApplyCommands = Callable[[U, Sequence[C]], Awaitable[Sequence[StoredResult[D] | DockyardError]]]


class IdempotentBatchHandler(Generic[U, C, D]):
    """A handler that applies each command of a batch at most once, and returns stored results to duplicates.

    A command's error is returned as its outcome, and does not affect the other commands.

    Args:
        units: Opens the database transactions.
        work: Applies the commands that have no stored result.
        result_type: The type to decode stored results into.
        empty_result: The result of a compensation that has nothing to compensate.
    """

    def __init__(
        self,
        units: UnitOfWorkFactory[U],
        work: ApplyCommands[U, C, D],
        result_type: type[StoredResult[D]],
        empty_result: D,
    ) -> None:
        self.units = units
        self._work = work
        self._decode = msgspec.json.Decoder(result_type).decode
        self._empty_result = StoredResult(empty_result)

    async def execute(self, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """Execute a batch of commands idempotently in a new transaction, and return results or errors in order."""
        async with self.units.open() as unit:
            return await self.execute_in_unit(unit, commands)

    async def execute_no_wait(self, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """Execute a batch of commands in a new transaction without waiting for row locks.

        A command that needs a locked row has no effect, and its outcome is `LockTimeoutError`.
        """
        async with self.units.open_no_wait() as unit:
            return await self.execute_in_unit(unit, commands)

    async def execute_in_transaction(
        self, connection: Connection, commands: Sequence[C]
    ) -> Sequence[D | DockyardError]:
        """Execute a batch of commands idempotently in the caller's transaction, and return each result or error."""
        return await self.execute_in_unit(self.units.from_connection(connection), commands)

    async def execute_in_unit(self, unit: U, commands: Sequence[C]) -> list[D | DockyardError]:
        """Execute a batch of commands idempotently in an open unit of work, and return each result or error."""
        return [to_outcome(result) for _, result in await self._claim_and_apply(unit, commands)]

    async def vote(self, unit: U, command: C) -> tuple[D | DockyardError, bool]:
        """Execute one command for two-phase commit, and return its outcome and whether to prepare the transaction.

        The transaction must be prepared only if the command was applied by this call and was not rejected.
        """
        ((claim, result),) = await self._claim_and_apply(unit, [command])
        command_outcome = to_outcome(result)
        return command_outcome, isinstance(claim, FirstAttemptVerdict) and not isinstance(
            command_outcome, DockyardError
        )

    async def _claim_and_apply(
        self, unit: U, commands: Sequence[C]
    ) -> list[tuple[BarrierVerdict, StoredResult[D] | DockyardError]]:
        claims = await unit.barrier.claim([command.claim_request for command in commands])
        known_results = [result_from_claim(claim, self._decode, self._empty_result) for claim in claims]
        new_commands = [command for command, result in zip(commands, known_results, strict=True) if result is None]
        new_results = iter(await self._work(unit, new_commands))
        results = [next(new_results) if result is None else result for result in known_results]
        claim_results = [*zip([command.claim_request.key for command in commands], claims, results, strict=True)]
        await unit.barrier.store_results(
            [(key, msgspec.json.encode(result)) for key, claim, result in claim_results if should_store(claim, result)]
        )
        await unit.barrier.release([key for key, claim, result in claim_results if should_release_claim(claim, result)])
        return [(claim, result) for _, claim, result in claim_results]
