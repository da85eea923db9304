"""Fast starts of services for tests, which restart them many times.

A new interpreter spends most of a service's start on imports. The supervisor can instead import the framework once, and
fork each service from itself. The child still imports the service's own code and reads its own settings.
"""

import gc
import os
import runpy
import signal
import sys
import traceback
from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import NoReturn

# Python ignores these signals at start-up, and `subprocess` resets them in its children.
IGNORED_SIGNALS = (signal.SIGPIPE, signal.SIGXFSZ)
HANDLED_SIGNALS = (signal.SIGCHLD, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1)


def preload_framework() -> None:
    """Import the modules that every service needs, so that forked children inherit them."""
    import_module("dockyard.service.service")


def run_module_and_exit(argv: Sequence[str], environ: Mapping[str, str]) -> NoReturn:
    """Run `python -m ARGV` in a child that `Popen` has just forked, instead of exec, and then exit.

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
    # The parent's object may be closed, or hold buffered input.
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
