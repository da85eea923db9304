"""Static checks of the overlays and the Helm chart, of the shop and of a new project."""

import json
import re
import shutil
import subprocess
from collections.abc import Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from dockyard.settings import InvalidSettingsError
from dockyard_cli import System
from shop.service_names import SERVICE_NAMES
from tests.repository.deploy.awkward_project import PACKAGE, VARIABLES, create_awkward_project
from tests.repository.deploy.checkout_files import copy_checkout, create_secrets, workflow_scripts
from tests.repository.deploy.deployed_settings import (
    accepts_host,
    check_development_access,
    check_peer_credentials,
    grpc_pairs,
    load_deployed_settings,
)
from tests.repository.deploy.helm_chart import (
    DEVELOPMENT,
    PRODUCTION,
    Manifest,
    example_values,
    render_chart,
)
from tests.repository.deploy.kubernetes_objects import (
    NetworkConnection,
    allowed_edges,
    app_name,
    environment,
    filter_by_kind,
    pod_templates,
    rules,
    service_deployments,
)
from tests.repository.deploy.varied_project import create_varied_project, write_missing_services
from tests.repository.docs.readme_blocks import quick_start_commands
from tests.support.shop_system import SHOP

ROOT = Path(__file__).parents[3]
VERSIONS = ("1.35", "1.36", "1.37")
OVERLAYS = ("dev", "prod", "dev-with-all", "project-dev", "project-prod")
# The values with which the chart is rendered.
RELEASES = {
    "chart-dev": example_values("development"),
    "chart-prod": example_values("managed-database"),
    "chart-cloudnative-pg-prod": example_values("cloudnative-pg"),
    "project-chart-dev": DEVELOPMENT,
    "project-chart-prod": PRODUCTION | {"autoscaling": {"enabled": True}},
}
# Kubernetes has no schemas for these.
CUSTOM_KINDS = {"HTTPRoute", "GRPCRoute", "ServiceMonitor", "PrometheusRule"}
# The dev overlay plus all components that it does not include.
ALL_COMPONENTS_OVERLAY = {
    "namespace": "dockyard",
    "resources": ["../dev"],
    "components": [f"../../components/{name}" for name in ("tls", "hpa", "observability")],
    "configMapGenerator": [
        {"name": "observability", "literals": ["otlp_endpoint=http://collector.observability:4317"]}
    ],
}
# The services' figures are the highest samples of the stage `growth`. PostgreSQL and Redis were measured in the Compose
# demo, with their page caches, and `reports` while it caught up with 20,000 events. The storefront was measured in
# the shop's tests.
PEAK_MEMORY_MIB = {
    "order": 188,
    "payment": 177,
    "inventory": 155,
    "shipping": 155,
    "psp": 172,
    "cart": 149,
    "reports": 169,
    "storefront": 166,
    "postgres": 581,
    "redis": 23,
}
MIGRATION_PEAK_MEMORY_MIB = 121
MAX_PEAK_SHARE = 0.7
# What the control plane, DNS and network pods of a kind cluster request.
KIND_SYSTEM_MILLICORES = 950
# An allowance for the same pods and the node's own processes.
SYSTEM_MEMORY_MIB = 1024
# The checkov findings that are accepted, with the reason for each.
ACCEPTED_FINDINGS = {
    "CKV_K8S_11": "no CPU limits: throttling pauses the event loop during a request, even if the node is idle",
    "CKV_K8S_15": "tags are immutable, so images need not be pulled again",
    "CKV_K8S_40": "any user id works, including one that the cluster assigns; the image's default is 65532",
    "CKV_K8S_43": "digests depend on your registry: add them with `kustomize edit set image`",
}


def run(*command: str, cwd: Path = ROOT) -> str:
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert result.returncode == 0, (
        f"{' '.join(command)}\n{result.stdout[-20_000:]}{result.stderr[-5_000:]}"
    )
    return result.stdout


@pytest.fixture(scope="session")
def project(tmp_path_factory: pytest.TempPathFactory) -> System:
    system = create_varied_project(tmp_path_factory.mktemp("project"))
    write_missing_services(Path(system.root))
    create_secrets(
        Path(system.root, "k8s/overlays/dev/secrets"), "--development-key", cwd=Path(system.root)
    )
    return system


