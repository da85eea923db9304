"""Tests of the chart and the dev overlay in pods: first start, upgrade, rollback and deleted pods.

Each class has one installation, on a node of its own or in the kubectl context in DOCKYARD_KUBE_CONTEXT.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import pytest
import yaml

from shop.service_names import SERVICE_NAMES
from tests.repository.deploy.checkout_files import copy_checkout, readme_commands, workflow_scripts
from tests.repository.deploy.compose_helpers import (
    DockerCli,
    DockerUnavailableError,
    find_failures,
    repeat_in_background,
    wait_for_trace,
)
from tests.repository.deploy.helm_chart import NO_HELM
from tests.repository.deploy.kubernetes_cluster import (
    VERSION,
    Cluster,
    Manifest,
    find_missing_for_node,
    run_node,
)
from tests.repository.deploy.kubernetes_shop import (
    CLIENT,
    JAEGER,
    TIMEOUT,
    fetch_in_client,
    pull_server_images,
    run_cli,
    start_client,
    use_images_in_overlay,
    use_images_in_values,
    visit_storefront,
)

CONTEXT = os.environ.get("DOCKYARD_KUBE_CONTEXT", "")
CONSOLE_VISIT = Path(__file__).with_name("console_visit.py")
ORDERS = 300
# A target file without the databases, so that `dockyard demo` does not audit them while their pod is being deleted.
LOAD_TARGET = "/tmp/load.json"
WRITE_LOAD_TARGET = """
import json, os, pathlib, sys
target = json.loads(pathlib.Path(os.environ["DOCKYARD_HOME"]).read_text())
pathlib.Path(sys.argv[1]).write_text(json.dumps(target | {"database_urls": {}}))
"""


@pytest.fixture(scope="module")
def docker() -> DockerCli:
    if missing := find_missing_for_node():
        pytest.skip(
            f"cannot start a Kubernetes node: it needs {', '.join(missing)}; or set DOCKYARD_KUBE_CONTEXT"
        )
    try:
        client = DockerCli.find()
    except DockerUnavailableError as error:
        pytest.skip(f"no Docker engine: {error}")
    client.build(VERSION)
    return client


@pytest.fixture(scope="module")
def server_images(request: pytest.FixtureRequest) -> dict[str, str]:
    """Return the image for each server on a local node."""
    return {} if CONTEXT else pull_server_images(request.getfixturevalue("docker"))


@pytest.fixture(scope="class")
def empty_cluster(
    request: pytest.FixtureRequest, server_images: dict[str, str]
) -> Iterator[Cluster]:
    if not CONTEXT:
        with run_node(request.getfixturevalue("docker"), server_images.values()) as node:
            yield node
        return
    cluster = Cluster(("kubectl", f"--context={CONTEXT}"), ("helm", f"--kube-context={CONTEXT}"))
    if cluster.kubectl("get", "namespace/dockyard", "--ignore-not-found"):
        pytest.fail(
            f"{CONTEXT} already has the namespace dockyard. These tests would change and then delete it."
        )
    yield cluster
    cluster.kubectl("delete", "namespace/dockyard", "--ignore-not-found", TIMEOUT)


def wait_for_rollout(cluster: Cluster) -> None:
    cluster.kubectl("rollout", "status", "deployment", TIMEOUT)
    cluster.kubectl("rollout", "status", "statefulset", TIMEOUT)


@contextmanager
def under_load(cluster: Cluster) -> Iterator[None]:
    """Place orders over REST and gRPC during a `with` block, then check their outcomes and audit the databases."""
    cluster.kubectl("exec", "client", "--", "python3", "-c", WRITE_LOAD_TARGET, LOAD_TARGET)
    demo = ("demo", "--orders", str(ORDERS), "--target", LOAD_TARGET)
    with repeat_in_background(lambda: run_cli(cluster, *demo)) as summaries:
        yield
    for summary in summaries:
        print({key: summary.get(key) for key in ("finished", "retried", "seconds", "p99_ms")})
    failures = [item for summary in summaries for item in find_failures(summary)]
    assert not failures, "\n".join(failures)
    assert {summary["finished"] for summary in summaries} == {ORDERS}
    audit = run_cli(cluster, "audit", "--settle-seconds", "90")
    print(f"{audit['violations']} violations in {audit['checked']}")
    assert (audit["violations"], audit["checked"]["parked_orders"]) == (0, 0), audit[
        "violation_details"
    ]
    assert audit["checked"]["orders"] >= ORDERS * len(summaries)


def service_pods(cluster: Cluster) -> list[Manifest]:
    """Return the service pods that are not stopping."""
    pods = cluster.get_all("pods", "--selector=app.kubernetes.io/component=service")
    return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]


def pod_settings(cluster: Cluster) -> set[str]:
    """Return the names of the service pods' ConfigMaps."""
    return {
        pod["spec"]["containers"][0]["envFrom"][0]["configMapRef"]["name"]
        for pod in service_pods(cluster)
    }


