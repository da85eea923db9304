"""Functions that run the `dockyard` command in a subprocess, and read its output."""

import json
import os
import subprocess
import sys
from typing import Any

from tests.support import forked_module_runner

DOCKYARD = (sys.executable, "-m", "dockyard_cli")
COMMAND_TIMEOUT_SECONDS = 120


def clean_environ(**variables: str) -> dict[str, str]:
    """Return this process's environment without its `DOCKYARD_*` variables, with `variables` added."""
    return {
        name: value for name, value in os.environ.items() if not name.startswith("DOCKYARD_")
    } | variables


def run_cli(*arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    return forked_module_runner.run(
        "dockyard_cli",
        *arguments,
        environ=clean_environ(**variables),
        timeout_seconds=COMMAND_TIMEOUT_SECONDS,
    )


def run_json(*arguments: str, **variables: str) -> dict[str, Any]:
    """Run a CLI command with `--json`, assert that it succeeds, and return its parsed stdout."""
    result = run_cli(*arguments, "--json", **variables)
    assert result.returncode == 0, result.stderr
    value: dict[str, Any] = json.loads(result.stdout)
    return value


def error_message(result: subprocess.CompletedProcess[str], code: int) -> str:
    """Assert that a CLI command failed with exit code `code`, and return its error line without the progress lines."""
    assert result.returncode == code, result.stderr
    assert result.stdout == ""
    *progress, message = result.stderr.strip().splitlines()
    assert all(line.startswith("· ") for line in progress), result.stderr
    return message
