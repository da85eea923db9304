"""Tests that the shop's deployment files are up to date, and that its services would work together in Compose."""

import json
import os
import re
import shutil
import subprocess
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
import yaml
from cryptography import x509

from dockyard_cli.deployment import find_changes
from shop.service_names import SERVICE_NAMES
from tests.repository.deploy.checkout_files import create_secrets
from tests.repository.deploy.deployed_settings import (
    accepts_host,
    check_development_access,
    check_peer_credentials,
    grpc_pairs,
    load_deployed_settings,
)
from tests.support.shop_system import SERVICES, SHOP

ROOT = Path(__file__).parents[3]
CONSOLE_PORT = 8100


@cache
def load_yaml(path: str) -> list[Any]:
    return list(yaml.safe_load_all((ROOT / path).read_text()))


def compose_service(service: str) -> dict[str, Any]:
    return dict(load_yaml("docker-compose.yml")[0]["services"][service])


def compose_environ(service: str) -> dict[str, str]:
    return {name: str(value) for name, value in compose_service(service)["environment"].items()}


def compose_replicas(service: str) -> list[str]:
    return [service] if SHOP.services[service].deploy.simulates else [service, f"{service}-2"]


def compose_aliases(service: str) -> dict[str, list[str]]:
    """Return a Compose service's additional host names in each of its networks."""
    return {
        name: item["aliases"] if item else []
        for name, item in compose_service(service)["networks"].items()
    }


def test_generated_files_are_up_to_date() -> None:
    stale = [str(path.relative_to(SHOP.root)) for path in find_changes(SHOP)]
    assert stale == [], "run `dockyard deploy generate` and commit the changes"


@pytest.mark.parametrize("file", ["docker-compose.yml", "deploy/docker-compose.tls.yml"])
def test_compose_creates_a_development_key(file: str, tmp_path: Path) -> None:
    _, _, _, *options = load_yaml(file)[0]["services"]["secrets"]["command"]
    secrets = create_secrets(tmp_path, *options)
    assert load_deployed_settings("order", compose_environ("order"), secrets).auth_development_key


@pytest.fixture
def dev_secrets(k8s: Path) -> Path:
    return k8s / "overlays/dev/secrets"


async def test_compose_services_accept_their_peers_and_the_cli(dev_secrets: Path) -> None:
    deployed = {
        name: load_deployed_settings(name, compose_environ(name), dev_secrets)
        for name in SERVICE_NAMES
    }
    check_peer_credentials(deployed, dev_secrets)
    await check_development_access(deployed, dev_secrets)


def test_compose_tls_variant_enables_tls_in_every_replica(dev_secrets: Path) -> None:
    overrides = load_yaml("deploy/docker-compose.tls.yml")[0]["services"]
    for service in SERVICE_NAMES:
        for replica in compose_replicas(service):
            environ = compose_environ(replica) | overrides[replica]["environment"]
            assert Path(
                load_deployed_settings(service, environ, dev_secrets).tls_directory, "tls.crt"
            ).is_file()


def scrape_job(file: str, service: str) -> dict[str, Any]:
    """Return the only job in a configuration of Prometheus that labels its targets with this service."""
    label = {"target_label": "service", "replacement": service}
    jobs = load_yaml(f"deploy/observability/{file}")[0]["scrape_configs"]
    (job,) = (job for job in jobs if label in job.get("relabel_configs", ()))
    return dict(job)


@pytest.mark.parametrize("file", ["prometheus.yml", "prometheus-tls.yml"])
@pytest.mark.parametrize("service", SERVICE_NAMES)
def test_prometheus_finds_the_admin_port_of_every_replica(service: str, file: str) -> None:
    job = scrape_job(file, service)
    assert {"target_label": "job", "replacement": "dockyard"} in job["relabel_configs"]

    (discovery,) = job["dns_sd_configs"]
    assert (discovery["type"], discovery["port"]) == ("A", SHOP.services[service].admin_http_port)

    (name,) = discovery["names"]
    for replica in compose_replicas(service):
        aliases = compose_aliases(replica)
        networks = [item for item in compose_aliases("prometheus") if name in aliases.get(item, ())]
        # A second network would make the replica a second target.
        assert networks == [f"{service}-data"]


