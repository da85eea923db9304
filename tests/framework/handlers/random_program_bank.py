"""A database in which a random program runs, either as a command or in a stock SQLAlchemy session."""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from typing import NamedTuple

import asyncpg
from sqlalchemy.exc import SQLAlchemyError
from sqlalchemy.ext.asyncio import AsyncEngine, AsyncSession

from dockyard import Service, Transaction, UnavailableError
from dockyard.errors import VersionConflictError
from tests.framework.handlers.random_program_interpreter import (
    Interpreter,
    PauseHook,
    parse_row,
)
from tests.framework.handlers.random_programs import Program

# Far more than a program adds, so that a balance shows the rival's deposits apart from the program's.
RIVAL_AMOUNT = 10**15
MAX_CALLS = 10

RESET = """
    DELETE FROM vault;
    DELETE FROM cards;
    DELETE FROM accounts;
    INSERT INTO accounts VALUES (1, 0, 0, ''), (2, 0, 0, '');
    INSERT INTO cards VALUES (1, 0, 0, '', 1), (2, 0, 0, '', 1), (3, 0, 0, '', 2);
"""
SELECT_WALLETS = """
    SELECT 'account ' || id, balance, mirror, label FROM accounts
    UNION ALL
    SELECT 'card ' || id, balance, mirror, label FROM cards
    ORDER BY 1
"""
SELECT_VAULT = "SELECT coalesce(sum(amount), 0)::bigint FROM vault"
DEPOSIT_UNLESS_LOCKED = """
    UPDATE {table} SET balance = balance + $2, mirror = mirror + $2
     WHERE id = (SELECT id FROM {table} WHERE id = $1 FOR NO KEY UPDATE SKIP LOCKED)
    RETURNING true
"""


class StoredWallet(NamedTuple):
    row: str
    balance: int
    mirror: int
    label: str


@dataclass(frozen=True)
class Tables:
    """The committed rows."""

    wallets: list[StoredWallet]
    vault: int

    @property
    def total(self) -> int:
        return self.vault + sum(wallet.balance for wallet in self.wallets)


async def do_not_pause(_row: str) -> None:
    pass


@dataclass
class Run:
    """A program, the arguments of its `Interpreter`, and what has happened to it."""

    program: Program
    on_pause: PauseHook = do_not_pause
    amount: int = 1
    keeps_assignments: bool = False

    attempts: list[Interpreter] = field(default_factory=list)
    error: Exception | None = None

    @property
    def committed_amount(self) -> int:
        """The amount that this run must have added to the total."""
        return 0 if self.error else self.attempts[-1].added

    @property
    def has_ended_in_conflict(self) -> bool:
        """Whether the caller got a conflict, or the `RuntimeError` that ends a series of identical conflicts."""
        cause = self.error.__cause__ if isinstance(self.error, RuntimeError) else self.error
        return isinstance(cause, VersionConflictError)

    async def attempt(self, session: AsyncSession) -> None:
        interpreter = Interpreter(
            session, self.on_pause, self.amount, keeps_assignments=self.keeps_assignments
        )
        self.attempts.append(interpreter)
        await interpreter.run(self.program)


Runner = Callable[[Run], Awaitable[None]]


@dataclass(frozen=True)
class RunRequest:
    """The input of the commands. A handler gets a copy of its input, so the run is passed by its id."""

    run_id: int


class Bank:
    """The tables, and the ways to run a program on them.

    Args:
        service: Gets the commands. It must be running before a program runs as a command.
        engine: The engine of the stock sessions.
        connection: Resets and reads the tables, and makes the rival's deposits.
    """

    def __init__(
        self, service: Service, engine: AsyncEngine, connection: asyncpg.Connection
    ) -> None:
        self._engine = engine
        self._connection = connection
        self._runs: dict[int, Run] = {}

        async def run_program(tx: Transaction, request: RunRequest) -> None:
            await self._runs[request.run_id].attempt(tx.session)

        self._single = service.command(name="single")(run_program)
        self._grouped = service.command(name="grouped", group_commit=True)(run_program)

    async def reset(self) -> None:
        await self._connection.execute(RESET)

    async def read_tables(self) -> Tables:
        records = await self._connection.fetch(SELECT_WALLETS)
        vault = await self._connection.fetchval(SELECT_VAULT)
        return Tables([StoredWallet(*record) for record in records], vault)

    async def deposit_as_rival(self, row: str) -> bool:
        """Commit a deposit of `RIVAL_AMOUNT`, and return False if the row is locked or deleted."""
        model, key = parse_row(row)
        statement = DEPOSIT_UNLESS_LOCKED.format(table=model.__tablename__)
        return bool(await self._connection.fetchval(statement, key, RIVAL_AMOUNT))

    async def run_from_start(self, runner: Runner, run: Run) -> Tables:
        """Reset the tables, run one program, and return the tables."""
        await self.reset()
        await runner(run)
        return await self.read_tables()

    async def run_in_stock_session(self, run: Run) -> None:
        try:
            async with AsyncSession(self._engine) as session, session.begin():
                await run.attempt(session)
        except SQLAlchemyError as error:
            run.error = error

    async def run_as_command(self, run: Run, *, group_commit: bool = False) -> None:
        """Call a command, and retry a retryable error such as a deadlock, as a client does."""
        command = self._grouped if group_commit else self._single
        self._runs[id(run)] = run

        for _ in range(MAX_CALLS):
            run.error = None
            try:
                await command(RunRequest(id(run)), key=None)
            except (UnavailableError, SQLAlchemyError, RuntimeError) as error:
                run.error = error

            if not isinstance(run.error, UnavailableError):
                break

        del self._runs[id(run)]
