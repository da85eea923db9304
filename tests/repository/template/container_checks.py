"""Tests that deploy a new shop as its own documents say. The stage `template-containers` runs them."""

import json
import re
import shutil
from collections.abc import Iterator
from functools import partial

import pytest

from tests.repository.deploy.checkout_files import readme_commands
from tests.repository.deploy.compose_helpers import (
    DockerCli,
    DockerUnavailableError,
    adapt_to_this_machine,
    wait_for_trace,
)
from tests.repository.deploy.helm_chart import NO_HELM
from tests.repository.deploy.kubernetes_cluster import (
    VERSION,
    Cluster,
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
from tests.repository.deploy.storefront_visit import buy_a_lamp
from tests.repository.template.new_shop import NewShop
from tests.support.postgres_servers import server_directory

# The name `pet_shop`, in the form that Compose and Kubernetes accept.
DEPLOYMENT = "pet-shop"
PORT_PREFIX = 86
USE_OWN_PORTS = f"export DOCKYARD_PORT_PREFIX={PORT_PREFIX} DOCKYARD_GRPC_PORT_PREFIX=96\n"
CONFIRMED = re.compile(r"The order is confirmed\.\n.*/(ord_\w+)")


@pytest.fixture(scope="module")
def docker() -> DockerCli:
    try:
        return DockerCli.find()
    except DockerUnavailableError as error:
        pytest.skip(f"no Docker engine: {error}")


@pytest.fixture(scope="module")
def shop(docker: DockerCli) -> Iterator[NewShop]:
    with server_directory() as parent:
        shop = NewShop(parent)
        shop.create()
        shop.run("make install")
        adapt_to_this_machine(shop.directory)
        yield shop


@pytest.fixture(scope="module")
def server_images(docker: DockerCli) -> dict[str, str]:
    return pull_server_images(docker)


@pytest.fixture
def cluster(docker: DockerCli, shop: NewShop, server_images: dict[str, str]) -> Iterator[Cluster]:
    """Run an empty node. It has none of Dockyard's own images, so a manifest with the old name cannot start."""
    if missing := find_missing_for_node():
        pytest.skip(f"cannot start a Kubernetes node: it needs {', '.join(missing)}")

    shop.run(f"DOCKYARD_VERSION={VERSION} make images")
    with run_node(docker, server_images.values(), DEPLOYMENT) as node:
        yield node


def order_by_full_name(cluster: Cluster) -> str:
    """Place an order at the address that a client in another namespace uses, and return its id."""
    url = f"http://order.{DEPLOYMENT}.svc.cluster.local:8101"
    # The command signs its own tokens only for the addresses in its target file.
    script = f"DOCKYARD_TOKEN=$(dockyard token ada) dockyard order place lamp=1 --url {url} --json"
    order = json.loads(cluster.kubectl("exec", "client", "--", "sh", "-c", script))

    assert order["status"] == "confirmed", order
    return str(order["order_id"])


def test_compose_confirms_an_order_and_jaeger_has_its_trace(
    docker: DockerCli, shop: NewShop
) -> None:
    (step,) = shop.read("README.md", "Deploy it")
    try:
        (order_id,) = CONFIRMED.findall(shop.run(USE_OWN_PORTS + step.code))
        wait_for_trace(f"http://127.0.0.1:{PORT_PREFIX}86", order_id)
        assert DEPLOYMENT in buy_a_lamp(f"http://127.0.0.1:{PORT_PREFIX}08")

        in_project = f"--filter=label=com.docker.compose.project={DEPLOYMENT}"
        images = docker.run("ps", in_project, "--format={{.Image}}").split()
        assert {f"{DEPLOYMENT}:local", f"{DEPLOYMENT}-tools:local"} <= set(images)
        assert not {"dockyard:local", "dockyard-tools:local"} & set(images)

        shop.run(f"{USE_OWN_PORTS}docker compose run --rm dockyard audit")
    finally:
        shop.run("docker compose logs --tail 20; docker compose down --volumes --remove-orphans")


def test_the_dev_overlay_confirms_an_order_and_jaeger_has_its_trace(
    shop: NewShop, cluster: Cluster, server_images: dict[str, str]
) -> None:
    overlay = shop.directory / "k8s/overlays/dev"
    shutil.copy(CLIENT, overlay / "client.yaml")
    use_images_in_overlay(overlay, server_images, resources=["client.yaml"])

    cluster.run_script(readme_commands("apply -k k8s/overlays/dev", shop.directory), shop.directory)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/client", TIMEOUT)

    wait_for_trace(JAEGER, order_by_full_name(cluster), partial(fetch_in_client, cluster))
    visit_storefront(cluster)
    assert run_cli(cluster, "audit")["violations"] == 0


@pytest.mark.skipif(not shutil.which("helm"), reason=NO_HELM)
def test_the_chart_confirms_an_order(
    shop: NewShop, cluster: Cluster, server_images: dict[str, str]
) -> None:
    use_images_in_values(shop.directory / "k8s/values/development.yaml", server_images)

    cluster.run_script(readme_commands("helm install", shop.directory), shop.directory)
    start_client(cluster)

    order_by_full_name(cluster)
    visit_storefront(cluster)
    assert run_cli(cluster, "audit")["violations"] == 0
