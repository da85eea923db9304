"""Checks of examples/travel in an environment that has only the framework's wheel. `make test-example` creates it."""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.conftest import private_port_offset
from tests.examples.travel_copy import copy_travel
from tests.waiting import eventually

VENV = Path(os.environ["DOCKYARD_EXAMPLE_VENV"])
BLOCK = re.compile(r"^```sh\n(.*?)^```\n(?:\n```text\n(.*?)\n```$)?", re.MULTILINE | re.DOTALL)
# What the commands print whose output the README does not show.
UNDOCUMENTED_OUTPUT = {
    "dockyard tx list": ["no unfinished"],
    "dockyard tx show TRIP_ID": ["no-seats"],
    "dockyard trace TRIP_ID": ["POST /trips", "hotels", "flights"],
}


class UserShell:
    """A shell in a copy of the example, in which neither the source tree nor its environment is on any path."""

    def __init__(self, directory: Path) -> None:
        self.directory = copy_travel(directory)
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTHON", "PYTEST"))}
        path = f"{VENV / 'bin'}{os.pathsep}{os.environ['PATH']}"
        self.environ = inherited | {"PATH": path, "DOCKYARD_HOME": str(directory / "home")}

    def run(self, command: str) -> str:
        result = subprocess.run(
            ["bash", "-ec", command], cwd=self.directory, env=self.environ, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
        return result.stdout


@pytest.fixture
def shell() -> Iterator[UserShell]:
    with tempfile.TemporaryDirectory(prefix="dockyard-example-") as directory:
        # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
        Path(directory).chmod(0o711)
        shell = UserShell(Path(directory))
        yield shell
        shell.run("dockyard down")


def test_the_environment_has_the_wheel_but_not_the_shop(shell: UserShell) -> None:
    assert shell.run("python -c 'import dockyard; print(dockyard.__file__)'").startswith(str(VENV))
    shell.run("! python -c 'import shop'")


def test_the_readme_commands_work(shell: UserShell) -> None:
    offset, trip_id, outputs = private_port_offset(), "", {}
    readme = (shell.directory / "README.md").read_text().replace("\\\n", "")

    def run(command: str) -> str:
        command = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(int(port[0]) + offset), command)
        command = command.replace("dockyard up", f"dockyard up --port-offset {offset}").replace("TRIP_ID", trip_id)
        return shell.run(command.replace("curl ", "curl --fail --noproxy '*' "))

    def check_output(command: str) -> str:
        output = run(command)
        assert all(text in output for text in UNDOCUMENTED_OUTPUT[command]), output
        return output

    for commands, expected in BLOCK.findall(readme):
        for command in commands.splitlines():
            if assignment := re.fullmatch(r"([A-Z]+)=(.*)", command):
                shell.environ[assignment[1]] = run(f"printf %s {assignment[2]}")
                outputs[command] = ""
                continue
            # Spans arrive in the background, so a trace is incomplete at first.
            is_checked = command in UNDOCUMENTED_OUTPUT
            outputs[command] = eventually(partial(check_output, command)) if is_checked else run(command)
            if "Idempotency-Key" in command:
                trip_id = re.findall(r"trip_\w+", outputs[command])[0]
        printed = "".join(outputs[command] for command in commands.splitlines())
        assert expected in re.sub(r"trip_\w+", "trip_…", printed)
    assert outputs.keys() >= {*UNDOCUMENTED_OUTPUT, "dockyard audit"}


def test_the_example_passes_its_tests(shell: UserShell) -> None:
    output = shell.run("pytest --quiet")
    print(output)
    assert re.search(r"^\d+ passed in ", output, re.MULTILINE)