def visit_console(cluster: Cluster) -> None:
    """Use the console with a second pod of order. The visit runs in the console's pod, where a port forward ends."""
    run = ("exec", "deployment/console", "--")
    link = cluster.kubectl(*run, "dockyard", "console", "link")
    cluster.kubectl("scale", "deployment/order", "--replicas=2")
    cluster.kubectl(*run, "python3", "-c", CONSOLE_VISIT.read_text(), link, *SERVICE_NAMES, "order")
    cluster.kubectl("scale", "deployment/order", "--replicas=1")


def delete_pods_under_load(cluster: Cluster) -> None:
    with under_load(cluster):
        for name in ("payment", "order", "redis", "postgres"):
            selector = f"--selector=app.kubernetes.io/name={name}"
            cluster.kubectl("delete", "pods", selector, TIMEOUT)
            cluster.kubectl("wait", "--for=create", "pods", selector, TIMEOUT)
            cluster.kubectl("wait", "--for=condition=Ready", "pods", selector, TIMEOUT)


@pytest.mark.skipif(not shutil.which("helm"), reason=NO_HELM)
class TestChart:
    @pytest.fixture(scope="class")
    @classmethod
    def checkout(
        cls, tmp_path_factory: pytest.TempPathFactory, server_images: dict[str, str]
    ) -> Path:
        """Return a directory in which the README's commands work, with the images that the cluster has."""
        directory = copy_checkout(tmp_path_factory.mktemp("checkout"))
        use_images_in_values(directory / "k8s/values/development.yaml", server_images)
        return directory

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, empty_cluster: Cluster, checkout: Path) -> Cluster:
        empty_cluster.run_script(readme_commands("helm install"), checkout)
        start_client(empty_cluster)
        return empty_cluster

    def test_the_first_order_is_confirmed(self, cluster: Cluster) -> None:
        order = run_cli(cluster, "order", "place", "lamp=1")
        assert order.get("status") == "confirmed", order

    def test_the_console_shows_every_pod_and_has_a_playground(self, cluster: Cluster) -> None:
        visit_console(cluster)

    def test_the_storefront_confirms_an_order(self, cluster: Cluster) -> None:
        visit_storefront(cluster)

    def test_the_api_server_accepts_production_values_without_warnings(
        self, cluster: Cluster, checkout: Path
    ) -> None:
        script = "helm template k8s/chart -n dockyard -f k8s/values/managed-database.yaml --no-hooks >production.yaml"
        cluster.run_script(script, checkout)
        as_helm = ("--server-side", "--field-manager=helm")
        cluster.kubectl("apply", "--dry-run=server", *as_helm, "-f", checkout / "production.yaml")

    def test_upgrade_and_rollback_under_load(self, cluster: Cluster, checkout: Path) -> None:
        def checksums() -> set[str]:
            return {
                pod["metadata"]["annotations"]["checksum/settings"] for pod in service_pods(cluster)
            }

        before = checksums()
        upgrade, rollback = readme_commands("helm rollback").splitlines()
        with under_load(cluster):
            cluster.run_script(upgrade, checkout)
            assert checksums().isdisjoint(before)
            cluster.run_script(rollback, checkout)
            assert checksums() == before

    def test_deleted_pods_lose_no_order(self, cluster: Cluster) -> None:
        delete_pods_under_load(cluster)

    def test_helm_test_fails_without_a_service(self, cluster: Cluster, checkout: Path) -> None:
        cluster.kubectl("delete", "service/shipping")
        with pytest.raises(AssertionError, match="helm-test"):
            cluster.run_script("helm test dockyard -n dockyard", checkout)
        assert "http://shipping:8104/readyz" in cluster.kubectl("logs", "helm-test")


