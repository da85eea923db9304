"""The pytest plugin's fixtures. Every pytest run imports this module, so it imports the framework only on use."""

from collections.abc import Iterator
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING

import pytest

if TYPE_CHECKING:
    from dockyard.testing.running_system import RunningSystem

pytest.register_assert_rewrite("dockyard.testing.participant_contract")


def pytest_addoption(parser: pytest.Parser) -> None:
    """Add the option that shortens crash sweeps."""
    description = "Let `system.crash_everywhere` crash at only this many points of each scenario."
    parser.getgroup("dockyard").addoption("--crash-sample", type=int, metavar="N", help=description)


def _show(config: pytest.Config, line: str) -> None:
    """Write to the terminal while pytest captures the output."""
    capture = config.pluginmanager.get_plugin("capturemanager")
    if capture and config.get_verbosity() >= 0:
        with capture.global_and_fixture_disabled():
            print(f"\n{line}", end=" ", flush=True)  # noqa: T201


class _SharedSystems:
    """The systems that a test session has started, by their source directories."""

    def __init__(self, stack: ExitStack) -> None:
        self.stack = stack
        self.running: dict[tuple[str, ...], RunningSystem] = {}


@pytest.fixture(scope="session")
def _shared_systems() -> Iterator[_SharedSystems]:
    with ExitStack() as stack:
        yield _SharedSystems(stack)


@pytest.fixture
def system(
    request: pytest.FixtureRequest, _shared_systems: _SharedSystems
) -> Iterator[RunningSystem]:
    """Provide the `RunningSystem` of the `dockyard.toml` in the test's directory or above it."""
    from dockyard.testing.running_system import run_system  # noqa: PLC0415
    from dockyard_cli.system import System  # noqa: PLC0415

    description = System.find(request.path.parent)
    if description.sources not in _shared_systems.running:
        started = _shared_systems.stack.enter_context(run_system(description))
        _shared_systems.running[description.sources] = started

    running = _shared_systems.running[description.sources]
    running.start_stopped_services()
    running.crash_sample = request.config.getoption("crash_sample")
    running.report_progress = partial(_show, request.config)

    logs = {name: running.platform.home.log(name) for name in description.standalone_names}
    sizes = {name: log.stat().st_size for name, log in logs.items()}
    yield running

    for name, log in logs.items():
        output = log.read_bytes()[sizes[name] :]
        request.node.add_report_section("teardown", f"{name} log", output.decode(errors="replace"))
