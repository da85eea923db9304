"""Load that another process makes: what it costs to make delays nobody whose waiting is measured here."""

import asyncio
import os
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import asynccontextmanager
from multiprocessing import get_context
from typing import Any, TypeVar

import uvloop

R = TypeVar("R")
AsyncFunction = Callable[..., Coroutine[Any, Any, R]]

# Such callers have machines of their own: here they get what the platform leaves of this one.
NICENESS = 19


@asynccontextmanager
async def run_in_subprocess(function: AsyncFunction[R], *arguments: object) -> AsyncIterator["asyncio.Future[R]"]:
    """Does the work in a new process beside the block, which ends when both have. Raises what the work raises.

    Both begin when that process has started: its imports take a core for a second or more, and are no part of the load.
    """
    loop = asyncio.get_running_loop()
    with ProcessPoolExecutor(1, get_context("spawn")) as pool:
        await loop.run_in_executor(pool, _init_worker, function)
        future = loop.run_in_executor(pool, _run, function, arguments)
        yield future
        await future


def _init_worker(function: AsyncFunction[R]) -> None:
    """To receive the `work` has imported all that it needs."""
    os.nice(NICENESS)


def _run(function: AsyncFunction[R], arguments: Sequence[object]) -> R:
    return uvloop.run(function(*arguments))