class TestDevOverlay:
    @pytest.fixture(scope="class")
    @classmethod
    def overlay(cls, k8s: Path, server_images: dict[str, str]) -> Path:
        """Return a copy of the dev overlay with the client pod, and with the images that the cluster has."""
        directory = k8s / "overlays/dev"
        shutil.copy(CLIENT, directory / "client.yaml")
        use_images_in_overlay(directory, server_images, resources=["client.yaml"])
        return directory

    @pytest.fixture(scope="class")
    @classmethod
    def cluster(cls, empty_cluster: Cluster, overlay: Path) -> Cluster:
        empty_cluster.kubectl("apply", "-k", overlay)
        _, wait_and_order = workflow_scripts("kind")
        empty_cluster.run_script(wait_and_order, overlay)
        empty_cluster.kubectl("wait", "--for=condition=Ready", "pod/client", TIMEOUT)
        return empty_cluster

    def test_the_first_order_is_confirmed_and_found_in_jaeger(self, cluster: Cluster) -> None:
        order = run_cli(cluster, "order", "place", "lamp=1")
        assert order.get("status") == "confirmed", order
        wait_for_trace(JAEGER, order["order_id"], partial(fetch_in_client, cluster))

    def test_the_console_shows_every_pod_and_has_a_playground(self, cluster: Cluster) -> None:
        visit_console(cluster)

    def test_the_storefront_confirms_an_order(self, cluster: Cluster) -> None:
        visit_storefront(cluster)

    def test_applying_again_changes_no_workload(self, cluster: Cluster, overlay: Path) -> None:
        def generations() -> dict[str, int]:
            workloads = cluster.get_all("deployments,statefulsets")
            return {item["metadata"]["name"]: item["metadata"]["generation"] for item in workloads}

        before = generations()
        cluster.kubectl("apply", "-k", overlay)
        assert generations() == before

    def test_the_api_server_accepts_the_prod_overlay_without_warnings(
        self, cluster: Cluster, k8s: Path
    ) -> None:
        cluster.kubectl("apply", "--dry-run=server", "-k", k8s / "overlays/prod")
        cluster.kubectl("apply", "--dry-run=server", "-k", k8s / "overlays/prod-audit")

    def test_upgrade_and_rollback_under_load(self, cluster: Cluster, overlay: Path) -> None:
        before = pod_settings(cluster)
        settings = [
            {
                "name": name,
                "behavior": "merge",
                "literals": [f"DOCKYARD_{name.upper()}_LOG_LEVEL=WARNING"],
            }
            for name in SERVICE_NAMES
        ]
        upgraded = overlay.with_name("upgraded")
        upgraded.mkdir()
        kustomization = {
            "namespace": "dockyard",
            "resources": ["../dev"],
            "configMapGenerator": settings,
        }
        (upgraded / "kustomization.yaml").write_text(yaml.safe_dump(kustomization))
        with under_load(cluster):
            cluster.kubectl("apply", "-k", upgraded)
            wait_for_rollout(cluster)
            assert pod_settings(cluster).isdisjoint(before)
            # Some versions of kubectl warn that `apply` does not track a rollback.
            cluster.run(
                "rollout", "undo", *(f"deployment/{name}" for name in SERVICE_NAMES)
            ).check_returncode()
            wait_for_rollout(cluster)
            assert pod_settings(cluster) == before

    def test_deleted_pods_lose_no_order(self, cluster: Cluster) -> None:
        delete_pods_under_load(cluster)

    def test_the_nightly_audit_passes(self, cluster: Cluster) -> None:
        cluster.kubectl("create", "job", "now", "--from=cronjob/audit")
        cluster.kubectl("wait", "--for=condition=Complete", "job/now", TIMEOUT)