@pytest.fixture(scope="session")
def tree(k8s: Path, project: System) -> Path:
    """Render each Kustomize overlay to a YAML file in the temporary copy of k8s/, and return that directory."""
    (k8s / "overlays/dev-with-all").mkdir()
    (k8s / "overlays/dev-with-all/kustomization.yaml").write_text(
        yaml.safe_dump(ALL_COMPONENTS_OVERLAY)
    )
    for overlay in OVERLAYS:
        directory = Path(project.root, "k8s") if overlay.startswith("project-") else k8s
        text = run(
            "kubectl", "kustomize", str(directory / "overlays" / overlay.removeprefix("project-"))
        )
        (k8s / f"{overlay}.yaml").write_text(text)
    return k8s


@pytest.fixture(params=[*OVERLAYS, *RELEASES])
def path(request: pytest.FixtureRequest, tree: Path, project: System) -> Path:
    """Return the file with the objects of an overlay, or with those of a release and its namespace."""
    path = tree / f"{request.param}.yaml"
    if not path.exists():
        directory = Path(project.root, "k8s") if request.param.startswith("project-") else tree
        namespace = yaml.safe_load((directory / "base/namespace.yaml").read_text())
        objects = render_chart(directory, RELEASES[request.param], namespace["metadata"]["name"])
        path.write_text(
            yaml.safe_dump_all(
                [namespace, *(item for item in objects if item["kind"] not in CUSTOM_KINDS)]
            )
        )
    return path


@pytest.fixture
def manifests(path: Path) -> Sequence[Manifest]:
    return load_manifests(path)


@pytest.fixture
def system(path: Path, project: System) -> System:
    return project if path.stem.startswith("project-") else SHOP


@cache
def load_manifests(path: Path) -> Sequence[Manifest]:
    return tuple(yaml.safe_load_all(path.read_text()))


def containers(pod: Manifest) -> Sequence[Manifest]:
    return [*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]]


def production_hosts(system: System) -> set[str]:
    return {
        service.host_name for service in system.services.values() if not service.deploy.simulates
    }


def test_readme_kubernetes_commands_work(tmp_path: Path) -> None:
    """Check that the README's Kubernetes commands work, without running `make` or using a cluster."""
    copy_checkout(tmp_path)
    prepare, create, load, make_secrets, apply = quick_start_commands("kubectl")
    assert (prepare, create) == ("make setup images", "kind create cluster")
    run(*make_secrets.split(), cwd=tmp_path)
    rendered = run(*apply.replace("apply -k", "kustomize").split(), cwd=tmp_path)
    assert {*load.removeprefix("kind load docker-image").split()} == {
        *re.findall(r"image: (\S+:local)", rendered)
    }


@pytest.mark.parametrize(("job", "program"), [("compose", "docker"), ("kind", "kubectl")])
def test_github_runs_the_deployments_of_the_readme(job: str, program: str) -> None:
    assert workflow_scripts(job)[0].splitlines() == quick_start_commands(program)


@pytest.mark.parametrize("path", ["prod", "chart-prod"], indirect=True)
def test_the_production_audit_reaches_only_dns_and_postgresql(
    manifests: Sequence[Manifest],
) -> None:
    audit = [*yaml.safe_load_all(run("kubectl", "kustomize", "k8s/overlays/prod-audit"))]
    assert {
        port for _, port in rules([*manifests, *audit], "egress", pod_templates(audit)["audit"])
    } == {53, 5432}


def test_every_service_is_deployed_except_simulators_in_production(
    path: Path, system: System
) -> None:
    every_host = {service.host_name for service in system.services.values()}
    expected = production_hosts(system) if path.stem.endswith("prod") else every_host
    assert service_deployments(load_manifests(path)).keys() == expected


@pytest.mark.parametrize(
    "version",
    [VERSIONS[0], *(pytest.param(item, marks=pytest.mark.sweep) for item in VERSIONS[1:])],
)
def test_manifests_match_the_kubernetes_schemas(path: Path, version: str) -> None:
    run("kubernetes-validate", "--strict", "--kubernetes-version", version, str(path))


