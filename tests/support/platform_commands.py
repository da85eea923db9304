"""The `dockyard` command, run against a test's platform."""

import os
import subprocess

from dockyard_cli.local.platform import LocalPlatform
from tests.support import forked_module_runner

TIMEOUT_SECONDS = 900


def dockyard(platform: LocalPlatform, *arguments: str) -> subprocess.CompletedProcess[str]:
    arguments = (*arguments, "--json", "--home", str(platform.home.path))
    return forked_module_runner.run(
        "dockyard_cli", *arguments, environ=os.environ, timeout_seconds=TIMEOUT_SECONDS
    )
