"""Tests that docker-compose.yml and k8s/ match the services' settings, ports and secrets, and each other."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any

import pytest
import yaml
from opentelemetry.sdk import environment_variables as otel

from dockyard.runtime.settings import InvalidSettingsError
from dockyard_cli import ServiceSpec
from dockyard_cli.local import postgres
from shop.service_names import MESSAGING_SERVICES, SERVICE_NAMES
from tests.deploy.conftest import create_secrets
from tests.deploy.deployed_settings import (
    accepts_host,
    check_development_access,
    check_peer_credentials,
    grpc_pairs,
    load_deployed_settings,
)
from tests.shop_system import SERVICES, SHOP
from tests.transcripts.test_configuration_docs import SERVICES as SETTINGS

ROOT = Path(__file__).parents[2]
OVERLAYS = ("dev", "prod")


@cache
def load_yaml(path: str) -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((ROOT / path).read_text()))


def compose_service(service: str) -> dict[str, Any]:
    return dict(load_yaml("docker-compose.yml")[0]["services"][service])


def compose_environ(service: str) -> dict[str, str]:
    return {name: str(value) for name, value in compose_service(service)["environment"].items()}


def compose_replicas(service: str) -> list[str]:
    return [service, f"{service}-2"] if service in MESSAGING_SERVICES else [service]


def compose_aliases(service: str) -> dict[str, list[str]]:
    """Return a Compose service's additional host names in each of its networks."""
    return {name: item["aliases"] if item else [] for name, item in compose_service(service)["networks"].items()}


def manifest_directory(service: str) -> str:
    """Return the directory of a service's Kubernetes manifests: k8s/psp for the payment simulator, else k8s/base."""
    return "k8s/psp" if service == "psp" else "k8s/base"


def find_manifest(service: str, kind: str, name: str = "") -> dict[str, Any]:
    key = (kind, name or service)
    manifests = load_yaml(f"{manifest_directory(service)}/{service}.yaml")
    return next(item for item in manifests if (item["kind"], item["metadata"]["name"]) == key)


def kubernetes_environ(service: str, overlay: str) -> dict[str, str]:
    """Return a service's environment variables in Kubernetes: its .env file plus a Kustomize overlay's values."""
    lines = (ROOT / manifest_directory(service) / f"{service}.env").read_text().splitlines()
    for generator in load_yaml(f"k8s/overlays/{overlay}/kustomization.yaml")[0]["configMapGenerator"]:
        if generator["name"] == service:
            lines += generator["literals"]
        elif generator["name"] == "auth":
            lines += [SHOP.services[service].env_prefix + line for line in generator["literals"]]
    return dict(line.split("=", 1) for line in lines if not line.startswith("#"))


def iter_service_environs() -> Iterator[tuple[str, str, dict[str, str]]]:
    """Yield (deployment, service, environment variables) for each service in Compose and in each overlay."""
    for service in SERVICE_NAMES:
        yield "docker-compose.yml", service, compose_environ(service)
        for overlay in OVERLAYS:
            if (overlay, service) != ("prod", "psp"):
                yield f"k8s/overlays/{overlay}", service, kubernetes_environ(service, overlay)


CASES = [
    pytest.param(service, variables, id=f"{where}-{service}") for where, service, variables in iter_service_environs()
]


@pytest.mark.parametrize(("service", "variables"), CASES)
def test_required_settings_are_set_and_none_is_unknown(service: str, variables: dict[str, str]) -> None:
    fields = SETTINGS[service].model_fields
    prefix = SHOP.services[service].env_prefix
    setting_names = [name for name in variables if name not in (*vars(otel).values(), "no_proxy")]
    assert [name for name in setting_names if not name.startswith(prefix)] == []
    configured = {name.removeprefix(prefix).lower().removesuffix("_file") for name in setting_names}
    assert configured - set(fields) == set()
    assert {name for name, field in fields.items() if field.is_required()} - configured == set()


