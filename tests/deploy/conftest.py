"""Fixtures for the tests of the Kubernetes manifests."""

import shutil
from pathlib import Path

import pytest

from dockyard_cli.deployment_secrets import PostgresAndRedisAddresses, SecretsDirectory
from tests.shop_system import SHOP

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="session")
def k8s(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a temporary copy of the Kubernetes manifests (k8s/), with generated secrets for the dev overlay."""
    copy = tmp_path_factory.mktemp("kubernetes") / "k8s"
    shutil.copytree(ROOT / "k8s", copy, ignore=shutil.ignore_patterns("secrets"))
    SecretsDirectory(copy / "overlays/dev/secrets", SHOP).generate(
        PostgresAndRedisAddresses("postgres:5432", "redis:6379")
    )
    return copy
