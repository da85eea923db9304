"""Static checks of the built Kubernetes overlays, which need no cluster. Run them with `make k8s-check`."""

import json
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from dockyard.runtime.settings import InvalidSettingsError
from shop.service_names import MESSAGING_SERVICES, SERVICE_NAMES
from tests.deploy.deployed_settings import (
    accepts_host,
    check_development_access,
    check_peer_credentials,
    grpc_pairs,
    load_deployed_settings,
)
from tests.e2e.test_readme import quick_start_commands
from tests.shop_system import SERVICES, SHOP

ROOT = Path(__file__).parents[2]
VERSIONS = ("1.35", "1.36", "1.37")
OVERLAYS = ("dev", "prod", "dev-with-all")
# The dev overlay plus all components that it does not include.
ALL_COMPONENTS_OVERLAY = {
    "namespace": "dockyard",
    "resources": ["../dev"],
    "components": [f"../../components/{name}" for name in ("tls", "hpa", "observability")],
}
# Measured under a load that saturated the platform.
PEAK_MEMORY_MIB = {"order": 93, "payment": 97, "inventory": 85, "shipping": 85, "psp": 69, "postgres": 335, "redis": 7}
MIGRATION_PEAK_MEMORY_MIB = 121
PEAK_SHARE_MAX = 0.7
# The Secrets that the prod overlay expects but does not generate.
EXTERNAL_SECRETS = {f"{name}-secrets" for name in ("order", "payment", "inventory", "shipping")}
CERTIFICATES = {f"{name}-tls" for name in SERVICE_NAMES}
# The checkov findings that are accepted, with the reason for each.
ACCEPTED_FINDINGS = {
    "CKV_K8S_11": "no CPU limits: throttling pauses the event loop during a request, even if the node is idle",
    "CKV_K8S_15": "tags are immutable, so images need not be pulled again",
    "CKV_K8S_40": "any user id works, including one that the cluster assigns; the image's default is 65532",
    "CKV_K8S_43": "digests depend on your registry: add them with `kustomize edit set image`",
}

Manifest = dict[str, Any]
NetworkConnection = tuple[str, str, int]


def run(*command: str, cwd: Path = ROOT) -> str:
    result = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{' '.join(command)}\n{result.stdout[-20_000:]}{result.stderr[-5_000:]}"
    return result.stdout


@pytest.fixture(scope="session")
def tree(k8s: Path) -> Path:
    """Render each Kustomize overlay to a YAML file in the temporary copy of k8s/, and return that directory."""
    (k8s / "overlays/dev-with-all").mkdir()
    (k8s / "overlays/dev-with-all/kustomization.yaml").write_text(yaml.safe_dump(ALL_COMPONENTS_OVERLAY))
    for overlay in OVERLAYS:
        (k8s / f"{overlay}.yaml").write_text(run("kubectl", "kustomize", str(k8s / "overlays" / overlay)))
    return k8s


@pytest.fixture(params=OVERLAYS)
def path(request: pytest.FixtureRequest, tree: Path) -> Path:
    return tree / f"{request.param}.yaml"


@pytest.fixture
def manifests(path: Path) -> Sequence[Manifest]:
    return load_manifests(path)


@cache
def load_manifests(path: Path) -> Sequence[Manifest]:
    return tuple(yaml.safe_load_all(path.read_text()))


def filter_by_kind(manifests: Sequence[Manifest], *kinds: str) -> Mapping[str, Manifest]:
    return {item["metadata"]["name"]: item for item in manifests if item["kind"] in kinds}


def pod_templates(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    """Return the pod template of each workload, by workload name."""
    templates = {}
    for name, item in filter_by_kind(manifests, "Deployment", "StatefulSet", "Job", "CronJob").items():
        spec = item["spec"]["jobTemplate"]["spec"] if item["kind"] == "CronJob" else item["spec"]
        templates[name] = spec["template"]
    return templates


def containers(pod: Manifest) -> Sequence[Manifest]:
    return [*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]]