@pytest.mark.parametrize(("service", "variables"), CASES)
def test_ports_and_peer_addresses_match_the_system_file(service: str, variables: dict[str, str]) -> None:
    item = SHOP.services[service]
    for field in ("http_port", "grpc_port", "internal_grpc_port", "admin_http_port", "admin_grpc_port"):
        assert int(variables.get(f"{item.env_prefix}{field.upper()}", 0)) == getattr(item, field)
    peers = json.loads(variables.get(f"{item.env_prefix}PEERS", "{}"))
    assert peers.keys() == {*SHOP.grpc_peers(service), *item.http_peers}
    for peer, address in peers.items():
        if "example.com" not in address:
            callee = SHOP.services[peer]
            port = callee.http_port if peer in item.http_peers else callee.internal_grpc_port
            assert address.removeprefix("http://").startswith(peer) and address.endswith(f":{port}")


@pytest.mark.parametrize("file", ["docker-compose.yml", "docker-compose.tls.yml"])
def test_compose_creates_a_development_key(file: str, tmp_path: Path) -> None:
    _, _, _, *options = load_yaml(file)[0]["services"]["secrets"]["command"]
    secrets = create_secrets(tmp_path, *options)
    assert load_deployed_settings("order", compose_environ("order"), secrets).auth_development_key


@pytest.fixture
def dev_secrets(k8s: Path) -> Path:
    return k8s / "overlays/dev/secrets"


async def test_compose_services_accept_their_peers_and_the_cli(dev_secrets: Path) -> None:
    deployed = {name: load_deployed_settings(name, compose_environ(name), dev_secrets) for name in SERVICE_NAMES}
    check_peer_credentials(deployed, dev_secrets)
    await check_development_access(deployed, dev_secrets)


@pytest.mark.parametrize(("client", "server"), grpc_pairs())
def test_compose_peer_address_resolves_to_every_replica(client: str, server: str) -> None:
    for caller in compose_replicas(client):
        host, _ = json.loads(compose_environ(caller)[f"{SHOP.services[client].env_prefix}PEERS"])[server].split(":")
        for callee in compose_replicas(server):
            aliases = compose_aliases(callee)
            assert any(host in aliases.get(network, ()) for network in compose_aliases(caller)), (caller, callee)


@pytest.mark.parametrize("service", SERVICE_NAMES)
async def test_compose_replicas_accept_all_their_http_names(service: str, dev_secrets: Path) -> None:
    for replica in compose_replicas(service):
        settings = load_deployed_settings(service, compose_environ(replica), dev_secrets)
        for host in {replica}.union(*compose_aliases(replica).values()) - {f"{service}-grpc"}:
            assert await accepts_host(settings, host), host


@pytest.mark.parametrize("service", MESSAGING_SERVICES)
def test_production_needs_an_issuer_and_refuses_a_development_key(service: str, k8s: Path, dev_secrets: Path) -> None:
    prefix, secrets = SHOP.services[service].env_prefix, k8s / "overlays/prod/secrets"
    environ = kubernetes_environ(service, "prod")
    with pytest.raises(InvalidSettingsError, match=f"{prefix}AUTH_ISSUER: must be the https URL"):
        load_deployed_settings(service, environ, secrets)

    environ[f"{prefix}AUTH_ISSUER"] = "https://login.example.com"
    assert load_deployed_settings(service, environ, secrets).auth_development_key == ""

    environ[f"{prefix}AUTH_DEVELOPMENT_KEY"] = (dev_secrets / service / "auth_development_key").read_text()
    with pytest.raises(InvalidSettingsError, match=f"{prefix}AUTH_DEVELOPMENT_KEY: not allowed"):
        load_deployed_settings(service, environ, secrets)


@pytest.mark.parametrize("service", SERVICES, ids=SERVICE_NAMES)
def test_container_ports_and_memory_limits_are_consistent(service: ServiceSpec) -> None:
    container = find_manifest(service.name, "Deployment")["spec"]["template"]["spec"]["containers"][0]
    assert {port["containerPort"] for port in container["ports"]} == set(service.ports)
    definition = compose_service(service.name)
    assert container["resources"]["limits"]["memory"].removesuffix("Mi") == definition["mem_limit"].removesuffix("m")


