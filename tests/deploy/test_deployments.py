"""What docker-compose.yml and k8s/ tell the services is what their settings ask for, and the ports are theirs."""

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

from dockyard.local import postgres
from dockyard.secrets import Secrets, Servers
from libs.topology import NAMES, SERVICES, TALKING, Service
from tests.transcripts.test_settings import SERVICES as SETTINGS

ROOT = Path(__file__).parents[2]
OVERLAYS = ("dev", "prod")
FOR_SERVICES = {service.name: service for service in SERVICES}


@cache
def documents(path: str) -> list[dict[str, Any]]:
    return list(yaml.safe_load_all((ROOT / path).read_text()))


def compose(service: str) -> dict[str, Any]:
    return dict(documents("docker-compose.yml")[0]["services"][service])


def directory(service: str) -> str:
    """Where its manifests are: the card processor's stand-in is no part of the platform."""
    return "k8s/psp" if service == "psp" else "k8s/base"


def manifest(service: str, kind: str, name: str = "") -> dict[str, Any]:
    wanted = (kind, name or service)
    found = documents(f"{directory(service)}/{service}.yaml")
    return next(one for one in found if (one["kind"], one["metadata"]["name"]) == wanted)


def in_kubernetes(service: str, overlay: str) -> dict[str, str]:
    """The variables of its file, and what the overlay adds to them."""
    lines = (ROOT / directory(service) / f"{service}.env").read_text().splitlines()
    for generator in documents(f"k8s/overlays/{overlay}/kustomization.yaml")[0]["configMapGenerator"]:
        if generator["name"] == service:
            lines += generator["literals"]
    return dict(line.split("=", 1) for line in lines)


def deployments() -> Iterator[tuple[str, str, dict[str, str]]]:
    """(where, service, its variables)"""
    for service in NAMES:
        yield "docker-compose.yml", service, {k: str(v) for k, v in compose(service)["environment"].items()}
        for overlay in OVERLAYS:
            if (overlay, service) != ("prod", "psp"):
                yield f"k8s/overlays/{overlay}", service, in_kubernetes(service, overlay)


CASES = [pytest.param(service, given, id=f"{where}-{service}") for where, service, given in deployments()]


@pytest.mark.parametrize(("service", "given"), CASES)
def test_every_setting_that_must_be_set_is_and_none_is_unknown(service: str, given: dict[str, str]) -> None:
    fields = SETTINGS[service].model_fields
    prefix = FOR_SERVICES[service].prefix
    ours = [name for name in given if name not in (*vars(otel).values(), "no_proxy")]
    assert [name for name in ours if not name.startswith(prefix)] == []
    named = {name.removeprefix(prefix).lower().removesuffix("_file") for name in ours}
    assert named - set(fields) == set()
    assert {name for name, field in fields.items() if field.is_required()} - named == set()


@pytest.mark.parametrize(("service", "given"), CASES)
def test_services_listen_and_find_each_other_on_the_ports_that_are_theirs(service: str, given: dict[str, str]) -> None:
    one = FOR_SERVICES[service]
    for field in ("http_port", "grpc_port", "admin_http_port", "admin_grpc_port"):
        assert int(given.get(f"{one.prefix}{field.upper()}", 0)) == getattr(one, field)
    for field, (peer, by_grpc) in (one.peers or {}).items():
        address = given[f"{one.prefix}{field.upper()}"]
        if "example.com" not in address:
            port = FOR_SERVICES[peer].grpc_port if by_grpc else FOR_SERVICES[peer].http_port
            assert address.removeprefix("http://").startswith(peer) and address.endswith(f":{port}")


@pytest.mark.parametrize("service", SERVICES, ids=NAMES)
def test_containers_have_the_same_ports_and_the_same_memory_everywhere(service: Service) -> None:
    container = manifest(service.name, "Deployment")["spec"]["template"]["spec"]["containers"][0]
    assert {port["containerPort"] for port in container["ports"]} == set(service.ports)
    there = compose(service.name)
    assert container["resources"]["limits"]["memory"].removesuffix("Mi") == there["mem_limit"].removesuffix("m")


