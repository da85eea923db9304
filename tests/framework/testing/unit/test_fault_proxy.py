"""Tests of the TCP proxy that injects network faults."""

import asyncio
import gc
import socket

import pytest

from dockyard.testing.fault_proxy import FaultProxy
from dockyard_cli.system import HOST


@pytest.mark.parametrize("loop_turns", range(4))
async def test_a_cut_leaks_no_connection_that_is_being_accepted(loop_turns: int) -> None:
    proxy = FaultProxy((HOST, 1))
    await proxy.open()

    with socket.create_connection((HOST, proxy.port)):
        for _ in range(loop_turns):
            await asyncio.sleep(0)
        await proxy.cut()
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.wait(tasks)
        await asyncio.sleep(0)

    gc.collect()  # A leaked socket warns when it is collected, which fails the test.