def service_deployments(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    return {name: item for name, item in filter_by_kind(manifests, "Deployment").items() if name in SERVICE_NAMES}


def app_name(pod: Manifest) -> str:
    return str(pod["metadata"]["labels"]["app.kubernetes.io/name"])


def test_readme_kubernetes_commands_work(tmp_path: Path) -> None:
    """Check that the README's Kubernetes commands work, without running `make` or applying the manifests."""
    shutil.copytree(ROOT / "k8s", tmp_path / "k8s", ignore=shutil.ignore_patterns("secrets"))
    shutil.copy(ROOT / "dockyard.toml", tmp_path)
    for name in (".venv", "services"):
        (tmp_path / name).symlink_to(ROOT / name)
    prepare, make_secrets, apply = quick_start_commands("kubectl")
    assert prepare == "make setup images"
    run(*make_secrets.split(), cwd=tmp_path)
    assert "kind: Deployment" in run(*apply.replace("apply -k", "kustomize").split(), cwd=tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_manifests_match_the_kubernetes_schemas(path: Path, version: str) -> None:
    run("kubernetes-validate", "--strict", "--kubernetes-version", version, str(path))


def test_pods_meet_the_restricted_security_standard(manifests: Sequence[Manifest]) -> None:
    namespace = filter_by_kind(manifests, "Namespace")["dockyard"]
    assert namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "restricted"
    for name, pod in pod_templates(manifests).items():
        spec = pod["spec"]
        assert spec["securityContext"]["runAsNonRoot"] is True, name
        assert spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"}, name
        assert not {"hostNetwork", "hostPID", "hostIPC"} & set(spec), name
        assert {kind for volume in spec["volumes"] for kind in volume} <= {"name", "configMap", "emptyDir", "secret"}, (
            name
        )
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


def test_memory_limits_leave_headroom_above_measured_peaks(manifests: Sequence[Manifest]) -> None:
    templates = pod_templates(manifests)
    for name in PEAK_MEMORY_MIB.keys() & templates.keys():
        for container in containers(templates[name]):
            peak = MIGRATION_PEAK_MEMORY_MIB if container["name"] == "schema" else PEAK_MEMORY_MIB[name]
            assert peak <= PEAK_SHARE_MAX * int(container["resources"]["limits"]["memory"].removesuffix("Mi")), name


def test_services_have_startup_readiness_and_liveness_probes(manifests: Sequence[Manifest]) -> None:
    for name, item in service_deployments(manifests).items():
        container = item["spec"]["template"]["spec"]["containers"][0]
        probes = {probe: container[f"{probe}Probe"]["httpGet"] for probe in ("startup", "readiness", "liveness")}
        live, ready = {"path": "/healthz", "port": "http"}, {"path": "/readyz", "port": "http"}
        assert probes == {"startup": live, "readiness": ready, "liveness": live}, name


def test_grace_period_covers_graceful_shutdown(manifests: Sequence[Manifest]) -> None:
    for name, item in service_deployments(manifests).items():
        environ = environment(manifests, name)
        shutdown_delay, drain = (
            float(environ[f"DOCKYARD_{name.upper()}_{setting}_SECONDS"]) for setting in ("SHUTDOWN_DELAY", "DRAIN")
        )
        assert shutdown_delay > 0
        assert item["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] > shutdown_delay + 2 * drain, name


def test_rollout_migrates_first_and_has_no_unavailable_pods(manifests: Sequence[Manifest]) -> None:
    for name, item in service_deployments(manifests).items():
        first, *others = item["spec"]["template"]["spec"]["initContainers"]
        container = item["spec"]["template"]["spec"]["containers"][0]
        assert (first["args"], others) == ([name, "migrate"], [])
        assert (first["image"], first["envFrom"]) == (container["image"], container["envFrom"])
        assert item["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}


def test_deployments_leave_the_replica_count_to_the_autoscaler(manifests: Sequence[Manifest]) -> None:
    scaled = {
        item["spec"]["scaleTargetRef"]["name"] for item in filter_by_kind(manifests, "HorizontalPodAutoscaler").values()
    }
    assert scaled in (set(), {"order", "payment", "inventory", "shipping"})
    # With `replicas` set, each `kubectl apply` would override the autoscaler or a manual scaling.
    assert [
        name for name in MESSAGING_SERVICES if "replicas" in filter_by_kind(manifests, "Deployment")[name]["spec"]
    ] == []


def test_services_have_disruption_budgets_and_topology_spread(manifests: Sequence[Manifest]) -> None:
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
        ports = {item["name"]: item["containerPort"] for item in pod["spec"]["containers"][0]["ports"]}
        assert {item["targetPort"]: item["port"] for item in service["spec"]["ports"]}.items() <= ports.items(), name
        assert (service["spec"].get("clusterIP") == "None") == name.endswith("-grpc"), name


def environment(manifests: Sequence[Manifest], service: str) -> dict[str, str]:
    """Return the environment variables of a service's container, resolved as the kubelet would resolve them."""
    maps = filter_by_kind(manifests, "ConfigMap")
    (container,) = filter_by_kind(manifests, "Deployment")[service]["spec"]["template"]["spec"]["containers"]
    variables = {
        source.get("prefix", "") + name: value
        for source in container["envFrom"]
        for name, value in maps[source["configMapRef"]["name"]]["data"].items()
    }
    for item in container.get("env", ()):
        key = item.get("valueFrom", {}).get("configMapKeyRef")
        variables[item["name"]] = maps[key["name"]]["data"][key["key"]] if key else item["value"]
    return variables


@pytest.mark.parametrize("overlay", ["dev", "dev-with-all"])
async def test_development_services_accept_their_peers_and_the_cli(tree: Path, overlay: str) -> None:
    manifests, secrets = load_manifests(tree / f"{overlay}.yaml"), tree / "overlays/dev/secrets"
    deployed = {name: load_deployed_settings(name, environment(manifests, name), secrets) for name in SERVICE_NAMES}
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
        for host in (f"{name}.example.com", f"{name}.dockyard", f"{name}-admin.dockyard.svc.cluster.local"):
            assert await accepts_host(deployed[name], host), host
    check_peer_credentials(deployed, secrets)


def test_peer_addresses_are_services_on_the_internal_ports(manifests: Sequence[Manifest]) -> None:
    for client, server in grpc_pairs():
        peers = json.loads(environment(manifests, client)[f"{SHOP.services[client].env_prefix}PEERS"])
        host, port = peers[server].split(":")
        spec = filter_by_kind(manifests, "Service")[host]["spec"]
        assert spec["selector"] == {"app.kubernetes.io/name": server}
        assert [(item["port"], item["targetPort"]) for item in spec["ports"]] == [(int(port), "internal-grpc")]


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
    assert {environment(manifests, name)["OTEL_EXPORTER_OTLP_ENDPOINT"] for name in service_deployments(manifests)} == {
        endpoint
    }


def test_referenced_secrets_accounts_and_volumes_exist(manifests: Sequence[Manifest]) -> None:
    secrets = CERTIFICATES | (set(filter_by_kind(manifests, "Secret")) or EXTERNAL_SECRETS)
    for name, pod in pod_templates(manifests).items():
        mounted = {volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if "secret" in volume}
        assert mounted <= secrets, name
        account = pod["spec"].get("serviceAccountName")
        assert account is None or account in filter_by_kind(manifests, "ServiceAccount")
        for container in containers(pod):
            assert {mount["name"] for mount in container["volumeMounts"]} <= {
                volume["name"]
                for volume in (*pod["spec"]["volumes"], *(({"name": "data"},) if name == "postgres" else ()))
            }


def expected_edges() -> set[NetworkConnection]:
    """Return the connections that the platform needs, as (source, destination, port)."""
    ports = {service.name: service for service in SERVICES}
    edges = {(name, "postgres", 5432) for name in (*SERVICE_NAMES, "tools")}
    edges |= {(service.name, "redis", 6379) for service in SERVICES if service.uses_redis}
    edges |= {(name, "jaeger", 4317) for name in SERVICE_NAMES}
    edges |= {("seed", name, ports[name].http_port) for name in MESSAGING_SERVICES}
    for service in SERVICES:
        edges |= {(service.name, peer, ports[peer].internal_grpc_port) for peer in SHOP.grpc_peers(service.name)}
        edges |= {(service.name, peer, ports[peer].http_port) for peer in service.http_peers}
    return edges


def selects(selector: Manifest, name: str) -> bool:
    """Return whether a label selector matches the pods of an app. The manifests select by app name only."""
    selected = selector.get("matchLabels", {}).get("app.kubernetes.io/name", name)
    return selected == name and all(name in item["values"] for item in selector.get("matchExpressions", ()))


def allowed_ports(policies: Sequence[Manifest], side: str, pod: str, peer: str) -> Iterator[tuple[int, int]]:
    """Yield the port ranges that network policies allow between a pod and a peer in the same namespace.

    `side` is "ingress" or "egress", from the point of view of `pod`.
    """
    for policy in policies:
        if selects(policy["spec"]["podSelector"], pod):
            for rule in policy["spec"].get(side, ()):
                selectors = rule["from" if side == "ingress" else "to"]
                if any(
                    "namespaceSelector" not in selector and selects(selector.get("podSelector", {}), peer)
                    for selector in selectors
                ):
                    yield from ((port["port"], port.get("endPort", port["port"])) for port in rule["ports"])


@pytest.mark.parametrize("overlay", ["dev", "dev-with-all"])
def test_network_policies_allow_only_the_required_traffic(tree: Path, overlay: str) -> None:
    manifests = load_manifests(tree / f"{overlay}.yaml")
    policies = list(filter_by_kind(manifests, "NetworkPolicy").values())
    default_deny = filter_by_kind(manifests, "NetworkPolicy")["default-deny"]["spec"]
    assert default_deny == {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    names = {app_name(pod) for pod in pod_templates(manifests).values()}
    egress = {(a, b, ports) for a in names for b in names for ports in allowed_ports(policies, "egress", a, b)}
    ingress = {(a, b, ports) for a in names for b in names for ports in allowed_ports(policies, "ingress", b, a)}
    assert egress == ingress == {(a, b, (port, port)) for a, b, port in expected_edges()}


def test_production_services_may_reach_the_issuer(tree: Path) -> None:
    manifests = load_manifests(tree / "prod.yaml")
    policies = list(filter_by_kind(manifests, "NetworkPolicy").values())
    for name in service_deployments(manifests):
        assert (443, 443) in allowed_ports(policies, "egress", name, "issuer"), name


def test_checkov_reports_only_accepted_findings(path: Path) -> None:
    result = subprocess.run(
        ["checkov", "--framework", "kubernetes", "--compact", "--quiet", "--output", "json", "--file", str(path)],
        capture_output=True,
        text=True,
        check=False,
    )
    findings = json.loads(result.stdout)["results"]["failed_checks"]
    assert {item["check_id"]: item["check_name"] for item in findings}.keys() == ACCEPTED_FINDINGS.keys()
