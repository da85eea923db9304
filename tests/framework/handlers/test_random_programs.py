"""Tests that random handlers of plain SQLAlchemy lose no update, and otherwise behave as in a stock session.

The seeds are fixed. `DOCKYARD_FUZZ_PROGRAMS` sets how many programs each test runs.

A program that rolls back a savepoint may get a false conflict, or have other attributes loaded than
in a stock session (see docs/explanation/limitations.md). No program may lose an update.
"""

import asyncio
import gc
import os
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from enum import Enum
from functools import partial
from random import Random  # noqa: TID251  (a program must follow from its seed)
from urllib.parse import urlsplit

import asyncpg
import pytest
from sqlalchemy.ext.asyncio import create_async_engine

from dockyard import Service
from tests.framework.handlers.random_program_bank import RIVAL_AMOUNT, Bank, Run, Runner, Tables
from tests.framework.handlers.random_program_interpreter import CREATE_TABLES
from tests.framework.handlers.random_programs import (
    ROWS,
    Program,
    Savepoint,
    Step,
    create_random,
    format_program,
    generate_program,
    generate_steps,
    list_smaller_programs,
    rolls_back_savepoint,
)
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import work_for

# Some programs earn a warning, for example by deleting a row twice. It must not end them.
pytestmark = pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")

PROGRAM_COUNT = int(os.environ.get("DOCKYARD_FUZZ_PROGRAMS", "200"))
PROGRAMS_PER_ROUND = 5
# The rival leaves the attempts after these alone, so the next attempt must commit.
CONTESTED_ATTEMPTS = 2
# Several times the measured share. It keeps the accepted limit from hiding a new fault.
MAX_FALSE_CONFLICT_SHARE = 0.03

# Each of these needs a part of the check that a small sample seldom reaches.
KEEP = Step("keep", "account 1")
PAUSE = Step("pause", "account 1")
ADD_TO_KEPT = Step("add_to_kept", "account 1")
LOCK = Step("get", "account 1", {"lock": "update", "populate_existing": True})
UPDATE_OTHER = Step("update", "account 2", {"synchronize": "auto", "returning": False})
RARE_PROGRAMS: dict[str, Program] = {
    "dropped object": (KEEP, Step("drop", "account 1"), PAUSE, ADD_TO_KEPT),
    "late lock": (KEEP, PAUSE, LOCK, ADD_TO_KEPT),
    "released lock": (KEEP, Savepoint("raise", (UPDATE_OTHER,)), PAUSE, ADD_TO_KEPT),
}


class Verdict(Enum):
    CORRECT = "is correct"
    FAILS_IN_STOCK = "fails in a stock session too"
    FALSE_CONFLICT = "conflicts with itself"
    OTHER_READS = "has other values loaded than in a stock session"
    OTHER_ERROR = "fails, but not in a stock session"
    WRONG_ROWS = "stores a wrong result"
    LOST_UPDATE = "loses an update"
    STALE_MIRROR = "writes one column from an outdated value of another"


Judge = Callable[[Program], Awaitable[Verdict]]


def is_acceptable(verdict: Verdict, program: Program) -> bool:
    if verdict in (Verdict.FALSE_CONFLICT, Verdict.OTHER_READS):
        return rolls_back_savepoint(program)
    return verdict in (Verdict.CORRECT, Verdict.FAILS_IN_STOCK)


@pytest.fixture
async def bank(make_database: DatabaseFactory, postgres_server: str) -> AsyncIterator[Bank]:
    url = await make_database("bank", seed_sql=CREATE_TABLES)

    # Concurrent programs often deadlock, and by default each deadlock takes a second.
    database = urlsplit(url).path.lstrip("/")
    await rows(postgres_server, f"ALTER DATABASE {database} SET deadlock_timeout = '30ms'")

    service = Service("bank")
    engine = create_async_engine(
        "postgresql+asyncpg://", async_creator=partial(asyncpg.connect, url)
    )
    connection = await asyncpg.connect(url)
    bank = Bank(service, engine, connection)

    try:
        async with run_service(service, url):
            yield bank
    finally:
        await connection.close()
        await engine.dispose()


