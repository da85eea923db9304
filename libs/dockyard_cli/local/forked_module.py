"""Fast starts of the supervisor's Python children.

A new interpreter spends most of a service's start on imports. The supervisor can instead import the framework once, and
fork each service from itself. The child still imports the service's own code and reads its own settings. See ADR 34.
"""

import gc
import logging
import os
import runpy
import signal
import sys
import traceback
from collections.abc import Mapping, Sequence
from functools import cache
from importlib import import_module
from typing import NoReturn

from dockyard.process import lag_registry
from dockyard.telemetry import metrics

# Python ignores these signals at start-up, and `subprocess` resets them in its children.
IGNORED_SIGNALS = (signal.SIGPIPE, signal.SIGXFSZ)
HANDLED_SIGNALS = (signal.SIGCHLD, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)
# The framework, and what it imports later for most services.
PRELOADED_MODULES = (
    "dockyard.service.service",
    "dockyard.db.schema",
    "httpcore",
    "opentelemetry.exporter.otlp.proto.grpc.trace_exporter",
)


@cache
def preload_framework(*other_modules: str) -> None:
    """Import the modules that every service needs, and any others, so that forked children inherit them."""
    gc.disable()
    try:
        for module in (*PRELOADED_MODULES, *other_modules):
            import_module(module)
    finally:
        # A collection writes to each object that it visits, after which the processes would not share its memory.
        gc.freeze()
        gc.enable()


def run_module_and_exit(argv: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Run `python -m ARGV` in a child that `Popen` has just forked, instead of exec, and then exit.

    The objects inherited from the supervisor are neither used nor finalised.
    """
    _forget_supervisor()

    os.environ.clear()
    os.environ.update(environ)
    sys.path[:0] = filter(None, environ.get("PYTHONPATH", "").split(os.pathsep))
    sys.argv = [*argv]

    code = _run_as_main(argv[0])
    sys.stdout.flush()
    os._exit(code)


def _forget_supervisor() -> None:
    """Reset the signal handlers, files, logging and metrics that the child has inherited."""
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

    # The parent's object may be closed, or hold buffered input.
    sys.stdin = os.fdopen(0, closefd=False)

    # The file of the parent's log handler is closed now, and a socket may get its number.
    logging.getLogger().handlers.clear()
    lag_registry.clear()
    metrics.BACKGROUND_TASK_RESTARTS.clear()


def _run_as_main(module: str) -> int:
    """Run a module, and return the exit code that the interpreter would have."""
    # runpy warns about a module that is already imported. A package must stay, because it refers to its submodules.
    if not hasattr(sys.modules.get(module), "__path__"):
        sys.modules.pop(module, None)

    try:
        runpy.run_module(module, run_name="__main__", alter_sys=True)
    except SystemExit as system_exit:
        if not isinstance(system_exit.code, str):
            return system_exit.code or 0
        print(system_exit.code, file=sys.stderr)
        return 1
    except BaseException:  # noqa: BLE001  # this is the top level of the process
        traceback.print_exc()
        return 1
    return 0
