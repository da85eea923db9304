"""Tests that generate, compile and run the Go and TypeScript example clients against a real platform.

Compiling is slow, so the stage `clients` runs this file and CI does not. Downloads stay in the Go and npm
caches.
"""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dockyard_cli.local.platform import LocalPlatform
from tests.support.platform_client import PlatformClient

HERE = Path(__file__).parent
RunCommand = Callable[..., str]


@pytest.fixture
def run(platform: LocalPlatform, shop: PlatformClient) -> RunCommand:
    """Return a function that runs a command with the platform's addresses and a token set, and returns its stdout."""
    environ = {
        **os.environ,
        # buf is installed in the virtual environment.
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "DOCKYARD": str(HERE.parents[4]),
        "ORDERS": shop.url("order", ""),
        "ORDERS_GRPC": platform.services["order"].grpc_address,
        "TOKEN": platform.token("example-client"),
    }

    def run(directory: Path, *command: str) -> str:
        result = subprocess.run(
            command, cwd=directory, env=environ, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, f"{' '.join(command)}\n{result.stdout}{result.stderr}"
        return result.stdout

    return run


@pytest.fixture
def expected(shop: PlatformClient) -> list[str]:
    price = shop.get("inventory", "/v1/products/lamp").json()["price"]["minor_units"]
    placed = f"placed confirmed {2 * price} eur"
    return [placed, "read confirmed", "listed true", "cancelled cancelled", "error notfound"]


def normalise_output(output: str) -> list[str]:
    """Split a client's output into lines, removing the spelling differences between languages and protocols."""
    return output.lower().replace("order_status_", "").replace("-", "").splitlines()


@pytest.mark.skipif(not shutil.which("go"), reason="Go is not installed")
def test_clients_in_go(run: RunCommand, expected: list[str], tmp_path: Path) -> None:
    directory = shutil.copytree(HERE / "go", tmp_path / "go")
    run(directory, "go", "generate", "./...")
    run(directory, "go", "vet", "./...")
    for protocol in ("rest", "grpc"):
        assert normalise_output(run(directory, "go", "run", f"./{protocol}")) == expected, protocol


@pytest.mark.skipif(not shutil.which("npm"), reason="npm is not installed")
def test_clients_in_typescript(run: RunCommand, expected: list[str], tmp_path: Path) -> None:
    directory = shutil.copytree(HERE / "typescript", tmp_path / "typescript")
    run(
        directory,
        "npm",
        "install",
        "--no-package-lock",
        "--no-audit",
        "--no-fund",
        "--prefer-offline",
    )
    run(directory, "npm", "run", "generate")
    run(directory, "npm", "run", "build")
    for protocol in ("rest", "grpc"):
        assert normalise_output(run(directory, "node", f"built/{protocol}.js")) == expected, (
            protocol
        )
