"""Fixtures that run the files of `examples/plain` as processes, on real servers."""

import logging
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest
import pytest_asyncio

from tests.repository.examples.plain.system import PLAIN, Launcher, System
from tests.support.temp_databases import DatabaseFactory

logger = logging.getLogger(__name__)
HERE = Path(__file__).parent


@pytest.fixture(scope="session")
def launcher() -> Iterator[Launcher]:
    # The processes can import the examples, and the stand-ins that only the tests need.
    search_path = [str(PLAIN), str(HERE / "stand_ins")]
    command = [sys.executable, "-P", str(HERE / "launcher.py"), *search_path]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as process:
        yield Launcher(process)


@pytest_asyncio.fixture
async def system(
    launcher: Launcher, make_database: DatabaseFactory, clean_redis: str, tmp_path: Path
) -> AsyncIterator[System]:
    system = System(launcher, make_database, clean_redis, tmp_path)
    yield system
    await system.close()

    # pytest shows these if the test has failed.
    for process in system.processes:
        if output := process.log.read_text():
            logger.warning("The output of %s:\n%s", process.name, output[-4000:])
