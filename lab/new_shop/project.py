"""Generation of a new shop: the files of `dockyard new project`, the shop's own, and all that is derived from them."""

import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tomllib
from collections.abc import Collection
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import tomlkit

import shop
from dockyard_cli import System
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.generator.files import GeneratorError, write_files
from dockyard_cli.generator.framework import PINS, Framework
from dockyard_cli.generator.project import create_directory, render_project
from dockyard_cli.options_and_output import print_progress
from lab.new_shop.names import apply_name, check_shop_name
from lab.new_shop.parts import PARTS
from lab.new_shop.sources import edit, find_sources, is_among_sources, move, read_source

# A checkout, or the package data of an installation, which has the same layout except for the lab.
REPOSITORY = Path(shop.__file__).parents[2]
README = Path(__file__).with_name("README.md.in")
TOOLS = ("grpc_tools", "mypy_protobuf", "ruff")
# The packages that only a part's requirement needs.
INDIRECT_PINS = {"scylla-driver": ["geomet"]}
PIN = re.compile(r"^(?P<name>[\w.-]+)==.*\n(?: +--hash=.*\n)+", re.MULTILINE)
UNTYPED_PACKAGES = """
# These packages have no type information.
[[tool.mypy.overrides]]
module = ["asyncpg.*", "cassandra.*", "google.rpc.*"]
ignore_missing_imports = true
"""
IMAGES_TARGET = """
.PHONY: images
images: ## Build the image of the services and the image of the `dockyard` command
\tdeploy/images
"""


def create_shop(directory: Path, name: str, parts: Collection[str]) -> list[Path]:
    """Write a project with a copy of the shop, and return the paths of its files. After an error, nothing has changed.

    Args:
        directory: A new or empty directory.
        name: The shop's new name.
        parts: The optional parts to copy, from `select_parts`.

    Raises:
        GeneratorError: If the name or the directory cannot be used.
        HostEnvironmentError: If a development tool is missing or fails, or a file cannot be written.
    """
    if is_among_sources(REPOSITORY, directory):
        raise GeneratorError(
            f"a project in {directory} would be copied into the next one: choose a directory outside {REPOSITORY}"
        )

    check_shop_name(name, System.find(REPOSITORY))
    if not all(map(find_spec, TOOLS)):
        raise HostEnvironmentError(
            "a new shop needs ruff and the protobuf compiler: run `make setup` in Dockyard's repository"
        )

    def write(root: Path) -> None:
        _write_project_files(root, name, parts)
        _copy_shop(root, name, parts)
        _generate_files(root)

    return create_directory(directory, write)


def _write_project_files(root: Path, name: str, parts: Collection[str]) -> None:
    """Write the files of `dockyard new project`, adapted to the shop."""
    framework = Framework.vendored()
    rendered = render_project(name, framework, samples=False)
    texts = {path.as_posix(): text for path, text in rendered.items()}

    # The contracts are in the shop's shared package.
    del texts["services/contracts/__init__.py"]
    texts["AGENTS.md"] = texts["AGENTS.md"].replace("services/contracts/", f"services/{name}/")

    readme = apply_name(edit(README.read_text(encoding="utf-8"), "README.md", parts), README, name)
    upgrading = texts["README.md"][texts["README.md"].index("\n## Upgrade the framework") :]
    texts["README.md"] = readme + upgrading

    texts["Makefile"] += IMAGES_TARGET
    texts["pyproject.toml"] = _configure_tools(texts["pyproject.toml"])
    texts["requirements.in"] += _list_requirements(parts)
    texts["requirements.txt"] += _list_pins(parts)

    write_files({root / path: text for path, text in texts.items()})
    write_files(framework.create_files(root))