@pytest.fixture(autouse=True)
def manual_garbage_collection() -> Iterator[None]:
    """Disable automatic collections, which would remove objects from a session at arbitrary steps."""
    gc.disable()
    yield
    gc.enable()


def collect_garbage() -> None:
    """Free what earlier programs have left, and freeze the rest, so that a `drop` step is fast."""
    gc.collect()
    gc.freeze()


async def judge_alone(bank: Bank, program: Program) -> Verdict:
    """Compare a command with the same program in a stock session."""
    stock = Run(program)
    stock_tables = await bank.run_from_start(bank.run_in_stock_session, stock)
    if stock.error:
        return Verdict.FAILS_IN_STOCK

    command = Run(program)
    tables = await bank.run_from_start(bank.run_as_command, command)

    is_as_in_stock = tables == stock_tables and not command.error
    if tables.total != command.committed_amount:
        # The only excuse is that the program discards its own assignment, as it does in a stock session.
        careful = Run(program, keeps_assignments=True)
        careful_tables = await bank.run_from_start(bank.run_as_command, careful)
        if not is_as_in_stock or careful_tables.total != careful.committed_amount:
            return Verdict.WRONG_ROWS

    if command.error:
        return Verdict.FALSE_CONFLICT if command.has_ended_in_conflict else Verdict.OTHER_ERROR

    has_same_reads = command.attempts[-1].trace == stock.attempts[-1].trace
    if not is_as_in_stock and has_same_reads:
        return Verdict.WRONG_ROWS
    if len(command.attempts) > 1:
        return Verdict.FALSE_CONFLICT
    if not is_as_in_stock or not has_stock_balances(command, stock):
        return Verdict.OTHER_READS
    return Verdict.CORRECT


def has_stock_balances(command: Run, stock: Run) -> bool:
    """Return whether, after each step, a command had every balance loaded that the stock session had."""
    steps = zip(command.attempts[-1].trace, stock.attempts[-1].trace, strict=True)
    return all(loaded.items() >= in_stock.items() for loaded, in_stock in steps)


async def judge_with_rival(bank: Bank, runner: Runner, program: Program) -> Verdict:
    """Run a program while another connection makes a deposit at each of its pauses."""
    deposit_count = 0

    async def deposit(row: str) -> None:
        nonlocal deposit_count
        if len(run.attempts) <= CONTESTED_ATTEMPTS and await bank.deposit_as_rival(row):
            deposit_count += 1

    run = Run(program, on_pause=deposit)
    tables = await bank.run_from_start(runner, run)

    if tables.total // RIVAL_AMOUNT != deposit_count:
        return Verdict.LOST_UPDATE
    if has_stale_mirror(tables):
        return Verdict.STALE_MIRROR
    if len(run.attempts) > CONTESTED_ATTEMPTS + 1:
        return Verdict.FALSE_CONFLICT

    if run.error:
        stock = Run(program)
        await bank.run_from_start(bank.run_in_stock_session, stock)
        return Verdict.FAILS_IN_STOCK if stock.error else Verdict.OTHER_ERROR
    return Verdict.CORRECT


def has_stale_mirror(tables: Tables) -> bool:
    """Return whether a mirror lacks one of the rival's deposits, which go to both columns."""
    return any(
        wallet.mirror // RIVAL_AMOUNT != wallet.balance // RIVAL_AMOUNT for wallet in tables.wallets
    )


async def shrink(judge: Judge, program: Program, verdict: Verdict) -> Program:
    """Remove steps from a program for as long as it gets the same unacceptable verdict."""
    for smaller in list_smaller_programs(program):
        if not is_acceptable(verdict, smaller) and await judge(smaller) is verdict:
            return await shrink(judge, smaller, verdict)
    return program