@pytest.mark.parametrize("service", SERVICE_NAMES)
def test_prometheus_expects_a_name_that_the_certificate_has(
    service: str, dev_secrets: Path
) -> None:
    pem = (dev_secrets / service / "tls" / "tls.crt").read_bytes()
    extensions = x509.load_pem_x509_certificate(pem).extensions
    names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value

    server_name = scrape_job("prometheus-tls.yml", service)["tls_config"]["server_name"]
    assert server_name in names.get_values_for_type(x509.DNSName)


@pytest.mark.parametrize(
    "dockerfile",
    ["deploy/Dockerfile", "libs/dockyard_cli/generator/templates/project/Dockerfile.jinja"],
)
def test_a_new_database_volume_belongs_to_the_user_of_postgresql(dockerfile: str) -> None:
    """The image of PostgreSQL 18 lacks our data directory, so Docker would leave the volume to root."""
    postgres = compose_service("postgres")
    directory = postgres["environment"]["PGDATA"]
    assert f"postgres-data:{directory}" in postgres["volumes"]

    assert "config-files" in postgres["depends_on"]
    assert f"postgres-data:{directory}:ro" in compose_service("config-files")["volumes"]

    user, group = postgres["user"].split(":")
    assert f"install -d -o {user} -g {group} -m 700 {directory}" in (ROOT / dockerfile).read_text()


def test_the_console_reaches_the_admin_port_of_every_replica_and_publishes_none() -> None:
    console = compose_service("console")
    assert "ports" not in console and "front" not in console["networks"]
    urls = json.loads(console["environment"]["DOCKYARD_CONSOLE_ADMIN_URLS"])
    for service in SERVICES:
        for replica, url in zip(compose_replicas(service.name), urls[service.name], strict=True):
            aliases = compose_aliases(replica)
            hosts = [host for network in console["networks"] for host in aliases.get(network, ())]
            assert url in [f"http://{host}:{service.admin_http_port}" for host in hosts]


@pytest.mark.parametrize(("client", "server"), grpc_pairs())
def test_compose_peer_address_resolves_to_every_replica(client: str, server: str) -> None:
    for caller in compose_replicas(client):
        spec = SHOP.services[client]
        setting = spec.env_prefix + ("FOLLOWS" if server in spec.follows else "PEERS")
        host, _ = json.loads(compose_environ(caller)[setting])[server].split(":")
        for callee in compose_replicas(server):
            aliases = compose_aliases(callee)
            assert any(host in aliases.get(network, ()) for network in compose_aliases(caller)), (
                caller,
                callee,
            )


@pytest.mark.parametrize("service", SERVICE_NAMES)
async def test_compose_replicas_accept_all_their_http_names(
    service: str, dev_secrets: Path
) -> None:
    for replica in compose_replicas(service):
        settings = load_deployed_settings(service, compose_environ(replica), dev_secrets)
        for host in {replica}.union(*compose_aliases(replica).values()) - {
            f"{service}-grpc",
            f"{service}-public",
        }:
            assert await accepts_host(settings, host), host


def test_only_the_gateway_publishes_ports_of_services() -> None:
    replicas = [
        compose_service(name) for service in SERVICE_NAMES for name in compose_replicas(service)
    ]
    assert [replica["ports"] for replica in replicas if "ports" in replica] == []
    ports = compose_service("gateway")["ports"]
    public = {port for item in SERVICES for port in item.public_ports}
    assert {int(port.rsplit(":", 1)[1]) for port in ports} == {*public, CONSOLE_PORT}
    assert all(port.startswith("127.0.0.1:") for port in ports)


@pytest.mark.parametrize("file", ["envoy.yaml", "envoy-tls.yaml"])
def test_the_gateway_logs_no_url_and_no_header(file: str) -> None:
    """Envoy's default format has the path and the query, where sign-in links and confirmation pages have a secret."""
    (config,) = load_yaml(f"deploy/gateway/{file}")
    filters = [
        listener["filter_chains"][0]["filters"][0]
        for listener in config["static_resources"]["listeners"]
    ]
    logs = [
        log["typed_config"]
        for item in filters
        for log in item["typed_config"].get("access_log", ())
    ]
    formats = " ".join(log["log_format"]["text_format_source"]["inline_string"] for log in logs)
    assert set(re.findall(r"%((?:REQ|PATH|QUERY)[^%]*)%", formats)) == {"REQ(:METHOD)"}


