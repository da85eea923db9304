"""Fixtures that install the example's npm packages, and run its Python services."""

import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from dockyard.testing.running_system import RunningSystem
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.system import System
from tests.repository.examples.other_languages.node_service import EXAMPLE
from tests.repository.examples.other_languages.sagas import SystemFactory
from tests.support.platform_factory import PlatformFactory


@pytest.fixture(scope="session")
def installed_example(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a copy of the example that has its npm packages."""
    directory = tmp_path_factory.mktemp("other_languages")
    ignored = shutil.ignore_patterns("node_modules")
    shutil.copytree(EXAMPLE, directory, ignore=ignored, dirs_exist_ok=True)

    options = ["--ignore-scripts", "--no-audit", "--no-fund", "--prefer-offline"]
    subprocess.run(["npm", "install", *options], cwd=directory, check=True)
    return directory


@pytest.fixture(scope="session")
def start_system(start_platform: PlatformFactory) -> SystemFactory:
    """Return a context manager that runs one Python service of the example, with the given settings."""
    description = System.load(EXAMPLE / "dockyard.toml")

    @contextmanager
    def start(service: str, otlp_endpoint: str = "", **settings: object) -> Iterator[RunningSystem]:
        options = PlatformOptions(
            system=description, services=(service,), fast_restarts=True, otlp_endpoint=otlp_endpoint
        )
        options = options.with_settings(service, **settings)

        with start_platform(options, spawn=True) as platform, ExitStack() as stack:
            yield RunningSystem(description, platform, stack)

    return start
