"""Checks of examples/travel in an environment that has only the framework's wheel. `make test-example` creates it."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.conftest import private_port_offset
from tests.examples.travel_copy import copy_travel
from tests.examples.user_shell import UserShell, user_shell

VENV = Path(os.environ["DOCKYARD_EXAMPLE_VENV"])


@pytest.fixture
def shell() -> Iterator[UserShell]:
    with user_shell() as shell:
        shell.run(f"cd {copy_travel(shell.directory)}; PATH={VENV / 'bin'}:$PATH")
        yield shell


def test_the_environment_has_the_wheel_but_not_the_shop(shell: UserShell) -> None:
    assert shell.run("python -c 'import dockyard; print(dockyard.__file__)'").startswith(str(VENV))
    shell.run("if python -c 'import shop'; then false; fi")


def test_the_example_starts_with_its_own_migrations(shell: UserShell) -> None:
    output = shell.run(f"dockyard up --detach --port-offset {private_port_offset()}")
    assert all(service in output for service in ("trips", "hotels", "flights"))


def test_the_example_passes_its_tests(shell: UserShell) -> None:
    output = shell.run("pytest --quiet")
    print(output)
    assert re.search(r"^\d+ passed in ", output, re.MULTILINE)
