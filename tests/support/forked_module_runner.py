"""A fast substitute for `python -m MODULE` that forks from an interpreter with the imports preloaded."""

import os
import runpy
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.forked_service import context


def run(
    module: str, *arguments: str, environ: Mapping[str, str], timeout_seconds: float
) -> subprocess.CompletedProcess[str]:
    """Run a module in a forked process, and return its exit code and output as `subprocess.run` does.

    Raises:
        subprocess.TimeoutExpired: If the process is still running after `timeout_seconds`. It is killed first.
    """
    with TemporaryDirectory() as directory:
        output_paths = [Path(directory) / name for name in ("out", "err")]
        process = context.Process(
            target=_run, args=(module, arguments, dict(environ), output_paths), daemon=True
        )
        process.start()
        process.join(timeout_seconds)
        if process.exitcode is None:
            process.kill()
            raise subprocess.TimeoutExpired(module, timeout_seconds)
        out, err = (path.read_text() for path in output_paths)
    return subprocess.CompletedProcess([module, *arguments], process.exitcode, out, err)


def _run(
    module: str, arguments: Sequence[str], environ: Mapping[str, str], output_paths: Sequence[Path]
) -> None:
    """Run a module as `__main__` in a forked child, with its output redirected to `output_paths`."""
    for descriptor, path in enumerate(output_paths, 1):
        with path.open("wb") as file:
            os.dup2(file.fileno(), descriptor)
    os.environ.clear()
    os.environ.update(environ)
    sys.argv = [module, *arguments]
    sys.modules.pop(module, None)
    runpy.run_module(module, run_name="__main__", alter_sys=True)
