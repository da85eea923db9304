"""Tests of the dev overlay with running pods: first start, upgrade, rollback and deleted pods. Run `make k8s-live`.

They start their own node, or use the kubectl context in DOCKYARD_KUBE_CONTEXT. They share one installation.
"""

import json
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
import yaml

from shop.service_names import SERVICE_NAMES
from tests.deploy.compose_helpers import (
    ComposeProject,
    DockerCli,
    DockerUnavailableError,
    find_failures,
    has_one_complete_trace,
    repeat_in_background,
)
from tests.deploy.external_tools import eventually
from tests.deploy.kubernetes_cluster import Cluster, find_missing_for_node, run_node

CONTEXT = os.environ.get("DOCKYARD_KUBE_CONTEXT", "")
ORDERS = 300
TIMEOUT = "--timeout=6m"
# The images of the servers in the manifests, by Compose service.
SERVER_IMAGES = {
    "postgres": "docker.io/library/postgres",
    "redis": "docker.io/library/redis",
    "jaeger": "docker.io/jaegertracing/jaeger",
}
# A target file without the databases, so that `dockyard demo` does not audit them while their pod is being deleted.
LOAD_TARGET = "/tmp/load.json"
WRITE_LOAD_TARGET = """
import json, os, pathlib, sys
target = json.loads(pathlib.Path(os.environ["DOCKYARD_HOME"]).read_text())
pathlib.Path(sys.argv[1]).write_text(json.dumps(target | {"database_urls": {}}))
"""
FETCH = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).read().decode())"


@pytest.fixture(scope="module")
def docker() -> DockerCli:
    if missing := find_missing_for_node():
        pytest.skip(f"a local node needs {', '.join(missing)}; or set DOCKYARD_KUBE_CONTEXT to use another cluster")
    try:
        client = DockerCli.find()
    except DockerUnavailableError as error:
        pytest.skip(str(error))
    client.build()
    return client


@pytest.fixture(scope="module")
def server_images(request: pytest.FixtureRequest) -> dict[str, str]:
    """Return the image for each server on a local node. It is the one that Compose uses, which may be a stand-in."""
    if CONTEXT:
        return {}
    docker: DockerCli = request.getfixturevalue("docker")
    services = yaml.safe_load(ComposeProject(docker, "dockyard-images", (81, 91)).compose("config"))["services"]
    images = {name: services[service]["image"] for service, name in SERVER_IMAGES.items()}
    for image in images.values():
        if not docker.run("images", "--quiet", image):
            docker.run("pull", image)
    return images


@pytest.fixture(scope="module")
def empty_cluster(request: pytest.FixtureRequest, server_images: dict[str, str]) -> Iterator[Cluster]:
    if not CONTEXT:
        images = ["dockyard:local", "dockyard-tools:local", *server_images.values()]
        with run_node(request.getfixturevalue("docker"), images) as node:
            yield node
        return
    cluster = Cluster(("kubectl", f"--context={CONTEXT}"))
    if cluster.kubectl("get", "namespace/dockyard", "--ignore-not-found"):
        pytest.fail(f"{CONTEXT} already has the namespace dockyard. These tests would change and then delete it.")
    yield cluster
    cluster.kubectl("delete", "namespace/dockyard", "--ignore-not-found", TIMEOUT)


@pytest.fixture(scope="module")
def overlay(k8s: Path, server_images: dict[str, str]) -> Path:
    """Return a copy of the dev overlay with the client pod, and with the images that the cluster has."""
    directory = k8s / "overlays/dev"
    shutil.copy(Path(__file__).with_name("kubernetes_client.yaml"), directory / "client.yaml")
    path = directory / "kustomization.yaml"
    kustomization = yaml.safe_load(path.read_text())
    kustomization["resources"].append("client.yaml")
    for name, image in server_images.items():
        new_name, _, tag = image.partition(":")
        kustomization["images"].append({"name": name, "newName": new_name, "newTag": tag or "latest"})
    # Kubernetes would try to pull an image whose tag is `latest`.
    policy = {"op": "add", "path": "/spec/template/spec/containers/0/imagePullPolicy", "value": "IfNotPresent"}
    kustomization["patches"] = [{"target": {"kind": "Deployment|StatefulSet"}, "patch": json.dumps([policy])}]
    path.write_text(yaml.safe_dump(kustomization))
    return directory


@pytest.fixture(scope="module")
def cluster(empty_cluster: Cluster, overlay: Path) -> Cluster:
    empty_cluster.kubectl("apply", "-k", overlay)
    wait_for_rollout(empty_cluster)
    empty_cluster.kubectl("wait", "--for=condition=Complete", "job/seed", TIMEOUT)
    empty_cluster.kubectl("wait", "--for=condition=Ready", "pod/client", TIMEOUT)
    return empty_cluster