async def check_sample(judge: Judge) -> None:
    """Judge the program of each seed, and fail at the first unacceptable verdict."""
    seeds: dict[Verdict, list[int]] = {verdict: [] for verdict in Verdict}

    for seed in range(PROGRAM_COUNT):
        collect_garbage()
        program = generate_program(seed)
        verdict = await judge(program)
        seeds[verdict].append(seed)

        if not is_acceptable(verdict, program):
            smallest = await shrink(judge, program, verdict)
            pytest.fail(
                f"The program of seed {seed} {verdict.value}:\n\n{format_program(program)}\n\n"
                f"So does this part of it:\n\n{format_program(smallest)}"
            )

    assert len(seeds[Verdict.FALSE_CONFLICT]) <= MAX_FALSE_CONFLICT_SHARE * PROGRAM_COUNT, seeds
    assert len(seeds[Verdict.CORRECT]) >= 0.9 * PROGRAM_COUNT, seeds


async def generate_correct_program(bank: Bank, random: Random) -> Program:
    """Generate programs until one stores the right total when it runs alone in a stock session."""
    for _ in range(100):
        program = generate_steps(random, random.sample(ROWS, 3), length=random.randint(3, 10))
        run = Run(program, keeps_assignments=True)
        tables = await bank.run_from_start(bank.run_in_stock_session, run)

        if not run.error and tables.total == run.committed_amount:
            return program

    pytest.fail("no generated program is correct in a stock session")


async def check_round(bank: Bank, seed: int) -> list[Run]:
    """Run several programs at once, with group commit if the seed is odd, and check the total."""
    random = create_random(seed)
    programs = [await generate_correct_program(bank, random) for _ in range(PROGRAMS_PER_ROUND)]

    async def pause(_row: str) -> None:
        await work_for(random.uniform(0, 0.01))

    # Each program has its own three digits of the total, so that two errors cannot cancel out.
    runs = [
        Run(program, pause, amount=1000**index, keeps_assignments=True)
        for index, program in enumerate(programs)
    ]
    await bank.reset()
    await asyncio.gather(*(bank.run_as_command(run, group_commit=seed % 2 == 1) for run in runs))

    listing = "\n\n".join(format_program(program) for program in programs)
    tables = await bank.read_tables()
    expected_total = sum(run.committed_amount for run in runs)
    assert tables.total == expected_total, f"The round of seed {seed} loses an update:\n\n{listing}"

    stuck = [run.program for run in runs if run.has_ended_in_conflict]
    assert all(map(rolls_back_savepoint, stuck)), (
        f"A program in the round of seed {seed} never commits:\n\n{listing}"
    )
    return runs


async def test_program_alone_behaves_as_in_a_stock_session(bank: Bank) -> None:
    await check_sample(partial(judge_alone, bank))


async def test_program_keeps_the_deposits_of_a_rival(bank: Bank) -> None:
    await check_sample(partial(judge_with_rival, bank, bank.run_as_command))


@pytest.mark.parametrize("name", RARE_PROGRAMS)
async def test_rare_program_keeps_the_deposits_of_a_rival(bank: Bank, name: str) -> None:
    verdict = await judge_with_rival(bank, bank.run_as_command, RARE_PROGRAMS[name])

    assert verdict is Verdict.CORRECT


async def test_programs_together_keep_each_others_changes(bank: Bank) -> None:
    runs = []
    for seed in range(PROGRAM_COUNT // PROGRAMS_PER_ROUND):
        collect_garbage()
        runs += await check_round(bank, seed)

    # A program may fail because another has deleted its card. But failures must not be the rule.
    errors = Counter(type(run.error).__name__ for run in runs if run.error)
    assert errors.total() <= 0.2 * len(runs), errors


async def test_control_stock_session_loses_the_deposits_of_a_rival(bank: Bank) -> None:
    for seed in range(PROGRAM_COUNT):
        collect_garbage()
        verdict = await judge_with_rival(bank, bank.run_in_stock_session, generate_program(seed))
        if verdict is Verdict.LOST_UPDATE:
            return

    pytest.fail("no program has lost an update, so the sample cannot show that the check works")
