"""A shell in which neither the repository nor its packages are on the Python path."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.repository.architecture.source_files import ROOT
from tests.support.postgres_servers import server_directory

# `make wheel-environment` creates this environment, which has only the framework's wheel and its dependencies.
WHEEL_VENV = ROOT / ".venv/example"
# A pytest `-k` expression for the tests of another project. The shop's sweep covers every crash point of the framework,
# so a few are enough there.
FEW_CRASHES = "--crash-sample 3 -k 'not test_crash_ or after-commit'"
COMMAND_TIMEOUT_SECONDS = 1800
INTERNAL_PREFIXES = ("PYTHON", "PYTEST", "DOCKYARD_", "VIRTUAL_ENV")


class UserShell:
    """A shell that starts in an empty directory, and keeps its variables and its directory between commands."""

    def __init__(self, directory: Path) -> None:
        self._state_file = directory / "environment"
        start = directory / "work"
        start.mkdir()
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(INTERNAL_PREFIXES)
        }
        self.environ = inherited | {
            "PWD": str(start),
            # The Python from which the tests' own environment was created, without that environment's packages.
            "PATH": f"{Path(sys.base_prefix) / 'bin'}{os.pathsep}{os.environ['PATH']}",
            "DOCKYARD_HOME": str(directory / "home"),
            # Compiling every installed module would take most of the installation's time, and few of them are used.
            "PIP_COMPILE": "false",
            "no_proxy": f"127.0.0.1,{os.environ.get('no_proxy', '')}",
        }

    @property
    def directory(self) -> Path:
        return Path(self.environ["PWD"])

    def run(self, commands: str) -> str:
        """Run shell commands, all of which must succeed, and return what they print to both streams."""
        result = subprocess.run(
            ["bash", "-aec", f"{commands}\nenv -0 >{self._state_file}"],
            cwd=self.directory,
            env=self.environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
        assert result.returncode == 0, f"{commands}\n{result.stdout}"
        self.environ = dict(
            entry.split("=", 1) for entry in self._state_file.read_text().split("\0")[:-1]
        )
        return result.stdout


@contextmanager
def user_shell() -> Iterator[UserShell]:
    """Yield a shell, and afterwards stop the platform that it may have started."""
    with server_directory() as directory:
        shell = UserShell(directory)
        try:
            yield shell
        finally:
            if (directory / "home").exists():
                shell.run("dockyard down")