@pytest.mark.parametrize("service", SERVICES, ids=SERVICE_NAMES)
def test_admin_and_internal_ports_are_not_published(service: ServiceSpec) -> None:
    replicas = [compose_service(name) for name in compose_replicas(service.name)]
    published = {int(port.rsplit(":", 1)[1]) for replica in replicas for port in replica["ports"]}
    exposed = {
        name: {port["port"] for port in find_manifest(service.name, "Service", name)["spec"]["ports"]}
        for name in (service.name, f"{service.name}-admin")
    }
    assert published == exposed[service.name] == set(service.public_ports)
    assert exposed[f"{service.name}-admin"] == set(service.admin_ports)


def transitive_dependencies(service: str) -> set[str]:
    """Return the Compose services that `docker compose up SERVICE` starts."""
    return {service}.union(*(transitive_dependencies(name) for name in compose_service(service).get("depends_on", ())))


def test_compose_builds_each_image_once() -> None:
    """Check that exactly one Compose service builds each image, and that the others do not try to pull it.

    Concurrent builds of one tag fail on the containerd image store with "image already exists".
    """
    services = load_yaml("docker-compose.yml")[0]["services"]
    built = [service["image"] for service in services.values() if "build" in service]
    assert len(built) == len(set(built))
    for name, service in services.items():
        if "DOCKYARD_IMAGE" in service["image"]:
            (builder,) = (
                key for key, item in services.items() if item["image"] == service["image"] and "build" in item
            )
            if name != builder:
                assert service.get("pull_policy") == "never", f"{name} would try to pull a locally built image"
                assert name == "dockyard" or builder in transitive_dependencies(name), (
                    f"{name} can start without its image"
                )


def test_plain_compose_up_sends_spans_to_jaeger_and_seeds() -> None:
    services = load_yaml("docker-compose.yml")[0]["services"]
    assert [name for name in ("jaeger", "seed", "ready") if "profiles" in services[name]] == []
    assert services["ready"]["depends_on"]["seed"] == {"condition": "service_completed_successfully"}
    otlp_networks = {
        name for name, item in services["jaeger"]["networks"].items() if item and "jaeger-otlp" in item["aliases"]
    }
    for name in {*SERVICE_NAMES, *(f"{name}-2" for name in MESSAGING_SERVICES)}:
        assert services[name]["environment"]["OTEL_EXPORTER_OTLP_ENDPOINT"].endswith("-http://jaeger-otlp:4317}")
        assert otlp_networks & set(services[name]["networks"]), f"{name} cannot reach Jaeger"


def test_jaeger_has_the_same_configuration_in_compose_and_kubernetes() -> None:
    assert load_yaml("k8s/components/jaeger/config.yaml") == load_yaml("deploy/observability/jaeger.yaml")


# A fake Docker client for which every pull succeeds. The digest is the SHA-256 of the image name.
FAKE_DOCKER_SCRIPT = """#!/bin/sh
[ "$1" = pull ] && echo "Digest: sha256:$(printf %s "$2" | sha256sum | cut -d' ' -f1)"
"""


def third_party_images() -> dict[str, str]:
    """Return the default third-party images in docker-compose.yml, by the variable that overrides each one."""
    return dict(re.findall(r"\$\{(\w+_IMAGE):-(docker\.io/[^}]+)\}", (ROOT / "docker-compose.yml").read_text()))


def test_third_party_images_are_versioned_and_consistent() -> None:
    images = third_party_images()
    assert {"PYTHON_IMAGE", "POSTGRES_IMAGE", "REDIS_IMAGE"} < images.keys()
    assert [image for image in images.values() if not re.fullmatch(r"[\w./-]+:v?\d[\w.-]*", image)] == []
    manifests = "".join(path.read_text() for path in (ROOT / "k8s").rglob("*.yaml"))
    assert set(re.findall(r"image: (docker\.io/\S+)", manifests)) <= set(images.values())
    assert f"ARG BASE={images['PYTHON_IMAGE']}\n" in (ROOT / "deploy/Dockerfile").read_text()


