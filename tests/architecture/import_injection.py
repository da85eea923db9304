"""Helpers that inject forbidden imports into a copy of the source tree and run import-linter on it."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final

from importlinter.api import read_configuration

ROOT: Final = Path(__file__).parents[2]
PACKAGES: Final = ("libs", "services", "dockyard", "dockyard_contracts")
CONTRACTS: Final[Mapping[str, Mapping[str, Any]]] = {
    contract["id"]: contract for contract in read_configuration(str(ROOT / "pyproject.toml"))["contracts_options"]
}
# Where to inject an import if a contract names a whole top-level package. No other contract restricts these packages.
INJECTION_PACKAGES: Final = {"libs": "dockyard.runtime", "services": "psp.adapters"}
# The library through which a pure module can reach a package without breaking a second contract.
INTERMEDIATE_LIBRARIES: Final = {"redis": "dockyard.messaging"}
VERDICT = re.compile(r"^(?P<name>.+?) (?P<verdict>KEPT|BROKEN)(?: |$)", re.MULTILINE)


@dataclass(frozen=True, slots=True, order=True)
class InjectedImport:
    """An import statement that a test adds to a copy of the source to break an import rule, as two module names."""

    importer: str
    imported: str

    def __str__(self) -> str:
        return f"{self.importer} -> {self.imported}"


@dataclass(frozen=True, slots=True)
class ImportLinterResult:
    """The result of an import-linter run: the ids of the broken contracts, and the full output."""

    broken: frozenset[str]
    report: str

    def reports(self, injected: InjectedImport) -> bool:
        """Return whether import-linter's output lists an injected import as a violation."""
        return re.search(rf"{re.escape(str(injected))} \(l\.", self.report) is not None


@dataclass(frozen=True, slots=True)
class SourceTreeCopy:
    """A disposable copy of the source packages and their import-linter rules, which a test can modify and lint."""

    path: Path

    def lint(self) -> ImportLinterResult:
        """Run import-linter on the copied source tree."""
        completed = subprocess.run(
            [Path(sys.executable).with_name("lint-imports"), "--no-logo", "--no-cache"],
            cwd=self.path,
            env={**os.environ, "COLUMNS": "1000", "NO_COLOR": "1", "PYTHONPATH": str(self.path)},
            capture_output=True,
            text=True,
            check=False,
        )
        verdicts = {match["name"].strip(): match["verdict"] for match in VERDICT.finditer(completed.stdout)}
        id_by_name = {contract["name"]: id_ for id_, contract in CONTRACTS.items()}
        assert set(verdicts) == set(id_by_name), completed.stdout + completed.stderr
        broken = frozenset(id_by_name[name] for name, verdict in verdicts.items() if verdict == "BROKEN")
        assert (completed.returncode != 0) == bool(broken), completed.stdout
        return ImportLinterResult(broken, completed.stdout)

    def write(self, module: str, text: str = "") -> None:
        """Create or overwrite a module in the copied source tree, with `text` as its source."""
        path = self.path.joinpath(*module.split(".")).with_suffix(".py")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)

    def inject(self, imports: Iterable[InjectedImport]) -> None:
        """Append imports to modules of the copied source tree, creating missing test modules."""
        for injected in imports:
            path = self.path.joinpath(*injected.importer.split(".")).with_suffix(".py")
            text = path.read_text() if path.exists() else ""
            path.write_text(f"{text}\nimport {injected.imported}\n")
            if injected.imported.endswith(".injected") and not self.has(injected.imported):
                self.write(injected.imported)

    def has(self, module: str) -> bool:
        path = self.path.joinpath(*module.split("."))
        return path.is_dir() or path.with_suffix(".py").is_file()

    def children(self, package: str) -> list[str]:
        """Return the packages and modules directly inside a package."""
        path = self.path.joinpath(*package.split("."))
        names = {entry.stem for entry in path.iterdir() if entry.suffix == ".py" or (entry / "__init__.py").is_file()}
        return sorted(f"{package}.{name}" for name in names - {"__init__"})

    def matching(self, expression: str) -> list[str]:
        """Return the modules that match an import-linter pattern such as `services.*.domain`."""
        found = [""]
        for part in expression.split("."):
            if part != "*":
                found = [f"{package}.{part}".lstrip(".") for package in found]
            else:
                found = [child for package in found for child in self.children(package)]
        return [module for module in found if self.has(module) and fnmatchcase(module, expression)]

    def injection_module(self, module: str) -> str:
        """Return the module to use in an injected import: `module` itself, or a new submodule if it is a package."""
        package = INJECTION_PACKAGES.get(module, module)
        if self.has(f"{package}.adapters"):
            package = f"{package}.adapters"
        return f"{package}.injected" if self.path.joinpath(*package.split(".")).is_dir() else package