@pytest.mark.parametrize("service", SERVICES, ids=NAMES)
def test_callers_are_not_led_to_the_ports_for_operators(service: Service) -> None:
    published = {int(port.rsplit(":", 1)[1]) for port in compose(service.name)["ports"]}
    led = {
        name: {port["port"] for port in manifest(service.name, "Service", name)["spec"]["ports"]}
        for name in (service.name, f"{service.name}-admin")
    }
    assert published == led[service.name] == set(service.callers_ports)
    assert led[f"{service.name}-admin"] == set(service.admin_ports)


def started_with(service: str) -> set[str]:
    """Return the Compose services that `docker compose up SERVICE` starts."""
    return {service}.union(*(started_with(name) for name in compose(service).get("depends_on", ())))


def test_compose_builds_each_image_once() -> None:
    """Concurrent builds of one tag fail on the containerd image store with "image already exists"."""
    services = documents("docker-compose.yml")[0]["services"]
    built = [service["image"] for service in services.values() if "build" in service]
    assert len(built) == len(set(built))
    for name, service in services.items():
        if "DOCKYARD_IMAGE" in service["image"]:
            (builder,) = (key for key, one in services.items() if one["image"] == service["image"] and "build" in one)
            if name != builder:
                assert service.get("pull_policy") == "never", f"{name} looks for a local image in a registry"
                assert name == "dockyard" or builder in started_with(name), f"{name} can start without its image"


def test_plain_compose_up_sends_spans_to_jaeger_and_seeds() -> None:
    services = documents("docker-compose.yml")[0]["services"]
    assert [name for name in ("jaeger", "seed", "ready") if "profiles" in services[name]] == []
    assert services["ready"]["depends_on"]["seed"] == {"condition": "service_completed_successfully"}
    receiving = {
        name for name, one in services["jaeger"]["networks"].items() if one and "jaeger-otlp" in one["aliases"]
    }
    for name in {*NAMES, *(f"{name}-2" for name in TALKING)}:
        assert services[name]["environment"]["OTEL_EXPORTER_OTLP_ENDPOINT"].endswith("-http://jaeger-otlp:4317}")
        assert receiving & set(services[name]["networks"]), f"{name} cannot reach Jaeger"


def test_jaeger_has_the_same_configuration_in_compose_and_kubernetes() -> None:
    assert documents("k8s/components/jaeger/config.yaml") == documents("deploy/observability/jaeger.yaml")


# A client whose registry has every image, under a digest that tells which one it was asked for.
CLIENT = """#!/bin/sh
[ "$1" = pull ] && echo "Digest: sha256:$(printf %s "$2" | sha256sum | cut -d' ' -f1)"
"""


def images_of_others() -> dict[str, str]:
    """By the variable that names another."""
    return dict(re.findall(r"\$\{(\w+_IMAGE):-(docker\.io/[^}]+)\}", (ROOT / "docker-compose.yml").read_text()))


def test_images_of_others_have_a_version_and_are_the_same_everywhere() -> None:
    images = images_of_others()
    assert {"PYTHON_IMAGE", "POSTGRES_IMAGE", "REDIS_IMAGE"} < images.keys()
    assert [image for image in images.values() if not re.fullmatch(r"[\w./-]+:v?\d[\w.-]*", image)] == []
    manifests = "".join(path.read_text() for path in (ROOT / "k8s").rglob("*.yaml"))
    assert set(re.findall(r"image: (docker\.io/\S+)", manifests)) <= set(images.values())
    assert f"ARG BASE={images['PYTHON_IMAGE']}\n" in (ROOT / "deploy/Dockerfile").read_text()


