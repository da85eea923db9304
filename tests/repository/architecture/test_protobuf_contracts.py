"""Tests that buf detects breaking protobuf changes, and that the generated stubs are complete and importable."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.repository.architecture.source_files import ROOT

BUF = Path(sys.executable).with_name("buf")
INVENTORY = "proto/shop/inventory/v1/inventory.proto"
# For each change: the pattern to replace, its replacement, and the text expected in buf's output.
BREAKING_CHANGES = {
    "removed method": (r"  rpc ListProducts\(.*\n", "", 'RPC "ListProducts"'),
    "renamed service": (
        r"service InventoryService",
        "service StockService",
        'service "InventoryService"',
    ),
    "renamed message": (r"\bRestocked\b", "Returned", 'message "Restocked"'),
    "renumbered field": (r"string sku = 1;", "string sku = 14;", 'field "1"'),
}


@pytest.fixture
def contracts(tmp_path: Path) -> Path:
    """Return a directory with a copy of proto/ that the test may modify."""
    shutil.copytree(ROOT / "proto", tmp_path / "proto")
    return tmp_path


def run_buf_breaking(contracts: Path) -> str:
    """Return the breaking changes that buf finds against the accepted baseline, or an empty string."""
    command = [str(BUF), "breaking", "proto", "--against", "proto/accepted.binpb"]
    return subprocess.run(
        command, cwd=contracts, capture_output=True, text=True, check=False
    ).stdout


@pytest.mark.parametrize("change", BREAKING_CHANGES)
def test_a_breaking_change_is_detected(change: str, contracts: Path) -> None:
    pattern, replacement, expected_output = BREAKING_CHANGES[change]
    text = (contracts / INVENTORY).read_text()
    broken, count = re.subn(pattern, replacement, text)
    assert count, f"{INVENTORY} has no {pattern}"
    (contracts / INVENTORY).write_text(broken)
    assert expected_output in run_buf_breaking(contracts)


def test_generated_stubs_match_the_proto_files() -> None:
    contracts = [path.relative_to(ROOT / "proto") for path in (ROOT / "proto").rglob("*.proto")]
    assert contracts
    suffixes = ("_pb2.py", "_pb2.pyi", "_pb2_grpc.py", "_pb2_grpc.pyi")
    expected = {
        contract.with_name(contract.stem + suffix) for contract in contracts for suffix in suffixes
    }
    found = {
        path.relative_to(root)
        for root in (ROOT / "libs", ROOT / "services")
        for path in root.rglob("*_pb2*")
        if "__pycache__" not in path.parts
    }
    assert found == expected, "run make proto"


def test_the_output_of_plain_protoc_is_importable_without_the_repository(tmp_path: Path) -> None:
    contracts = sorted(
        path.relative_to(ROOT / "proto") for path in (ROOT / "proto").rglob("*.proto")
    )
    outputs = [f"--python_out={tmp_path}", f"--grpc_python_out={tmp_path}"]
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", *outputs, *map(str, contracts)]
    subprocess.run(protoc, cwd=ROOT / "proto", check=True)

    modules = [".".join(contract.with_suffix("").parts) + "_pb2_grpc" for contract in contracts]
    # -S skips the .pth files that put the repository on the path.
    environment = {"PYTHONPATH": sysconfig.get_path("purelib")}
    imports = [sys.executable, "-S", "-c", f"import {', '.join(modules)}"]
    subprocess.run(imports, cwd=tmp_path, env=environment, check=True)


def test_a_third_party_package_named_proto_does_not_conflict(tmp_path: Path) -> None:
    """Check that the CLI and services still import when a third-party package named `proto` is installed.

    proto-plus, a dependency of the Google Cloud clients, installs such a package.
    """
    (tmp_path / "proto").mkdir()
    (tmp_path / "proto/__init__.py").write_text("raise ImportError('this is not Dockyard')")
    mains = [
        ".".join(main.relative_to(ROOT / "services").with_suffix("").parts)
        for main in ROOT.glob("services/*/main.py")
    ]
    assert mains
    imports = f"import dockyard_cli.cli, {', '.join(mains)}"
    environment = {**os.environ, "PYTHONPATH": f"{tmp_path}{os.pathsep}{ROOT}"}
    subprocess.run([sys.executable, "-c", imports], cwd=tmp_path, env=environment, check=True)