def copy_tree(destination: Path) -> SourceTreeCopy:
    """Copy the source packages and pyproject.toml, which defines the import contracts, to a directory."""
    for package in PACKAGES:
        shutil.copytree(ROOT / package, destination / package, ignore=shutil.ignore_patterns("__pycache__", "*.pyi"))
    shutil.copy(ROOT / "pyproject.toml", destination)
    return SourceTreeCopy(destination)


def is_external(module: str) -> bool:
    return module.partition(".")[0] not in PACKAGES


def forbidden_imports(tree: SourceTreeCopy, contract: Mapping[str, Any]) -> Iterator[InjectedImport]:
    """Yield direct imports that violate an import-linter contract of type `forbidden`.

    Every source module imports the first forbidden module, and the first source module imports all of them.
    """
    sources = [module for expression in contract["source_modules"] for module in tree.matching(expression)]
    forbidden = contract["forbidden_modules"]
    for source in sources:
        yield InjectedImport(tree.injection_module(source), _target(tree, forbidden[0]))
    for module in forbidden[1:]:
        yield InjectedImport(tree.injection_module(sources[0]), _target(tree, module))


def indirect_imports(tree: SourceTreeCopy, contract: Mapping[str, Any]) -> Iterator[InjectedImport]:
    """Yield direct and indirect imports that violate an import-linter contract of type `forbidden`.

    Every source module imports the first forbidden module. The order domain reaches the others through a library.
    """
    sources = [module for expression in contract["source_modules"] for module in tree.matching(expression)]
    first, *others = contract["forbidden_modules"]
    for source in sources:
        yield InjectedImport(tree.injection_module(source), first)
    through = {f"{INTERMEDIATE_LIBRARIES.get(module, 'libs.edge')}.injected" for module in others}
    for library in sorted(through):
        yield InjectedImport("order.domain", library)
    for module in others:
        yield InjectedImport(f"{INTERMEDIATE_LIBRARIES.get(module, 'libs.edge')}.injected", _target(tree, module))


def independent_imports(tree: SourceTreeCopy, contract: Mapping[str, Any]) -> Iterator[InjectedImport]:
    """Yield imports that violate an import-linter `independence` contract: each module imports the next."""
    modules = [module for expression in contract["modules"] for module in tree.matching(expression)]
    for module, next_module in zip(modules, [*modules[1:], modules[0]], strict=True):
        yield InjectedImport(tree.injection_module(module), tree.injection_module(next_module))


def layer_imports(tree: SourceTreeCopy, contract: Mapping[str, Any]) -> Iterator[InjectedImport]:
    """Yield imports that violate an import-linter `layers` contract, from each layer to its siblings and above."""
    containers = [module for expression in contract.get("containers", [""]) for module in tree.matching(expression)]
    for container in containers or [""]:
        above: list[str] = []
        for layer in contract["layers"]:
            siblings = [name for name in layer_modules(layer, container) if tree.has(name)]
            for module in siblings:
                peers = [name for name in siblings if name != module]
                yield from (
                    InjectedImport(tree.injection_module(module), tree.injection_module(name))
                    for name in [*above, *peers]
                )
            above += siblings


def layer_modules(layer: str, container: str) -> list[str]:
    """Return the modules in one layer of an import-linter contract, such as the two in `(entrypoints) | (adapters)`."""
    names = (name.strip(" ()") for name in layer.split("|"))
    return [f"{container}.{name}".lstrip(".") for name in names]


def _target(tree: SourceTreeCopy, module: str) -> str:
    return module if is_external(module) else tree.injection_module(module)
