"""Load many, decide each, record many: one transaction for however many commands arrived together."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

import msgspec

from libs.kernel.errors import DockyardError
from libs.participant.barrier import ClaimResult, FirstAttempt
from libs.participant.commands import IdempotentCommand
from libs.participant.results import StoredResult, result_from_claim, should_release_claim, should_store, to_outcome
from libs.participant.unit_of_work import PostgresUnitOfWork, UnitOfWorkFactory
from libs.runtime.connection import Connection

U = TypeVar("U", bound=PostgresUnitOfWork)
C = TypeVar("C", bound=IdempotentCommand)
D = TypeVar("D")

# Has the effects of commands that were not had before: one answer for each, in order.
ApplyCommands = Callable[[U, Sequence[C]], Awaitable[Sequence[StoredResult[D] | DockyardError]]]


class IdempotentBatchHandler(Generic[U, C, D]):
    """Has each effect at most once and answers each command on its own; `nothing` answers where nothing is undone."""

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
        """One outcome for each command, in order."""
        async with self.units.open() as unit:
            return await self.execute_in_unit(unit, commands)

    async def execute_no_wait(self, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """The same without waiting: what needs a row that somebody else keeps is Locked, and nothing happened."""
        async with self.units.open_no_wait() as unit:
            return await self.execute_in_unit(unit, commands)

    async def execute_in_transaction(
        self, connection: Connection, commands: Sequence[C]
    ) -> Sequence[D | DockyardError]:
        """The same inside somebody else's transaction."""
        return await self.execute_in_unit(self.units.from_connection(connection), commands)

    async def execute_in_unit(self, unit: U, commands: Sequence[C]) -> list[D | DockyardError]:
        return [to_outcome(result) for _, result in await self._claim_and_apply(unit, commands)]

    async def vote(self, unit: U, command: C) -> tuple[D | DockyardError, bool]:
        """The outcome of one command, and whether there is now something to prepare: had just now, and not refused."""
        ((claim, result),) = await self._claim_and_apply(unit, [command])
        command_outcome = to_outcome(result)
        return command_outcome, isinstance(claim, FirstAttempt) and not isinstance(command_outcome, DockyardError)

    async def _claim_and_apply(
        self, unit: U, commands: Sequence[C]
    ) -> list[tuple[ClaimResult, StoredResult[D] | DockyardError]]:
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
