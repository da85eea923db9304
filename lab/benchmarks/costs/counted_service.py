"""Entry point that runs a service and, after SIGUSR2, counts the Python calls and the tasks of its event loop.

Usage: `python -m lab.benchmarks.costs.counted_service DIRECTORY PACKAGE`.

The counters are in the file DIRECTORY/PID, so reading them causes no work in the service.
"""

import asyncio
import mmap
import os
import runpy
import signal
import struct
import sys
from pathlib import Path
from typing import Any

COUNTERS = struct.Struct("qq")
CALLS, TASKS = range(2)


def start_counting(path: Path) -> None:
    with path.open("r+b") as file:
        counters = memoryview(mmap.mmap(file.fileno(), COUNTERS.size)).cast("q")

    # Python calls this whenever a function starts or a coroutine resumes. The result None turns off line events.
    def count_call(frame: object, event: str, argument: object) -> None:
        counters[CALLS] += 1

    def create_task(
        loop: asyncio.AbstractEventLoop, coroutine: Any, **options: Any
    ) -> asyncio.Future[Any]:
        counters[TASKS] += 1
        return asyncio.Task(coroutine, loop=loop, **options)

    asyncio.get_running_loop().set_task_factory(create_task)
    sys.settrace(count_call)


if __name__ == "__main__":
    counters_file = Path(sys.argv.pop(1), str(os.getpid()))
    signal.signal(signal.SIGUSR2, lambda *_: start_counting(counters_file))
    runpy.run_module("dockyard", run_name="__main__")
