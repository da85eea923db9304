"""Fixtures for the tests of the deployments."""

import shutil
from pathlib import Path

import pytest

from tests.repository.deploy.checkout_files import ROOT, create_secrets
from tests.repository.deploy.compose_helpers import DockerCli, DockerUnavailableError


@pytest.fixture(scope="session")
def docker() -> DockerCli:
    """Build the images and return the Docker client, or skip the test if there is no Docker engine."""
    try:
        client = DockerCli.find()
    except DockerUnavailableError as error:
        pytest.skip(f"no Docker engine: {error}")
    client.build()
    return client


@pytest.fixture(scope="session")
def k8s(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return a temporary copy of the Kubernetes manifests (k8s/), with each overlay's secrets and certificates."""
    copy = tmp_path_factory.mktemp("kubernetes") / "k8s"
    shutil.copytree(ROOT / "k8s", copy, ignore=shutil.ignore_patterns("secrets"))
    create_secrets(copy / "overlays/dev/secrets", "--development-key", "--tls")
    create_secrets(copy / "overlays/prod/secrets", "--tls")
    return copy
