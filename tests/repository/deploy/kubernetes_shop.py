"""Helpers that install a shop with the images that a cluster has, and call it from a client pod."""

import json
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from tests.repository.deploy.compose_helpers import ComposeProject, DockerCli
from tests.repository.deploy.kubernetes_cluster import VERSION, Cluster

CLIENT = Path(__file__).with_name("kubernetes_client.yaml")
JAEGER = "http://jaeger:16686"
TIMEOUT = "--timeout=6m"
# The images of the servers in the manifests, by Compose service.
SERVER_IMAGES = {
    "postgres": "docker.io/library/postgres",
    "redis": "docker.io/library/redis",
    "jaeger": "docker.io/jaegertracing/jaeger",
}
FETCH = """
import sys, urllib.error, urllib.request
try:
    response = urllib.request.urlopen(sys.argv[1])
except urllib.error.HTTPError as error:
    response = error
print(response.read().decode())
"""


def pull_server_images(docker: DockerCli) -> dict[str, str]:
    """Return the image that Compose uses for each of `SERVER_IMAGES`, which may be a stand-in. Pull it if needed."""
    config = ComposeProject(docker, "dockyard-images", (81, 91)).compose("config")
    services = yaml.safe_load(config)["services"]
    images = {name: services[service]["image"] for service, name in SERVER_IMAGES.items()}

    for image in images.values():
        if not docker.run("images", "--quiet", image):
            docker.run("pull", image)
    return images


def use_images_in_values(path: Path, server_images: Mapping[str, str]) -> None:
    """Select the images in a file of Helm values."""
    values = yaml.safe_load(path.read_text())
    values["image"]["tag"] = VERSION
    for server in ("postgres", "redis") if server_images else ():
        values["development"][f"{server}Image"] = server_images[SERVER_IMAGES[server]]
    path.write_text(yaml.safe_dump(values))


def use_images_in_overlay(
    directory: Path, server_images: Mapping[str, str], resources: Sequence[str] = ()
) -> None:
    """Select the images in an overlay, and add some files of its directory to it."""
    path = directory / "kustomization.yaml"
    kustomization = yaml.safe_load(path.read_text())
    kustomization["resources"] += resources

    for own_image in kustomization["images"]:
        own_image["newTag"] = VERSION
    for name, image in server_images.items():
        new_name, _, tag = image.partition(":")
        kustomization["images"].append(
            {"name": name, "newName": new_name, "newTag": tag or "latest"}
        )

    # Kubernetes would try to pull an image whose tag is `latest`.
    policy = {
        "op": "add",
        "path": "/spec/template/spec/containers/0/imagePullPolicy",
        "value": "IfNotPresent",
    }
    kustomization["patches"] = [
        {"target": {"kind": "Deployment|StatefulSet"}, "patch": json.dumps([policy])}
    ]
    path.write_text(yaml.safe_dump(kustomization))


def start_client(cluster: Cluster) -> None:
    """Add the client pod to a Helm release. Its image has the name of the cluster's namespace."""
    image = f"image: {cluster.namespace}-tools:{VERSION}"
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
        file.write(CLIENT.read_text().replace("image: dockyard-tools", image))
        file.flush()
        cluster.kubectl("apply", "-f", file.name)
    cluster.kubectl("wait", "--for=condition=Ready", "pod/client", TIMEOUT)


def run_cli(cluster: Cluster, *arguments: str) -> dict[str, Any]:
    """Run a `dockyard` command in the client pod, and return its JSON output."""
    result = cluster.run("exec", "client", "--", "dockyard", *arguments, "--json")
    return (
        dict(json.loads(result.stdout))
        if result.stdout
        else {"failed": [result.stderr], "unexpected_outcomes": []}
    )


def visit_storefront(cluster: Cluster) -> None:
    """Buy a lamp in the storefront, from the client pod."""
    script = Path(__file__).with_name("storefront_visit.py").read_text()
    cluster.kubectl("exec", "client", "--", "python3", "-c", script, "http://storefront:8108")


def fetch_in_client(cluster: Cluster, url: str) -> str:
    """Send a GET request from the client pod, and return the body, also if the status is an error."""
    return cluster.kubectl("exec", "client", "--", "python3", "-c", FETCH, url)