def test_pods_meet_the_restricted_security_standard(manifests: Sequence[Manifest]) -> None:
    (namespace,) = filter_by_kind(manifests, "Namespace").values()
    assert namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "restricted"
    for name, pod in pod_templates(manifests).items():
        spec = pod["spec"]
        assert spec["securityContext"]["runAsNonRoot"] is True, name
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, name
        assert not {"hostNetwork", "hostPID", "hostIPC"} & set(spec), name
        assert {kind for volume in spec.get("volumes", ()) for kind in volume} <= {
            "name",
            "configMap",
            "emptyDir",
            "secret",
        }, name
        for container in containers(pod):
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }, name


def test_pods_have_resource_limits_and_no_cluster_access(manifests: Sequence[Manifest]) -> None:
    for name, pod in pod_templates(manifests).items():
        assert pod["spec"]["automountServiceAccountToken"] is False, name
        assert pod["spec"]["enableServiceLinks"] is False, name
        for container in containers(pod):
            resources = container["resources"]
            assert resources["requests"]["memory"] == resources["limits"]["memory"], name
            assert "cpu" in resources["requests"], name


@pytest.mark.parametrize("path", ["dev", "project-dev", "chart-dev"], indirect=True)
def test_a_rollout_in_development_fits_on_two_cpus(manifests: Sequence[Manifest]) -> None:
    millicores = {
        name: max(
            int(item["resources"]["requests"]["cpu"].removesuffix("m")) for item in containers(pod)
        )
        for name, pod in pod_templates(manifests).items()
    }
    replacements = sum(millicores[name] for name in service_deployments(manifests))
    assert KIND_SYSTEM_MILLICORES + sum(millicores.values()) + replacements <= 2000


@pytest.mark.parametrize("path", ["dev", "chart-dev"], indirect=True)
def test_a_rollout_in_development_fits_in_the_documented_memory(
    manifests: Sequence[Manifest],
) -> None:
    def to_mib(quantity: str) -> int:
        return int(quantity[:-2]) * {"Mi": 1, "Gi": 1024}[quantity[-2:]]

    mib = {
        name: max(to_mib(item["resources"]["requests"]["memory"]) for item in containers(pod))
        for name, pod in pod_templates(manifests).items()
    }
    # The nightly audit can wait until a rollout has ended.
    mib.pop("audit", None)
    replacements = sum(mib[name] for name in service_deployments(manifests))
    (gib,) = re.findall(r"minikube start .*--memory (\d+)g", (ROOT / "k8s/README.md").read_text())
    assert SYSTEM_MEMORY_MIB + sum(mib.values()) + replacements <= int(gib) * 1024


def test_memory_limits_leave_headroom_above_measured_peaks(manifests: Sequence[Manifest]) -> None:
    templates = pod_templates(manifests)
    for name in PEAK_MEMORY_MIB.keys() & templates.keys():
        for container in containers(templates[name]):
            peak = (
                MIGRATION_PEAK_MEMORY_MIB
                if container["name"] == "schema"
                else PEAK_MEMORY_MIB[name]
            )
            assert peak <= MAX_PEAK_SHARE * int(
                container["resources"]["limits"]["memory"].removesuffix("Mi")
            ), name


def test_services_have_startup_readiness_and_liveness_probes(manifests: Sequence[Manifest]) -> None:
    for name, item in service_deployments(manifests).items():
        container = item["spec"]["template"]["spec"]["containers"][0]
        probes = {
            probe: container[f"{probe}Probe"]["httpGet"]
            for probe in ("startup", "readiness", "liveness")
        }
        live, ready = {"path": "/healthz", "port": "http"}, {"path": "/readyz", "port": "http"}
        assert probes == {"startup": live, "readiness": ready, "liveness": live}, name


def test_grace_period_covers_graceful_shutdown(manifests: Sequence[Manifest]) -> None:
    for name, item in service_deployments(manifests).items():
        environ = environment(manifests, name)
        shutdown_delay, drain = (
            float(environ[f"DOCKYARD_{name.upper().replace('-', '_')}_{setting}_SECONDS"])
            for setting in ("SHUTDOWN_DELAY", "DRAIN")
        )
        assert shutdown_delay > 0
        assert (
            item["spec"]["template"]["spec"]["terminationGracePeriodSeconds"]
            > shutdown_delay + 2 * drain
        ), name