@pytest.mark.parametrize("file", ["envoy.yaml", "envoy-tls.yaml"])
def test_the_gateway_routes_only_public_ports_to_every_replica(file: str) -> None:
    (config,) = load_yaml(f"deploy/gateway/{file}")
    clusters = config["static_resources"]["clusters"]
    endpoints = [
        cluster["load_assignment"]["endpoints"][0]["lb_endpoints"][0]["endpoint"]
        for cluster in clusters
    ]
    assert {tuple(endpoint["address"]["socket_address"].values()) for endpoint in endpoints} == {
        ("console.", CONSOLE_PORT),
        *(
            (f"{service.name}-public.", port)
            for service in SERVICES
            for port in service.public_ports
        ),
    }
    assert "admin" not in config
    networks = compose_service("gateway")["networks"]
    for service in SERVICE_NAMES:
        for aliases in map(compose_aliases, compose_replicas(service)):
            assert any(f"{service}-public" in aliases.get(network, ()) for network in networks)


def transitive_dependencies(service: str) -> set[str]:
    """Return the Compose services that `docker compose up SERVICE` starts."""
    return {service}.union(
        *(transitive_dependencies(name) for name in compose_service(service).get("depends_on", ()))
    )


def test_compose_containers_have_no_privileges() -> None:
    for name, container in load_yaml("docker-compose.yml")[0]["services"].items():
        assert (container["read_only"], container["cap_drop"], container.get("cap_add")) == (
            True,
            ["ALL"],
            None,
        ), name
    for name in (replica for service in SERVICE_NAMES for replica in compose_replicas(service)):
        assert int(compose_service(name)["user"].partition(":")[0]) > 0, name


@pytest.mark.parametrize(
    "file",
    [
        "docker-compose.yml",
        *sorted(f"deploy/{path.name}" for path in ROOT.glob("deploy/docker-compose*.yml")),
    ],
)
def test_compose_mounts_nothing_from_the_checkout(file: str) -> None:
    """The containers' users cannot read a checkout that was made with umask 027."""
    (config,) = load_yaml(file)
    mounts = [
        mount for container in config["services"].values() for mount in container.get("volumes", ())
    ]
    assert {mount.partition(":")[0] for mount in mounts} <= config.get("volumes", {}).keys()


def test_compose_isolates_containers_unless_the_user_opts_out() -> None:
    options = load_yaml("docker-compose.yml")[0]["networks"]["front"]["driver_opts"]
    assert options == {"com.docker.network.bridge.enable_icc": "${DOCKYARD_ENABLE_ICC:-false}"}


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
                key
                for key, item in services.items()
                if item["image"] == service["image"] and "build" in item
            )
            if name != builder:
                assert service.get("pull_policy") == "never", (
                    f"{name} would try to pull a locally built image"
                )
                assert name == "dockyard" or builder in transitive_dependencies(name), (
                    f"{name} can start without its image"
                )


def test_plain_compose_up_sends_spans_to_jaeger_and_seeds() -> None:
    services = load_yaml("docker-compose.yml")[0]["services"]
    assert [name for name in ("jaeger", "seed", "ready") if "profiles" in services[name]] == []
    assert services["ready"]["depends_on"]["seed"] == {
        "condition": "service_completed_successfully"
    }
    otlp_networks = {
        name
        for name, item in services["jaeger"]["networks"].items()
        if item and "jaeger-otlp" in item["aliases"]
    }
    for name in (replica for service in SERVICE_NAMES for replica in compose_replicas(service)):
        assert services[name]["environment"]["OTEL_EXPORTER_OTLP_ENDPOINT"].endswith(
            "-http://jaeger-otlp:4317}"
        )
        assert otlp_networks & set(services[name]["networks"]), f"{name} cannot reach Jaeger"


# A fake Docker client for which every pull succeeds. The digest is the SHA-256 of the image name.
FAKE_DOCKER_SCRIPT = """#!/bin/sh
[ "$1" = pull ] && echo "Digest: sha256:$(printf %s "$2" | sha256sum | cut -d' ' -f1)"
"""


def third_party_images() -> dict[str, str]:
    """Return the default third-party images of Compose and the Dockerfile, by the variable that overrides each one."""
    text = (ROOT / "docker-compose.yml").read_text() + (ROOT / "deploy/Dockerfile").read_text()
    return dict(re.findall(r"(\w+_IMAGE)(?::-|=)(docker\.io/[^}\s]+)", text))


