"""Rendering of a system's Helm chart, without a cluster."""

import json
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

NO_HELM = "Helm is not installed: install it, or micromamba"
DEVELOPMENT = {"image": {"tag": "local"}, "development": {"enabled": True}}
PRODUCTION = {"image": {"tag": "0.1.0"}, "auth": {"issuer": "https://login.example.com"}}

Manifest = dict[str, Any]


class HelmError(Exception):
    """Error raised when Helm refuses a chart or its values."""


def render_chart(
    k8s: Path, values: Mapping[str, Any], namespace: str = "dockyard"
) -> list[Manifest]:
    """Return the objects of the chart in a directory such as k8s/, with its hooks. Skip the test without Helm."""
    if not shutil.which("helm"):
        pytest.skip(NO_HELM)
    command = ["helm", "template", str(k8s / "chart"), f"--namespace={namespace}", "--values=-"]
    result = subprocess.run(
        command, input=json.dumps(values), capture_output=True, text=True, check=False
    )
    if result.returncode or result.stderr:
        raise HelmError(result.stderr)
    manifests = [item for item in yaml.safe_load_all(result.stdout) if item]
    return [item | {"metadata": {"namespace": namespace} | item["metadata"]} for item in manifests]


def example_values(name: str) -> dict[str, Any]:
    return dict(yaml.safe_load((Path(__file__).parents[3] / f"k8s/values/{name}.yaml").read_text()))
