"""A local platform that starts quickly, because its processes are forked from a preloaded interpreter.

Otherwise it behaves like the platform of `LocalPlatform.up`: the same supervisor starts, monitors and restarts the same
modules. However, /proc does not show the arguments and environment of the forked processes.
"""

import asyncio
import os
import subprocess
import sys
from collections.abc import Sequence
from multiprocessing.connection import Connection
from typing import Any, NoReturn

from dockyard.clock import SystemClock
from dockyard.telemetry.logs import configure_logging
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.forked_module import run_module_and_exit
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.supervisor import Supervisor
from tests.support.forked_service import context


def start(home: PlatformHomeDirectory, options: PlatformOptions) -> Connection[object, str]:
    """Start a forked platform, wait until it is ready, and return a connection that stops it when closed.

    Raises:
        HostEnvironmentError: If the platform fails to start.
    """
    home.create()
    tether, child_end = context.Pipe()
    context.Process(target=_supervise, args=(home, options, child_end), daemon=True).start()
    child_end.close()
    try:
        error = tether.recv()
    except EOFError:
        error = f"the supervisor exited during start-up; see {home.log('supervisor')}"
    if error:
        raise HostEnvironmentError(error)
    return tether


def _supervise(
    home: PlatformHomeDirectory, options: PlatformOptions, tether: Connection[str, object]
) -> None:
    """Run the platform's process supervisor until `tether` closes, making it fork services instead of spawning them."""
    os.setsid()
    with home.log("supervisor").open("ab") as log:
        os.dup2(log.fileno(), 1)
        os.dup2(log.fileno(), 2)
    configure_logging("supervisor", "INFO")
    subprocess.Popen = _ForkingPopen  # type: ignore[assignment,misc]  # affects only this process
    supervisor = Supervisor(home, options, SystemClock(), lambda _: None)

    async def run() -> None:
        loop = asyncio.get_running_loop()

        def on_tether_closed() -> None:
            loop.remove_reader(tether.fileno())
            supervisor.stop()

        loop.add_reader(tether.fileno(), on_tether_closed)
        await supervisor.run(on_ready=lambda: tether.send(""))

    try:
        asyncio.run(run())
    except HostEnvironmentError as error:
        tether.send(str(error))


class _ForkingPopen(subprocess.Popen[bytes]):
    """A `Popen` that runs `python -m` commands in the forked child without exec. Other commands run normally."""

    def __init__(self, argv: Sequence[str], **options: Any) -> None:
        if [*argv[:3]] == [sys.executable, "-P", "-m"]:
            prepare = options.pop("preexec_fn", None) or (lambda: None)

            def run_in_child() -> NoReturn:
                prepare()
                run_module_and_exit(argv[3:], options["env"])

            options["preexec_fn"] = run_in_child
        super().__init__(argv, **options)