def _configure_tools(pyproject: str) -> str:
    document = tomlkit.parse(pyproject)
    tools: Any = document["tool"]

    # The tests import `tests.support`, and several of their directories have files of the same name.
    tools["pytest"]["ini_options"]["pythonpath"] = [".", "services"]
    tools["pytest"]["ini_options"]["addopts"] = ["--import-mode=importlib"]
    tools["ruff"]["src"] = [".", "services"]

    # The shop is written for these exceptions: `assert a and b`, and characters such as ×.
    tools["ruff"]["lint"]["ignore"] = ["PT018", "RUF001", "RUF002", "RUF003"]

    return tomlkit.dumps(document) + UNTYPED_PACKAGES


def _list_requirements(parts: Collection[str]) -> str:
    pyproject = tomllib.loads((REPOSITORY / "pyproject.toml").read_text(encoding="utf-8"))
    optional = [package for name in sorted(parts) for package in PARTS[name].requirements]
    requirements = [*pyproject["dependency-groups"]["shop"], *optional]
    return "".join(f"{requirement}\n" for requirement in requirements)


def _list_pins(parts: Collection[str]) -> str:
    """Return the versions and hashes of this repository's image, except those that the project has in `vendor`."""
    left_out = PIN.findall((PINS / "runtime.txt").read_text(encoding="utf-8"))
    for name in PARTS.keys() - {*parts}:
        for package in PARTS[name].requirements:
            left_out += [package, *INDIRECT_PINS.get(package, ())]

    pins = PIN.finditer((REPOSITORY / "requirements/runtime-kafka.txt").read_text(encoding="utf-8"))
    return "".join(pin[0] for pin in pins if pin["name"] not in left_out)


def _copy_shop(root: Path, name: str, parts: Collection[str]) -> None:
    sources = {*find_sources(REPOSITORY, parts)}
    for source in sources:
        # A path has the name in the same places as a path in a document.
        target = root / apply_name(move(source.as_posix()), README, name)

        if source.is_relative_to("services") and "static" in source.parts:
            # A picture need not be text.
            target.parent.mkdir(parents=True, exist_ok=True)
            (REPOSITORY / source).copy(target)
        else:
            text = read_source(REPOSITORY, source, sources, parts)
            write_files({target: apply_name(text, source, name)})

        shutil.copymode(REPOSITORY / source, target)


def _generate_files(root: Path) -> None:
    """Compile the stubs, format the code, and write the snapshot of the contracts and the deployment files."""
    print_progress("compiling the stubs and formatting the code")
    proto_files = sorted(str(path.relative_to(root)) for path in root.glob("proto/**/*.proto"))
    outputs = (
        "--python_out=services",
        "--grpc_python_out=services",
        "--mypy_out=quiet:services",
        "--mypy_grpc_out=quiet:services",
    )
    _run(root, "grpc_tools.protoc", "-Iproto", *outputs, *proto_files)

    _run(root, "ruff", "check", "--no-cache", "--fix-only", ".")
    _run(root, "ruff", "format", "--no-cache", ".")

    print_progress("recording the contracts")
    _run(root, "dockyard_cli", "check", "--accept", "--no-database")

    print_progress("generating the deployment files")
    _run(root, "dockyard_cli", "deploy", "generate")

    # Caching stays on, because uv installs no bytecode, and each process would compile every library again.
    for cache in [*root.rglob("__pycache__")]:
        shutil.rmtree(cache)


def _run(root: Path, module: str, *arguments: str) -> None:
    """Run a Python module in the new project. Raises `HostEnvironmentError` if it fails."""
    # A variable such as DOCKYARD_SYSTEM or DOCKYARD_KAFKA_SERVERS would change the result.
    environ = {key: value for key, value in os.environ.items() if not key.startswith("DOCKYARD_")}
    # protoc looks for its plugins on the PATH, and the virtual environment need not be active.
    environ["PATH"] = os.pathsep.join((sysconfig.get_path("scripts"), environ.get("PATH", "")))

    command = [sys.executable, "-P", "-m", module, *arguments]
    result = subprocess.run(
        command, cwd=root, env=environ, capture_output=True, text=True, check=False
    )
    if result.returncode:
        output = (result.stderr or result.stdout).strip()
        raise HostEnvironmentError(f"{module} failed in the new project: {output}")
