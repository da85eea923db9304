"""Fault injection by signals."""

import asyncio
import signal
import subprocess
import sys
from collections.abc import Iterator

import pytest

from dockyard.clock import SystemClock
from dockyard.process.liveness import identify_process, is_stopped
from dockyard_cli.local.faults import Fault, inject
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until


@pytest.fixture
def child() -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(
        [sys.executable, "-c", "import sys; sys.stdin.read()"], stdin=subprocess.PIPE
    ) as process:
        yield process
        process.kill()


@pytest.mark.parametrize("fault", [Fault.FREEZE, Fault.SLOW])
async def test_a_process_resumes_when_its_fault_is_cancelled(
    child: subprocess.Popen[bytes], fault: Fault
) -> None:
    process = identify_process(child.pid)
    assert process is not None

    async def is_suspended() -> bool:
        return is_stopped(process)

    async with asyncio.TaskGroup() as group:
        task = group.create_task(inject(process, fault, 3600, SystemClock()))
        await until(is_suspended)
        task.cancel()

    assert not is_stopped(process)


async def test_a_killed_process_gets_no_chance_to_clean_up(child: subprocess.Popen[bytes]) -> None:
    process = identify_process(child.pid)
    assert process is not None

    await inject(process, Fault.KILL, 0, SystemClock())

    assert child.wait(WAIT_TIMEOUT_SECONDS) == -signal.SIGKILL