def wait_for_rollout(cluster: Cluster) -> None:
    cluster.kubectl("rollout", "status", "deployment", TIMEOUT)
    cluster.kubectl("rollout", "status", "statefulset", TIMEOUT)


def run_cli(cluster: Cluster, *arguments: str) -> dict[str, Any]:
    """Run a `dockyard` command in the client pod, and return its JSON output."""
    result = cluster.run("exec", "client", "--", "dockyard", *arguments, "--json")
    return dict(json.loads(result.stdout)) if result.stdout else {"failed": [result.stderr], "unexpected_outcomes": []}


@contextmanager
def under_load(cluster: Cluster) -> Iterator[None]:
    """Place orders over REST and gRPC during a `with` block, then check their outcomes and audit the databases."""
    cluster.kubectl("exec", "client", "--", "python3", "-c", WRITE_LOAD_TARGET, LOAD_TARGET)
    demo = ("demo", "--orders", str(ORDERS), "--target", LOAD_TARGET)
    with repeat_in_background(lambda: run_cli(cluster, *demo)) as summaries:
        yield
    failures = [item for summary in summaries for item in find_failures(summary)]
    assert not failures, "\n".join(failures)
    assert {summary["finished"] for summary in summaries} == {ORDERS}
    audit = run_cli(cluster, "audit", "--settle-seconds", "90")
    assert (audit["violations"], audit["checked"]["parked_orders"]) == (0, 0), audit["violation_details"]
    assert audit["checked"]["orders"] >= ORDERS * len(summaries)


def pod_settings(cluster: Cluster) -> set[str]:
    """Return the names of the ConfigMaps of the service pods that are not stopping."""
    pods = cluster.get_all("pods", "--selector=app.kubernetes.io/component=service")
    running = [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]
    return {pod["spec"]["containers"][0]["envFrom"][0]["configMapRef"]["name"] for pod in running}


def test_the_first_order_is_confirmed_and_found_in_jaeger(cluster: Cluster) -> None:
    order = run_cli(cluster, "order", "place", "lamp=1")
    assert order.get("status") == "confirmed", order
    search = {"service": "order", "tags": json.dumps({"dockyard.order.id": order["order_id"]})}
    url = str(httpx.URL("http://jaeger:16686/api/traces", params=search))

    def find_traces() -> list[dict[str, Any]]:
        return list(json.loads(cluster.kubectl("exec", "client", "--", "python3", "-c", FETCH, url))["data"])

    assert eventually(lambda: has_one_complete_trace(find_traces())), find_traces()


def test_applying_again_changes_no_workload(cluster: Cluster, overlay: Path) -> None:
    def generations() -> dict[str, int]:
        workloads = cluster.get_all("deployments,statefulsets")
        return {item["metadata"]["name"]: item["metadata"]["generation"] for item in workloads}

    before = generations()
    cluster.kubectl("apply", "-k", overlay)
    assert generations() == before


def test_the_api_server_accepts_the_prod_overlay_without_warnings(cluster: Cluster, k8s: Path) -> None:
    cluster.kubectl("apply", "--dry-run=server", "-k", k8s / "overlays/prod")


def test_upgrade_and_rollback_under_load(cluster: Cluster, overlay: Path) -> None:
    before = pod_settings(cluster)
    settings = [
        {"name": name, "behavior": "merge", "literals": [f"DOCKYARD_{name.upper()}_LOG_LEVEL=WARNING"]}
        for name in SERVICE_NAMES
    ]
    upgraded = overlay.with_name("upgraded")
    upgraded.mkdir()
    kustomization = {"namespace": "dockyard", "resources": ["../dev"], "configMapGenerator": settings}
    (upgraded / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
    with under_load(cluster):
        cluster.kubectl("apply", "-k", upgraded)
        wait_for_rollout(cluster)
        assert pod_settings(cluster).isdisjoint(before)
        # Some versions of kubectl warn that `apply` does not track a rollback.
        cluster.run("rollout", "undo", *(f"deployment/{name}" for name in SERVICE_NAMES)).check_returncode()
        wait_for_rollout(cluster)
        assert pod_settings(cluster) == before


def test_deleted_pods_lose_no_order(cluster: Cluster) -> None:
    with under_load(cluster):
        for name in ("payment", "order", "redis", "postgres"):
            selector = f"--selector=app.kubernetes.io/name={name}"
            cluster.kubectl("delete", "pods", selector, TIMEOUT)
            cluster.kubectl("wait", "--for=create", "pods", selector, TIMEOUT)
            cluster.kubectl("wait", "--for=condition=Ready", "pods", selector, TIMEOUT)


def test_the_nightly_audit_passes(cluster: Cluster) -> None:
    cluster.kubectl("create", "job", "now", "--from=cronjob/audit")
    cluster.kubectl("wait", "--for=condition=Complete", "job/now", TIMEOUT)