@pytest.mark.parametrize("there", [True, False])
def test_images_of_others_can_be_pinned_to_their_digests(tmp_path: Path, there: bool) -> None:
    client = tmp_path / "docker"
    client.write_text(CLIENT if there else "#!/bin/sh\nexit 1\n")
    client.chmod(0o755)
    environ = {**os.environ, "DOCKER": str(client)}
    done = subprocess.run([ROOT / "deploy/digests"], env=environ, capture_output=True, text=True, check=False)
    digests = {image: sha256(image.encode()).hexdigest() for image in images_of_others().values()}
    pinned = {f"{name}={image}@sha256:{digests[image]}" for name, image in images_of_others().items()}
    assert (done.returncode, set(done.stdout.splitlines())) == ((0, pinned) if there else (1, set()))


def test_every_secret_that_is_made_is_handed_over_and_no_other(tmp_path: Path) -> None:
    made = {str(path.relative_to(tmp_path)) for path in Secrets(tmp_path).make(Servers("postgres:5432", "redis:6379"))}
    generators = documents("k8s/overlays/dev/kustomization.yaml")[0]["secretGenerator"]
    assert {path.removeprefix("secrets/") for one in generators for path in one["files"]} == made
    for one in generators:
        owner = one["name"].removesuffix("-secrets")
        assert all(path.startswith(f"secrets/{owner}/") for path in one["files"]), one["name"]
    for _, service, given in deployments():
        files = {f"{service}{path.removeprefix('/secrets')}" for name, path in given.items() if name.endswith("_FILE")}
        assert files == {path for path in made if path.startswith(f"{service}/")}


def test_each_namespace_outside_reaches_what_is_for_it() -> None:
    policies = {one["metadata"]["name"]: one for one in documents("k8s/components/network-policy/network-policy.yaml")}

    def let_in(policy: str) -> set[int]:
        ports = policies[policy]["spec"]["ingress"][0]["ports"]
        return {number for port in ports for number in range(port["port"], port["endPort"] + 1)}

    inside = [service for service in SERVICES if service.name != "psp"]
    assert let_in("callers") == {port for service in inside for port in service.callers_ports}
    assert let_in("operators") == {port for service in inside for port in service.admin_ports}
    assert {service.admin_http_port for service in SERVICES} <= let_in("observers")
    assert not let_in("observers") & {port for service in SERVICES for port in service.callers_ports}


def test_certificates_are_for_every_service_or_for_none() -> None:
    all_services = documents("docker-compose.yml")[0]["services"]
    more = documents("docker-compose.tls.yml")[0]["services"]
    component = documents("k8s/components/tls/kustomization.yaml")[0]["patches"]
    patched = {one["target"]["name"]: one["patch"] for one in component if one["target"]["kind"] == "Deployment"}
    assert set(patched) == set(NAMES)
    for service in SERVICES:
        variable = f"{service.prefix}TLS_DIRECTORY"
        # Of most there is a second process.
        for name in {service.name, f"{service.name}-2"} & all_services.keys():
            assert more[name]["environment"] == {variable: "/secrets/tls"}
        assert f"{{name: {variable}, value: /tls}}" in patched[service.name]


def test_prometheus_looks_the_same_way_with_a_certificate() -> None:
    plain, secret = (documents(f"deploy/observability/prometheus{tls}.yml")[0] for tls in ("", "-tls"))
    (job,) = secret["scrape_configs"]
    assert job.pop("scheme") == "https" and len(job.pop("tls_config")) == 3
    assert secret == plain


@pytest.mark.parametrize("path", ["docker-compose.yml", "k8s/overlays/dev/postgres.yaml"])
@pytest.mark.parametrize("setting", ["max_prepared_transactions", "default_statistics_target"])
def test_postgres_prepares_and_analyses_as_the_local_one_does(path: str, setting: str) -> None:
    assert f"- --{setting}={postgres.SETTINGS[setting]}\n" in (ROOT / path).read_text()
