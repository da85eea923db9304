"""Tests of the entry points in an installation without extras."""

import json
import subprocess
import sys
import tomllib

import pytest
from packaging.requirements import Requirement

from dockyard.extras import PACKAGES_BY_EXTRA
from tests.repository.architecture.source_files import ROOT

PROJECT = tomllib.loads((ROOT / "libs/pyproject.toml").read_text())["project"]
COMMAND = f"import pkgutil; pkgutil.resolve_name({PROJECT['scripts']['dockyard']!r})()"
MODULE = "import runpy; runpy.run_module('dockyard_cli', run_name='__main__')"
HIDE_EXTRAS = f"""
import sys

class Finder:
    def find_spec(self, name, *_):
        if name in {PACKAGES_BY_EXTRA["testing"]}:
            raise ModuleNotFoundError(name, name=name)

sys.meta_path.insert(0, Finder())
"""


def run_without_extras(code: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", HIDE_EXTRAS + code, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("code", [COMMAND, MODULE], ids=["command", "module"])
def test_the_command_names_its_extra(code: str) -> None:
    result = run_without_extras(code, "--help")
    (line,) = result.stderr.splitlines()
    assert "pip install './libs[cli]'" in line
    assert result.returncode == 3


def test_the_error_is_json_on_request() -> None:
    result = run_without_extras(COMMAND, "status", "--json")
    assert json.loads(result.stderr)["error"]["code"] == "environment"


@pytest.mark.parametrize(
    ("package", "name", "extra"),
    [("dockyard.testing", "simulate", "testing"), ("dockyard_cli", "JsonOption", "cli")],
)
def test_an_import_names_its_extra(package: str, name: str, extra: str) -> None:
    assert f"dockyard[{extra}]" in run_without_extras(f"from {package} import {name}").stderr


def test_every_package_of_an_extra_is_known() -> None:
    for extra, packages in PACKAGES_BY_EXTRA.items():
        assert set(packages) == {
            Requirement(line).name for line in PROJECT["optional-dependencies"][extra]
        }
