"""A project from `dockyard new shop`, in which a test follows the guides."""

import os
import shlex
import subprocess
from collections.abc import Iterable
from pathlib import Path

from tests.repository.architecture.source_files import ROOT
from tests.repository.template.guides import TEMPLATE_GUIDE, Step, read_steps, select
from tests.support.port_ranges import private_port_offset

NAME = "pet_shop"
SMALLEST = ("--without", "storefront,cart,reports,choreographed,tcc")
LARGEST = ("--with", "twophase,naive", "--with", "Kafka, cassandra")
TIMEOUT_SECONDS = 1800
# The settings of this repository's platform, tests, Makefile and environment must not reach the project.
OUTSIDE_VARIABLES = ("DOCKYARD_", "PYTEST_", "MAKE", "MFLAGS", "ARGS", "PYTHONPATH", "VIRTUAL_ENV")


class NewShop:
    """A project from `dockyard new shop`, with its own `.venv` and data directory.

    Attributes:
        directory: The project's root.
        ports: The project's port for each port that the guides name.
    """

    def __init__(self, parent: Path) -> None:
        self.directory = parent / "project"
        self.ports = {8101: 8101}
        self._home = parent / "home"
        self._port_offset = private_port_offset()

    def create(self, *options: str) -> None:
        """Run the first command of "Use the shop as a template" in this repository."""
        script = read_steps(TEMPLATE_GUIDE)[0].code
        arguments = shlex.join([str(self.directory), "--name", NAME, *options])
        script = script.replace("../bakery --name bakery", arguments)
        self.run(f"source .venv/bin/activate\n{script}", cwd=ROOT)

    def read(self, page: str, *headings: str) -> list[Step]:
        """Return the steps of one of the project's own pages, or of some of its sections."""
        steps = read_steps(self.directory / page)
        return select(steps, *headings) if headings else steps

    def follow(self, steps: Iterable[Step]) -> str:
        """Make the edits and run the scripts, and return their output."""
        output = ""
        for step in steps:
            if step.language == "sh":
                output += self.run(step.code)
            else:
                step.apply(self.directory)
        return output

    def run(self, script: str, cwd: Path | None = None) -> str:
        """Run a script with `.venv` activated, and return its output. Fails the test if a command fails."""
        script = script.replace("up --detach", f"up --detach --port-offset {self._port_offset}")
        for documented, port in self.ports.items():
            address = f"127.0.0.1:{port + self._port_offset}"
            script = script.replace(f"127.0.0.1:{documented}", address)

        environ = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(OUTSIDE_VARIABLES)
        }
        environ["DOCKYARD_HOME"] = str(self._home)
        environ["PATH"] = f"{self.directory}/.venv/bin{os.pathsep}{environ['PATH']}"

        result = subprocess.run(
            ["bash", "-ec", script],
            cwd=cwd or self.directory,
            env=environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=TIMEOUT_SECONDS,
            check=False,
        )
        print(script, result.stdout, sep="\n")
        assert result.returncode == 0, script
        return result.stdout
