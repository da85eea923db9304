"""Checks of examples/travel in an environment that has only the framework's wheel. The stage `examples` runs them."""

import re
from collections.abc import Iterator

import pytest

from tests.support.port_ranges import private_port_offset
from tests.support.travel_copy import copy_travel
from tests.support.user_shell import FEW_CRASHES, WHEEL_VENV, UserShell, user_shell


@pytest.fixture
def shell() -> Iterator[UserShell]:
    with user_shell() as shell:
        shell.run(f"cd {copy_travel(shell.directory)}; PATH={WHEEL_VENV / 'bin'}:$PATH")
        yield shell


def test_the_example_starts_with_its_own_migrations(shell: UserShell) -> None:
    output = shell.run(f"dockyard up --detach --port-offset {private_port_offset()}")
    assert all(service in output for service in ("trips", "hotels", "flights"))


def test_the_example_passes_its_tests(shell: UserShell) -> None:
    output = shell.run(f"pytest --quiet -W error {FEW_CRASHES}")
    assert re.search(r"^\d+ passed, \d+ deselected in ", output, re.MULTILINE)
