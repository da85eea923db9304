"""Load many, decide each, record many: one transaction for however many commands arrived together."""

from collections.abc import Awaitable, Callable, Sequence
from typing import Generic, TypeVar

import msgspec

from libs.kernel.errors import DockyardError
from libs.participant.answers import Answer, is_kept, is_void, outcome, settled
from libs.participant.barrier import Claim, First
from libs.participant.commands import Claimable
from libs.participant.unit_of_work import PostgresUnitOfWork, UnitsOfWork
from libs.runtime.connection import Connection

U = TypeVar("U", bound=PostgresUnitOfWork)
C = TypeVar("C", bound=Claimable)
D = TypeVar("D")

# Has the effects of commands that were not had before: one answer for each, in order.
Work = Callable[[U, Sequence[C]], Awaitable[Sequence[Answer[D] | DockyardError]]]


class Handlers(Generic[U, C, D]):
    """Has each effect at most once and answers each command on its own; `nothing` answers where nothing is undone."""

    def __init__(self, units: UnitsOfWork[U], work: Work[U, C, D], kept: type[Answer[D]], nothing: D) -> None:
        self.units = units
        self._work = work
        self._read = msgspec.json.Decoder(kept).decode
        self._nothing = Answer(nothing)

    async def execute(self, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """One outcome for each command, in order."""
        async with self.units.open() as unit:
            return await self.execute_in(unit, commands)

    async def execute_promptly(self, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """The same without waiting: what needs a row that somebody else keeps is Locked, and nothing happened."""
        async with self.units.open_prompt() as unit:
            return await self.execute_in(unit, commands)

    async def join(self, connection: Connection, commands: Sequence[C]) -> Sequence[D | DockyardError]:
        """The same inside somebody else's transaction."""
        return await self.execute_in(self.units.joining(connection), commands)

    async def execute_in(self, unit: U, commands: Sequence[C]) -> list[D | DockyardError]:
        return [outcome(answer) for _, answer in await self._answer(unit, commands)]

    async def vote(self, unit: U, command: C) -> tuple[D | DockyardError, bool]:
        """The outcome of one command, and whether there is now something to prepare: had just now, and not refused."""
        ((claim, answer),) = await self._answer(unit, [command])
        answered = outcome(answer)
        return answered, isinstance(claim, First) and not isinstance(answered, DockyardError)

    async def _answer(self, unit: U, commands: Sequence[C]) -> list[tuple[Claim, Answer[D] | DockyardError]]:
        claims = await unit.barrier.claim([command.entry for command in commands])
        known = [settled(claim, self._read, self._nothing) for claim in claims]
        new = [command for command, answer in zip(commands, known, strict=True) if answer is None]
        had = iter(await self._work(unit, new))
        final = [next(had) if answer is None else answer for answer in known]
        answered = [*zip([command.entry.key for command in commands], claims, final, strict=True)]
        await unit.barrier.answer(
            [(key, msgspec.json.encode(answer)) for key, claim, answer in answered if is_kept(claim, answer)]
        )
        await unit.barrier.forget([key for key, claim, answer in answered if is_void(claim, answer)])
        return [(claim, answer) for _, claim, answer in answered]