def test_rollout_migrates_first_and_has_no_unavailable_pods(manifests: Sequence[Manifest]) -> None:
    for item in service_deployments(manifests).values():
        first, *others = item["spec"]["template"]["spec"]["initContainers"]
        container = item["spec"]["template"]["spec"]["containers"][0]
        assert (first["args"], others) == ([*container["args"], "migrate"], [])
        assert (first["image"], first["envFrom"]) == (container["image"], container["envFrom"])
        assert item["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}


@pytest.mark.parametrize("path", [*OVERLAYS, "chart-prod", "project-chart-prod"], indirect=True)
def test_deployments_leave_the_replica_count_to_the_autoscaler(
    manifests: Sequence[Manifest], system: System
) -> None:
    scaled = {
        item["spec"]["scaleTargetRef"]["name"]
        for item in filter_by_kind(manifests, "HorizontalPodAutoscaler").values()
    }
    assert scaled in (set(), production_hosts(system))
    # With `replicas` set, each `kubectl apply` would override the autoscaler or a manual scaling.
    assert [
        name for name, item in service_deployments(manifests).items() if "replicas" in item["spec"]
    ] == []


def test_services_have_disruption_budgets_and_topology_spread(
    manifests: Sequence[Manifest],
) -> None:
    budgets = filter_by_kind(manifests, "PodDisruptionBudget")
    for name, item in service_deployments(manifests).items():
        selector = item["spec"]["selector"]
        assert budgets[name]["spec"]["maxUnavailable"] == 1
        assert budgets[name]["spec"]["selector"] == selector
        (spread,) = item["spec"]["template"]["spec"]["topologySpreadConstraints"]
        assert spread["labelSelector"] == selector


def test_every_service_targets_existing_container_ports(manifests: Sequence[Manifest]) -> None:
    by_label = {app_name(pod): pod for pod in pod_templates(manifests).values()}
    for name, service in filter_by_kind(manifests, "Service").items():
        pod = by_label[service["spec"]["selector"]["app.kubernetes.io/name"]]
        ports = {
            item["name"]: item["containerPort"] for item in pod["spec"]["containers"][0]["ports"]
        }
        assert {
            item["targetPort"]: item["port"] for item in service["spec"]["ports"]
        }.items() <= ports.items(), name
        assert (service["spec"].get("clusterIP") == "None") == name.endswith(("-grpc", "-admin")), (
            name
        )


def test_admin_and_internal_ports_are_not_in_the_public_service(
    manifests: Sequence[Manifest], system: System
) -> None:
    services = filter_by_kind(manifests, "Service")
    for service in system.services.values():
        if service.host_name in services:
            assert {port["port"] for port in services[service.host_name]["spec"]["ports"]} == set(
                service.public_ports
            )


@pytest.mark.parametrize("overlay", ["dev", "dev-with-all"])
async def test_development_services_accept_their_peers_and_the_cli(
    tree: Path, overlay: str
) -> None:
    manifests, secrets = load_manifests(tree / f"{overlay}.yaml"), tree / "overlays/dev/secrets"
    deployed = {
        name: load_deployed_settings(name, environment(manifests, name), secrets)
        for name in SERVICE_NAMES
    }
    check_peer_credentials(deployed, secrets)
    await check_development_access(deployed, secrets)
    for settings in deployed.values():
        assert settings.host == "0.0.0.0"  # noqa: S104
        assert bool(settings.tls_directory) == (overlay != "dev")


async def test_production_services_accept_their_peers_once_the_issuer_is_set(tree: Path) -> None:
    manifests, secrets = load_manifests(tree / "prod.yaml"), tree / "overlays/prod/secrets"
    deployed = {}
    for name in service_deployments(manifests):
        environ = environment(manifests, name)
        with pytest.raises(InvalidSettingsError, match="AUTH_ISSUER: must be the https URL"):
            load_deployed_settings(name, environ, secrets)
        environ[f"{SHOP.services[name].env_prefix}AUTH_ISSUER"] = "https://login.example.com"
        deployed[name] = load_deployed_settings(name, environ, secrets)
        development_key = (
            tree / "overlays/dev/secrets" / name / "auth_development_key"
        ).read_text()
        environ[f"{SHOP.services[name].env_prefix}AUTH_DEVELOPMENT_KEY"] = development_key
        with pytest.raises(InvalidSettingsError, match="AUTH_DEVELOPMENT_KEY: not allowed"):
            load_deployed_settings(name, environ, secrets)
        for host in (
            f"{name}.example.com",
            f"{name}.dockyard",
            f"{name}-admin.dockyard.svc.cluster.local",
        ):
            assert await accepts_host(deployed[name], host), host
        # A namespace can have the name of a top-level domain, such as `shop`.
        assert not await accepts_host(deployed[name], "attacker.dockyard")
    check_peer_credentials(deployed, secrets)


def test_peer_addresses_are_services_on_the_internal_ports(
    manifests: Sequence[Manifest], system: System
) -> None:
    for client, server in grpc_pairs(system):
        caller = system.services[client]
        setting = caller.env_prefix + ("FOLLOWS" if server in caller.follows else "PEERS")
        addresses = json.loads(environment(manifests, caller.host_name)[setting])
        host, port = addresses[server].split(":")
        spec = filter_by_kind(manifests, "Service")[host]["spec"]
        assert spec["selector"] == {"app.kubernetes.io/name": system.services[server].host_name}
        assert [(item["port"], item["targetPort"]) for item in spec["ports"]] == [
            (int(port), "internal-grpc")
        ]


@pytest.mark.parametrize(
    ("overlay", "endpoint"),
    [
        ("dev", "http://jaeger:4317"),
        ("prod", "http://collector.observability:4317"),
        ("dev-with-all", "http://collector.observability:4317"),
    ],
)
def test_every_service_exports_spans(tree: Path, overlay: str, endpoint: str) -> None:
    manifests = load_manifests(tree / f"{overlay}.yaml")
    assert {
        environment(manifests, name)["OTEL_EXPORTER_OTLP_ENDPOINT"]
        for name in service_deployments(manifests)
    } == {endpoint}


def test_the_development_console_follows_the_components(tree: Path) -> None:
    plain, with_all = (
        environment(load_manifests(tree / f"{name}.yaml"), "console")
        for name in ("dev", "dev-with-all")
    )
    assert plain["DOCKYARD_CONSOLE_JAEGER_URL"] == "http://127.0.0.1:16686"
    assert with_all == plain | {"DOCKYARD_TLS_DIRECTORY": "/tls"}


def test_only_the_migration_gets_the_password_of_the_database_owner(
    manifests: Sequence[Manifest],
) -> None:
    for name, item in service_deployments(manifests).items():
        spec = item["spec"]["template"]["spec"]
        (owner,) = (
            volume
            for volume in spec["volumes"]
            if "-owner-" in volume.get("secret", {}).get("secretName", "")
        )
        migration, service = (
            {mount["name"]: mount["mountPath"] for mount in container["volumeMounts"]}
            for container in (*spec["initContainers"], *spec["containers"])
        )
        assert migration.keys() & service.keys() == {"secrets"}, name
        assert [variable["value"] for variable in spec["initContainers"][0]["env"]] == [
            f"{migration[owner['name']]}/database_owner_url"
        ]


@pytest.mark.parametrize("path", OVERLAYS, indirect=True)
def test_referenced_secrets_accounts_and_volumes_exist(manifests: Sequence[Manifest]) -> None:
    # The user creates the certificates, and in production also the services' secrets.
    secrets = {f"{name}-tls" for name in (*service_deployments(manifests), "tools")}
    secrets |= set(filter_by_kind(manifests, "Secret")) or {
        f"{name}{part}-secrets"
        for name in service_deployments(manifests)
        for part in ("", "-owner")
    }
    for name, pod in pod_templates(manifests).items():
        mounted = {
            volume["secret"]["secretName"]
            for volume in pod["spec"]["volumes"]
            if "secret" in volume
        }
        assert mounted <= secrets, name
        account = pod["spec"].get("serviceAccountName")
        assert account is None or account in filter_by_kind(manifests, "ServiceAccount")
        for container in containers(pod):
            assert {mount["name"] for mount in container["volumeMounts"]} <= {
                volume["name"]
                for volume in (
                    *pod["spec"]["volumes"],
                    *(({"name": "data"},) if name == "postgres" else ()),
                )
            }


def comparable_objects(manifests: Sequence[Manifest]) -> dict[tuple[str, str], Any]:
    """Return the objects by kind and name, without the differences that are intended between kustomize and Helm."""
    # Kustomize appends a hash to the names of ConfigMaps and Secrets, and the chart its revision to that of a Job.
    text = json.dumps(manifests).replace('"databases-1"', '"databases"')
    for name in filter_by_kind(manifests, "ConfigMap", "Secret"):
        text = text.replace(name, re.sub(r"-[a-z0-9]{10}$", "", name))
    objects = {(item["kind"], item["metadata"]["name"]): item for item in json.loads(text)}
    for (kind, _), item in objects.items():
        for key, value in item.get("data", {}).items():
            item["data"][key] = set(value.split(",")) if key.endswith("ALLOWED_HOSTS") else value
        if kind in ("Deployment", "Job"):
            item["spec"].pop("replicas", None)
            item["spec"].pop("ttlSecondsAfterFinished", None)
            item["spec"]["template"]["metadata"].pop("annotations", None)
    return {key: item for key, item in objects.items() if key[0] not in ("Namespace", "Secret")}


@pytest.mark.parametrize("overlay", ["dev", "prod", "project-dev", "project-prod"])
def test_the_chart_has_the_same_objects_as_the_overlays(
    tree: Path, project: System, overlay: str
) -> None:
    k8s = Path(project.root, "k8s") if overlay.startswith("project-") else tree
    name = overlay.removeprefix("project-")
    # The overlay without the components that the chart does not have.
    copy = shutil.copytree(k8s / "overlays" / name, k8s / "overlays" / f"{name}-as-chart")
    kustomization = yaml.safe_load((copy / "kustomization.yaml").read_text())
    kustomization["components"] = kustomization["components"][:1]
    text = yaml.safe_dump(kustomization).replace(
        "REPLACE_WITH_YOUR_ISSUER_URL", "https://login.example.com"
    )
    (copy / "kustomization.yaml").write_text(text)
    expected = comparable_objects([*yaml.safe_load_all(run("kubectl", "kustomize", str(copy)))])
    expected.pop(("ConfigMap", "observability"), None)

    image = {
        "repository": kustomization["images"][0]["newName"],
        "tag": kustomization["images"][0]["newTag"],
    }
    values = (
        DEVELOPMENT
        if name == "dev"
        else PRODUCTION | {"image": image, "autoscaling": {"enabled": True}}
    )
    objects = render_chart(k8s, values, kustomization["namespace"])
    assert (
        comparable_objects(
            [item for item in objects if not item["metadata"]["name"].startswith("helm-")]
        )
        == expected
    )


def expected_edges(system: System) -> set[NetworkConnection]:
    """Return the connections that a development deployment needs, as (source, destination, port)."""
    edges = {("tools", "postgres", 5432), ("console", "postgres", 5432)}
    for service in system.services.values():
        host = service.host_name
        edges |= {(host, "postgres", 5432), (host, "jaeger", 4317)}
        edges |= {("console", host, service.http_port), ("console", host, service.admin_http_port)}
        edges |= {(host, "redis", 6379)} if service.uses_redis else set()
        edges |= (
            {("seed", host, service.http_port)}
            if system is SHOP and host in production_hosts(system)
            else set()
        )
        for peer in system.services.values():
            if peer.name in (*system.grpc_peers(service.name), *service.follows):
                edges.add((host, peer.host_name, peer.internal_grpc_port))
            if peer.name in service.http_peers:
                edges.add((host, peer.host_name, peer.http_port))
    return edges


@pytest.mark.parametrize("path", ["dev", "dev-with-all", "project-dev"], indirect=True)
def test_network_policies_allow_only_the_required_traffic(
    manifests: Sequence[Manifest], system: System
) -> None:
    default_deny = filter_by_kind(manifests, "NetworkPolicy")["default-deny"]["spec"]
    assert default_deny == {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    assert (
        {*allowed_edges(manifests, "egress")}
        == {*allowed_edges(manifests, "ingress")}
        == expected_edges(system)
    )


def test_only_dns_is_allowed_at_any_address(manifests: Sequence[Manifest]) -> None:
    """A resolver on the node matches no selector, and with Cilium it may match no `ipBlock` either."""
    for name, pod in pod_templates(manifests).items():
        assert {port for peer, port in rules(manifests, "egress", pod) if not peer} == {53}, name


def test_egress_rules_have_no_named_ports(manifests: Sequence[Manifest]) -> None:
    """Older versions of Cilium skip the rule if any two pods in the cluster give the name different numbers."""
    for name, pod in pod_templates(manifests).items():
        assert [
            port for _, port in rules(manifests, "egress", pod) if isinstance(port, str)
        ] == [], name


def test_other_namespaces_reach_only_their_ports(
    manifests: Sequence[Manifest], system: System
) -> None:
    pods = pod_templates(manifests)
    for service in (service for service in system.services.values() if service.host_name in pods):
        reached = {
            (peer["namespaceSelector"]["matchLabels"]["dockyard"], port)
            for peer, port in rules(manifests, "ingress", pods[service.host_name])
            if "namespaceSelector" in peer and port in service.ports
        }
        expected = {("observers", service.admin_http_port)}
        if not service.deploy.simulates:
            expected |= {("callers", port) for port in service.public_ports}
            expected |= {("operators", port) for port in service.admin_ports}
        assert reached == expected


@pytest.mark.parametrize(
    ("path", "service", "ports"),
    [
        ("dev", "payment", []),
        ("prod", "inventory", [443, 5432, 6379]),
        ("prod", "payment", [443, 443, 5432, 6379]),
        ("project-dev", "gift-cards", [8443]),
        ("project-prod", "mail", [443, 5432]),
    ],
    indirect=["path"],
)
def test_services_leave_the_cluster_only_for_their_servers_issuer_and_external_peers(
    manifests: Sequence[Manifest], service: str, ports: list[int]
) -> None:
    egress = rules(manifests, "egress", pod_templates(manifests)[service])
    assert sorted(port for peer, port in egress if "ipBlock" in peer) == ports


@pytest.mark.sweep_except("dev", "chart-prod")
@pytest.mark.parametrize(
    "path", ["dev", "prod", "dev-with-all", "chart-dev", "chart-prod"], indirect=True
)
def test_checkov_reports_only_accepted_findings(path: Path) -> None:
    result = subprocess.run(
        [
            "checkov",
            "--framework",
            "kubernetes",
            "--compact",
            "--quiet",
            "--output",
            "json",
            "--file",
            str(path),
        ],
        capture_output=True,
        text=True,
        check=False,
    )
    findings = json.loads(result.stdout)["results"]["failed_checks"]
    # The pod of `helm test` runs to completion, so it needs no probes.
    findings = [
        item
        for item in findings
        if not (item["resource"].endswith("helm-test") and "Probe" in item["check_name"])
    ]
    assert {
        item["check_id"]: item["check_name"] for item in findings
    }.keys() == ACCEPTED_FINDINGS.keys()


@pytest.mark.parametrize("tool", ["kustomize", "helm"])
def test_the_values_in_dockyard_toml_arrive_unchanged(tmp_path: Path, tool: str) -> None:
    create_awkward_project(tmp_path)
    if tool == "helm":
        manifests = render_chart(tmp_path / "k8s", PRODUCTION)
    else:
        text = run("kubectl", "kustomize", "k8s/overlays/prod", cwd=tmp_path)
        manifests = [*yaml.safe_load_all(text)]

    pod = filter_by_kind(manifests, "Deployment")["trips"]["spec"]["template"]["spec"]
    container = pod["containers"][0]
    config_map = filter_by_kind(manifests, "ConfigMap")[
        container["envFrom"][0]["configMapRef"]["name"]
    ]

    assert config_map["data"].items() >= VARIABLES.items()
    assert container["args"] == [PACKAGE]
