"""Tests that the import contracts in pyproject.toml cover every service in dockyard.toml.

import-linter has no wildcard for top-level packages. With `DOCKYARD_REWRITE_TRANSCRIPTS` set, new services are added.
"""

import os
from typing import Any

import tomlkit

from tests.support.shop_system import ROOT, SERVICES

PROJECT = ROOT / "pyproject.toml"


def add_missing_services(text: str) -> str:
    """Add every service to each list of packages, and each layer, that has the order service."""
    document: Any = tomlkit.parse(text)
    linter = document["tool"]["importlinter"]
    for table in (linter, *linter["contracts"]):
        for key in {"root_packages", "source_modules", "forbidden_modules"} & table.keys():
            if "order" in table[key]:
                table[key].extend([service.package for service in SERVICES if service.package not in table[key]])
        for index, layer in enumerate(table.get("layers", ())):
            if "order" in (packages := layer.split(" | ")):
                table["layers"][index] = " | ".join(dict.fromkeys([*packages, *(item.package for item in SERVICES)]))
    return tomlkit.dumps(document)


def test_import_contracts_cover_every_service() -> None:
    generated = add_missing_services(PROJECT.read_text())
    if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
        PROJECT.write_text(generated)

    assert PROJECT.read_text() == generated, "run `make transcripts` and review the diff"
