"""The overlays applied to a real API server, whose controllers make of them what they make anywhere. Nothing runs.

`make k8s-live` runs this, and `make test` does not: Kubernetes has to be built once, which takes up to an hour.
"""

import re
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from dockyard.secrets import Secrets, Servers
from libs.topology import NAMES
from tests.deploy.cluster import Cluster, cluster, programs
from tests.deploy.programs import eventually

# How many pods there are of each name when everything has settled. The autoscaler wants two of each participant;
# the tools' make databases, and audit.
PODS = {
    "dev": {**dict.fromkeys((*NAMES, "postgres", "redis", "jaeger", "seed"), 1), "tools": 2},
    "prod": {"order": 1, "payment": 2, "inventory": 2, "shipping": 2},
}
COUNTED = ("replicas", "updatedReplicas", "availableReplicas")


@pytest.fixture(scope="module", params=PODS)
def overlay(request: pytest.FixtureRequest, k8s: Path) -> Path:
    return k8s / "overlays" / str(request.param)


@pytest.fixture(scope="module")
def applied(overlay: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster to which the overlay was applied, without a warning."""
    if not shutil.which("go"):
        pytest.skip("Go is not installed")
    with cluster(programs(), tmp_path_factory.mktemp("cluster")) as one:
        if overlay.name == "prod":
            hand_over_secrets(one, overlay / "secrets")
        one.kubectl("apply", "-k", overlay)
        if overlay.name == "dev":
            one.kubectl("create", "job", "now", "--from=cronjob/audit")
        yield one


def hand_over_secrets(cluster: Cluster, directory: Path) -> None:
    """As k8s/README.md tells for production."""
    Secrets(directory).make(Servers("db.example.com:5432", "redis.example.com:6379"))
    cluster.kubectl("apply", "-f", directory / "../../../base/namespace.yaml")
    for name in ("order", "payment", "inventory", "shipping"):
        cluster.kubectl("create", "secret", "generic", f"{name}-secrets", f"--from-file={directory / name}")


def settle(cluster: Cluster, pods: dict[str, int]) -> None:
    """Returns when there are these pods and no others, all of them ready and of the newest version."""

    def settled() -> bool:
        cluster.serve()
        found = Counter(pod["metadata"]["labels"]["app.kubernetes.io/name"] for pod in cluster.all("pods"))
        return found == pods and all(
            one["status"].get("observedGeneration") == one["metadata"]["generation"]
            and {one["status"].get(counted) for counted in COUNTED} == {one["spec"]["replicas"]}
            for one in cluster.all("deployments,statefulsets")
        )

    assert eventually(settled), cluster.kubectl("get", "all,events")


def versions(cluster: Cluster, service: str) -> set[tuple[str, str]]:
    """The image and the settings of its pods."""
    found = [pod["spec"]["containers"][0] for pod in cluster.all("pods") if pod["metadata"]["name"].startswith(service)]
    return {(one["image"], one["envFrom"][0]["configMapRef"]["name"]) for one in found}


def test_its_pods_are_admitted_and_applying_it_again_changes_nothing(applied: Cluster, overlay: Path) -> None:
    settle(applied, PODS[overlay.name])
    assert applied.kubectl("diff", "-k", overlay) == ""


def upgrade(cluster: Cluster, overlay: Path) -> None:
    """Applies it once the Job of the version before is done, and so gone: a Job cannot be changed."""
    cluster.finish("databases")
    cluster.kubectl("wait", "--for=delete", "job/databases", "--timeout=2m")
    cluster.kubectl("delete", "job/seed", "--ignore-not-found", "--cascade=foreground")
    cluster.kubectl("apply", "-k", overlay)


def test_an_upgrade_replaces_every_pod_and_is_taken_back(applied: Cluster, overlay: Path) -> None:
    pods = PODS[overlay.name]
    settle(applied, pods)
    before = versions(applied, "payment")
    upgraded = Path(shutil.copytree(overlay, overlay.with_name(f"{overlay.name}-next"))) / "kustomization.yaml"
    text = re.sub(r"newTag: [\w.]+", "newTag: next", upgraded.read_text())
    upgraded.write_text(text.replace("literals: [", "literals: [DOCKYARD_PAYMENT_LOG_LEVEL=debug, "))

    upgrade(applied, upgraded.parent)
    settle(applied, pods)
    ((image, settings),) = versions(applied, "payment")
    assert image.endswith("dockyard:next") and (image, settings) not in before

    applied.kubectl("rollout", "undo", "deployment/payment", warning="future 'kubectl apply' operations")
    settle(applied, pods)
    assert versions(applied, "payment") == before

    upgrade(applied, overlay)
    settle(applied, pods)
    assert applied.kubectl("diff", "-k", overlay) == ""
