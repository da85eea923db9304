"""A local platform that starts quickly, because its processes are forked from a preloaded interpreter.

Otherwise it behaves like the platform of `LocalPlatform.up`: the same supervisor starts, monitors and restarts the same
modules. However, /proc does not show the arguments and environment of the forked processes.
"""

import asyncio
import gc
import os
import runpy
import signal
import subprocess
import sys
import traceback
from collections.abc import Mapping, Sequence
from multiprocessing.connection import Connection
from typing import Any, NoReturn

from dockyard.runtime.clock import SystemClock
from dockyard.telemetry.logs import configure_logging
from dockyard_cli.local.errors import HostEnvironmentError
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory
from dockyard_cli.local.supervisor import Supervisor
from tests.forked_service import context

# Python ignores these signals at start-up, and `subprocess` resets them in its children.
IGNORED_SIGNALS = (signal.SIGPIPE, signal.SIGXFSZ)
HANDLED_SIGNALS = (signal.SIGCHLD, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)


def start(home: PlatformHomeDirectory, options: PlatformOptions) -> "Connection[object, str]":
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


def _supervise(home: PlatformHomeDirectory, options: PlatformOptions, tether: "Connection[str, object]") -> None:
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
        await supervisor.run(on_ready=lambda _: tether.send(""))

    try:
        asyncio.run(run())
    except HostEnvironmentError as error:
        tether.send(str(error))


class _ForkingPopen(subprocess.Popen[bytes]):
    """A `Popen` that runs `python -m` commands in the forked child without exec. Other commands run normally."""

    def __init__(self, argv: Sequence[str], **options: Any) -> None:
        if [*argv[:3]] == [sys.executable, "-P", "-m"]:
            prepare = options.pop("preexec_fn", lambda: None)

            def run_in_child() -> NoReturn:
                prepare()
                _run_module_and_exit(argv[3:], options["env"])

            options["preexec_fn"] = run_in_child
        super().__init__(argv, **options)


def _run_module_and_exit(argv: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Run a module in a forked child as a new interpreter would, and then exit.

    The objects inherited from the supervisor are neither used nor finalised.
    """
    gc.freeze()
    signal.set_wakeup_fd(-1)
    for number in HANDLED_SIGNALS:
        signal.signal(number, signal.SIG_DFL)
    for number in IGNORED_SIGNALS:
        signal.signal(number, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # `Popen` in the parent blocks until its error pipe is closed, which exec would normally do.
    os.closerange(3, os.sysconf("SC_OPEN_MAX"))
    gc.enable()
    os.environ.clear()
    os.environ.update(environ)
    sys.path[:0] = filter(None, environ.get("PYTHONPATH", "").split(os.pathsep))
    module = argv[0]
    sys.argv = [*argv]
    # `multiprocessing` replaced the supervisor's stdin.
    sys.stdin = os.fdopen(0, closefd=False)
    sys.modules.pop(module, None)
    code = 0
    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    except SystemExit as system_exit:
        code = int(system_exit.code or 0)
    except BaseException:  # noqa: BLE001  # this is the top level of the process
        traceback.print_exc()
        code = 1
    sys.stdout.flush()
    os._exit(code)
