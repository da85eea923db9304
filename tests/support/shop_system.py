"""The shop as `dockyard.toml` describes it."""

from pathlib import Path

from dockyard_cli import System

ROOT = Path(__file__).parents[2]
SHOP = System.load(ROOT / "dockyard.toml")
SERVICES = tuple(SHOP.services.values())


def migrations_of(service: str) -> Path:
    return ROOT / "services" / service / "migrations"