@pytest.mark.parametrize("registry_available", [True, False])
def test_third_party_images_can_be_pinned_to_digests(tmp_path: Path, registry_available: bool) -> None:
    client = tmp_path / "docker"
    client.write_text(FAKE_DOCKER_SCRIPT if registry_available else "#!/bin/sh\nexit 1\n")
    client.chmod(0o755)
    environ = {**os.environ, "DOCKER": str(client)}
    result = subprocess.run([ROOT / "deploy/digests"], env=environ, capture_output=True, text=True, check=False)
    digests = {image: sha256(image.encode()).hexdigest() for image in third_party_images().values()}
    pinned = {f"{name}={image}@sha256:{digests[image]}" for name, image in third_party_images().items()}
    assert (result.returncode, set(result.stdout.splitlines())) == ((0, pinned) if registry_available else (1, set()))


def test_mounted_secrets_match_the_generated_ones(dev_secrets: Path) -> None:
    generated = {str(path.relative_to(dev_secrets)) for path in dev_secrets.glob("*/*") if path.is_file()}
    generated.remove("tools/authority.pem")
    generators = load_yaml("k8s/overlays/dev/kustomization.yaml")[0]["secretGenerator"]
    assert {path.removeprefix("secrets/") for item in generators for path in item["files"]} == generated
    for item in generators:
        owner = item["name"].removesuffix("-secrets")
        assert all(path.startswith(f"secrets/{owner}/") for path in item["files"]), item["name"]
    for where, service, variables in iter_service_environs():
        unused = {f"{service}/auth_development_key"} if where.endswith("prod") else set()
        files = {
            f"{service}{path.removeprefix('/secrets')}" for name, path in variables.items() if name.endswith("_FILE")
        }
        assert files == {path for path in generated if path.startswith(f"{service}/")} - unused


def test_external_namespaces_reach_only_their_ports() -> None:
    policies = {
        item["metadata"]["name"]: item for item in load_yaml("k8s/components/network-policy/network-policy.yaml")
    }

    def allowed_ports(policy: str) -> set[int]:
        ports = policies[policy]["spec"]["ingress"][0]["ports"]
        return {number for port in ports for number in range(port["port"], port["endPort"] + 1)}

    internal = [service for service in SERVICES if service.name != "psp"]
    assert allowed_ports("callers") == {port for service in internal for port in service.public_ports}
    assert allowed_ports("operators") == {port for service in internal for port in service.admin_ports}
    assert {service.admin_http_port for service in SERVICES} <= allowed_ports("observers")
    assert not allowed_ports("observers") & {port for service in SERVICES for port in service.public_ports}


def test_tls_overlays_cover_every_service() -> None:
    tls_services = load_yaml("docker-compose.tls.yml")[0]["services"]
    component = load_yaml("k8s/components/tls/kustomization.yaml")[0]["patches"]
    patched = {item["target"]["name"]: item["patch"] for item in component if item["target"]["kind"] == "Deployment"}
    assert set(patched) == set(SERVICE_NAMES)
    for service in SERVICES:
        variable = f"{service.env_prefix}TLS_DIRECTORY"
        for name in compose_replicas(service.name):
            assert tls_services[name]["environment"] == {variable: "/secrets/tls"}
        assert f"{{name: {variable}, value: /tls}}" in patched[service.name]


def test_prometheus_tls_config_differs_only_in_tls() -> None:
    plain, with_tls = (load_yaml(f"deploy/observability/prometheus{tls}.yml")[0] for tls in ("", "-tls"))
    (job,) = with_tls["scrape_configs"]
    assert job.pop("scheme") == "https" and len(job.pop("tls_config")) == 3
    assert with_tls == plain


@pytest.mark.parametrize("path", ["docker-compose.yml", "k8s/overlays/dev/postgres.yaml"])
@pytest.mark.parametrize("setting", ["max_prepared_transactions", "default_statistics_target"])
def test_deployed_postgres_settings_match_the_local_ones(path: str, setting: str) -> None:
    assert f"- --{setting}={postgres.SETTINGS[setting]}\n" in (ROOT / path).read_text()
