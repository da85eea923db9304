"""Tests that apply the Kubernetes overlays to a real API server with controllers but no nodes.

The first run builds Kubernetes, which takes up to an hour, so `make k8s-live` runs them and `make test` does not.
"""

import re
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from shop.service_names import MESSAGING_SERVICES, SERVICE_NAMES
from tests.deploy.external_tools import eventually
from tests.deploy.kubernetes_control_plane import KubectlClient, build_binaries, run_cluster

# The number of pods per app after a rollout. The autoscaler keeps two of each service. The `tools` pods are the
# `databases` Job and the audit.
EXPECTED_PODS = {
    "dev": {**dict.fromkeys((*SERVICE_NAMES, "postgres", "redis", "jaeger", "seed"), 1), "tools": 2},
    "prod": dict.fromkeys(MESSAGING_SERVICES, 2),
}
REPLICA_FIELDS = ("replicas", "updatedReplicas", "availableReplicas")


@pytest.fixture(scope="module", params=EXPECTED_PODS)
def overlay(request: pytest.FixtureRequest, k8s: Path) -> Path:
    return k8s / "overlays" / str(request.param)


@pytest.fixture(scope="module")
def applied(overlay: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[KubectlClient]:
    """Yield a kubectl client for a test cluster to which a Kustomize overlay has been applied without warnings."""
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    with run_cluster(build_binaries(), tmp_path_factory.mktemp("cluster")) as started:
        if overlay.name == "prod":
            create_secrets(started, overlay / "secrets")
        started.kubectl("apply", "-k", overlay)
        if overlay.name == "dev":
            started.kubectl("create", "job", "now", "--from=cronjob/audit")
        yield started


def create_secrets(cluster: KubectlClient, directory: Path) -> None:
    """Create the production Secrets as k8s/README.md describes."""
    cluster.kubectl("apply", "-f", directory / "../../../base/namespace.yaml")
    for name in MESSAGING_SERVICES:
        cluster.kubectl("create", "secret", "generic", f"{name}-secrets", f"--from-file={directory / name}")


def wait_for_pods(cluster: KubectlClient, pods: dict[str, int]) -> None:
    """Mark Kubernetes pods as ready until each app has the number in `pods` and every rollout is done."""

    def is_settled() -> bool:
        cluster.mark_pods_ready()
        counts = Counter(pod["metadata"]["labels"]["app.kubernetes.io/name"] for pod in cluster.get_all("pods"))
        return counts == pods and all(
            item["status"].get("observedGeneration") == item["metadata"]["generation"]
            and {item["status"].get(field) for field in REPLICA_FIELDS} == {item["spec"]["replicas"]}
            for item in cluster.get_all("deployments,statefulsets")
        )

    assert eventually(is_settled), cluster.kubectl("get", "all,events")


def pod_versions(cluster: KubectlClient, service: str) -> set[tuple[str, str]]:
    """Return the distinct pairs of image and ConfigMap name among a service's pods."""
    containers = [
        pod["spec"]["containers"][0] for pod in cluster.get_all("pods") if pod["metadata"]["name"].startswith(service)
    ]
    return {(item["image"], item["envFrom"][0]["configMapRef"]["name"]) for item in containers}


def test_pods_are_admitted_and_apply_is_idempotent(applied: KubectlClient, overlay: Path) -> None:
    wait_for_pods(applied, EXPECTED_PODS[overlay.name])
    assert applied.kubectl("diff", "-k", overlay) == ""


def upgrade(cluster: KubectlClient, overlay: Path) -> None:
    """Apply a Kustomize overlay after removing the Jobs of the previous version, because a Job is immutable."""
    cluster.complete_job("databases")
    cluster.kubectl("wait", "--for=delete", "job/databases", "--timeout=2m")
    cluster.kubectl("delete", "job/seed", "--ignore-not-found", "--cascade=foreground")
    cluster.kubectl("apply", "-k", overlay)


def test_upgrade_replaces_every_pod_and_can_be_rolled_back(applied: KubectlClient, overlay: Path) -> None:
    pods = EXPECTED_PODS[overlay.name]
    wait_for_pods(applied, pods)
    before = pod_versions(applied, "payment")
    upgraded = Path(shutil.copytree(overlay, overlay.with_name(f"{overlay.name}-next"))) / "kustomization.yaml"
    changed = yaml.safe_load(re.sub(r"newTag: [\w.]+", "newTag: next", upgraded.read_text()))
    setting = {"name": "payment", "behavior": "merge", "literals": ["DOCKYARD_PAYMENT_LOG_LEVEL=debug"]}
    changed["configMapGenerator"].append(setting)
    upgraded.write_text(yaml.safe_dump(changed))

    upgrade(applied, upgraded.parent)
    wait_for_pods(applied, pods)
    ((image, settings),) = pod_versions(applied, "payment")
    assert image.endswith("dockyard:next") and (image, settings) not in before

    applied.kubectl("rollout", "undo", "deployment/payment", warning="future 'kubectl apply' operations")
    wait_for_pods(applied, pods)
    assert pod_versions(applied, "payment") == before

    upgrade(applied, overlay)
    wait_for_pods(applied, pods)
    assert applied.kubectl("diff", "-k", overlay) == ""
