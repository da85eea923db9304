"""Tests that the import contracts in pyproject.toml cover every service in dockyard.toml.

import-linter has no wildcard for top-level packages. With `DOCKYARD_REWRITE_TRANSCRIPTS` set, the lists are updated.
"""

import os
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import tomlkit

from tests.support.shop_system import ROOT, SERVICES, SHOP

PROJECT = ROOT / "pyproject.toml"


def update_packages(packages: Sequence[str]) -> list[str]:
    """Add the missing services to a list of packages, and drop the packages that no longer exist."""
    sources = [ROOT, *map(Path, SHOP.sources)]
    kept = [
        name
        for name in packages
        if any((source / name.partition(".")[0]).is_dir() for source in sources)
    ]
    return [*dict.fromkeys([*kept, *(service.package for service in SERVICES)])]


def update_lists(text: str) -> str:
    """Update each list of packages, and each layer, that has the order service."""
    document: Any = tomlkit.parse(text)
    linter = document["tool"]["importlinter"]
    for table in (linter, *linter["contracts"]):
        for key in {"root_packages", "source_modules", "forbidden_modules"} & table.keys():
            if "order" in table[key]:
                table[key] = update_packages(table[key])
        for index, layer in enumerate(table.get("layers", ())):
            if "order" in (packages := layer.split(" | ")):
                table["layers"][index] = " | ".join(update_packages(packages))
    return tomlkit.dumps(document)


def test_import_contracts_cover_every_service() -> None:
    generated = update_lists(PROJECT.read_text())
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PROJECT.write_text(generated)

    assert PROJECT.read_text() == generated, "run `make transcripts` and review the diff"