def test_third_party_images_are_versioned_and_consistent() -> None:
    images = third_party_images()
    assert {"PYTHON_IMAGE", "POSTGRES_IMAGE", "REDIS_IMAGE"} < images.keys()
    assert [
        image for image in images.values() if not re.fullmatch(r"[\w./-]+:v?\d[\w.-]*", image)
    ] == []
    manifests = "".join(path.read_text() for path in (ROOT / "k8s").rglob("*.yaml"))
    assert set(re.findall(r"[iI]mage: (docker\.io/\S+)", manifests)) <= set(images.values())


@pytest.mark.parametrize("registry_available", [True, False])
def test_third_party_images_can_be_pinned_to_digests(
    tmp_path: Path, registry_available: bool
) -> None:
    client = tmp_path / "docker"
    client.write_text(FAKE_DOCKER_SCRIPT if registry_available else "#!/bin/sh\nexit 1\n")
    client.chmod(0o755)
    environ = {**os.environ, "DOCKER": str(client)}
    result = subprocess.run(
        [ROOT / "deploy/digests"], env=environ, capture_output=True, text=True, check=False
    )
    digests = {image: sha256(image.encode()).hexdigest() for image in third_party_images().values()}
    pinned = {
        f"{name}={image}@sha256:{digests[image]}" for name, image in third_party_images().items()
    }
    assert (result.returncode, set(result.stdout.split())) == (
        (0, pinned) if registry_available else (1, set())
    )
    assert result.stdout.startswith("\n"), (
        "the output would continue an unfinished last line of .env"
    )


def test_a_failed_pull_is_reported_and_selects_no_other_image(tmp_path: Path) -> None:
    shutil.copytree(ROOT / "deploy", tmp_path / "deploy", ignore=shutil.ignore_patterns("offline"))
    client = tmp_path / "docker"
    client.write_text("#!/bin/sh\necho 429 Too Many Requests >&2\nexit 1\n")
    client.chmod(0o755)
    environ = {"PATH": os.environ["PATH"], "DOCKER": str(client)}
    result = subprocess.run(
        [tmp_path / "deploy/images"], env=environ, capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stderr) == (1, "429 Too Many Requests\n")
    assert [*tmp_path.glob(".env*")] == []


def test_pinning_fails_if_it_cannot_read_one_of_the_files(tmp_path: Path) -> None:
    (tmp_path / "deploy").mkdir()
    shutil.copy(ROOT / "docker-compose.yml", tmp_path)
    script = shutil.copy(ROOT / "deploy/digests", tmp_path / "deploy")
    client = tmp_path / "docker"
    client.write_text(FAKE_DOCKER_SCRIPT)
    client.chmod(0o755)
    environ = {**os.environ, "DOCKER": str(client)}
    result = subprocess.run([script], env=environ, capture_output=True, text=True, check=False)
    assert result.returncode and not result.stdout
    assert "deploy/Dockerfile" in result.stderr


@pytest.mark.parametrize("service", SERVICE_NAMES)
def test_compose_gives_the_password_of_a_database_owner_only_to_setup_jobs(
    service: str, dev_secrets: Path
) -> None:
    password = (
        urlsplit((dev_secrets / f"{service}-owner/database_owner_url").read_text()).password or ""
    )
    assert [
        path.parent.name
        for path in dev_secrets.glob("*/*")
        if path.is_file() and password in path.read_text()
    ] == [f"{service}-owner"]
    holders = {
        name
        for name, container in load_yaml("docker-compose.yml")[0]["services"].items()
        if any(
            volume.startswith(f"{service}-owner-secrets:")
            for volume in container.get("volumes", ())
        )
    }
    assert holders == {"secrets", "databases", f"{service}-schema"}


def test_mounted_secrets_match_the_generated_ones(dev_secrets: Path) -> None:
    generated = {
        str(path.relative_to(dev_secrets)) for path in dev_secrets.glob("*/*") if path.is_file()
    }
    generated.remove("tools/authority.pem")
    generators = load_yaml("k8s/overlays/dev/secret-files.yaml")
    assert {
        path.removeprefix("secrets/") for item in generators for path in item["files"]
    } == generated
    for item in generators:
        owner = item["metadata"]["name"].removesuffix("-secrets")
        assert all(path.startswith(f"secrets/{owner}/") for path in item["files"]), owner
