"""`make k8s-check`: every overlay as kustomize builds it, looked at without a cluster."""

import json
import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

import pytest
import yaml

from libs.runtime.settings import load
from libs.topology import NAMES, SERVICES, TALKING
from tests.e2e.test_readme import way_in
from tests.transcripts.test_settings import SERVICES as SETTINGS

ROOT = Path(__file__).parents[2]
VERSIONS = ("1.35", "1.36", "1.37")
OVERLAYS = ("dev", "prod", "dev-with-all")
# Every component, on top of what `dev` has already.
WITH_ALL = {
    "namespace": "dockyard",
    "resources": ["../dev"],
    "components": [f"../../components/{name}" for name in ("tls", "hpa", "observability")],
}
# Peaks in MiB, measured under load until nothing more was gained by more of it.
PEAKS = {"order": 93, "payment": 97, "inventory": 85, "shipping": 85, "psp": 69, "postgres": 335, "redis": 7}
SCHEMA_PEAK = 121
PEAK_SHARE_MAX = 0.7
# Where nobody made the Secret: production's come from outside.
OUTSIDE = {f"{name}-secrets" for name in ("order", "payment", "inventory", "shipping")}
CERTIFICATES = {f"{name}-tls" for name in NAMES}
# What checkov asks for and is not so, with the reason.
EXPLAINED = {
    "CKV_K8S_11": "no CPU limits: they stop an event loop in the middle of an answer, while the node may be idle",
    "CKV_K8S_15": "a tag is never moved to another image, so it need not be pulled again",
    "CKV_K8S_40": "any user will do, also one that the platform chooses; the image's own is 65532",
    "CKV_K8S_43": "digests are those of your registry: `kustomize edit set image` puts them in",
}

Manifest = dict[str, Any]
Edge = tuple[str, str, int]


def run(*command: str, cwd: Path = ROOT) -> str:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{' '.join(command)}\n{done.stdout[-20_000:]}{done.stderr[-5_000:]}"
    return done.stdout


@pytest.fixture(scope="session")
def tree(k8s: Path) -> Path:
    """The manifests, and each overlay as it was built: OVERLAY.yaml."""
    (k8s / "overlays/dev-with-all").mkdir()
    (k8s / "overlays/dev-with-all/kustomization.yaml").write_text(yaml.safe_dump(WITH_ALL))
    for overlay in OVERLAYS:
        (k8s / f"{overlay}.yaml").write_text(run("kubectl", "kustomize", str(k8s / "overlays" / overlay)))
    return k8s


@pytest.fixture(params=OVERLAYS)
def path(request: pytest.FixtureRequest, tree: Path) -> Path:
    return tree / f"{request.param}.yaml"


@pytest.fixture
def manifests(path: Path) -> Sequence[Manifest]:
    return read(path)


@cache
def read(path: Path) -> Sequence[Manifest]:
    return tuple(yaml.safe_load_all(path.read_text()))


def of_kind(manifests: Sequence[Manifest], *kinds: str) -> Mapping[str, Manifest]:
    return {one["metadata"]["name"]: one for one in manifests if one["kind"] in kinds}


def pods(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    """The template of each workload's pods, by the workload's name."""
    found = {}
    for name, one in of_kind(manifests, "Deployment", "StatefulSet", "Job", "CronJob").items():
        spec = one["spec"]["jobTemplate"]["spec"] if one["kind"] == "CronJob" else one["spec"]
        found[name] = spec["template"]
    return found


def containers(pod: Manifest) -> Sequence[Manifest]:
    return [*pod["spec"].get("initContainers", ()), *pod["spec"]["containers"]]


def services(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    return {name: one for name, one in of_kind(manifests, "Deployment").items() if name in NAMES}


def label(pod: Manifest) -> str:
    return str(pod["metadata"]["labels"]["app.kubernetes.io/name"])


def test_the_readme_leads_to_a_cluster(tmp_path: Path) -> None:
    """Up to what would be applied; what its first command makes is there already."""
    shutil.copytree(ROOT / "k8s", tmp_path / "k8s", ignore=shutil.ignore_patterns("secrets"))
    (tmp_path / ".venv").symlink_to(ROOT / ".venv")
    prepare, make_secrets, apply = way_in("kubectl")
    assert prepare == "make setup images"
    run(*make_secrets.split(), cwd=tmp_path)
    assert "kind: Deployment" in run(*apply.replace("apply -k", "kustomize").split(), cwd=tmp_path)


@pytest.mark.parametrize("version", VERSIONS)
def test_the_schemas_of_kubernetes_allow_it(path: Path, version: str) -> None:
    run("kubernetes-validate", "--strict", "--kubernetes-version", version, str(path))


def test_pods_are_as_restricted_as_the_strictest_standard_wants_them(manifests: Sequence[Manifest]) -> None:
    namespace = of_kind(manifests, "Namespace")["dockyard"]
    assert namespace["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "restricted"
    for name, pod in pods(manifests).items():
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


def test_pods_know_nothing_of_the_cluster_and_have_limits(manifests: Sequence[Manifest]) -> None:
    for name, pod in pods(manifests).items():
        assert pod["spec"]["automountServiceAccountToken"] is False, name
        assert pod["spec"]["enableServiceLinks"] is False, name
        for container in containers(pod):
            resources = container["resources"]
            assert resources["requests"]["memory"] == resources["limits"]["memory"], name
            assert "cpu" in resources["requests"], name


def test_memory_has_room_above_the_measured_peaks(manifests: Sequence[Manifest]) -> None:
    found = pods(manifests)
    for name in PEAKS.keys() & found.keys():
        for container in containers(found[name]):
            peak = SCHEMA_PEAK if container["name"] == "schema" else PEAKS[name]
            assert peak <= PEAK_SHARE_MAX * int(container["resources"]["limits"]["memory"].removesuffix("Mi")), name


def test_services_are_asked_how_they_are(manifests: Sequence[Manifest]) -> None:
    for name, one in services(manifests).items():
        container = one["spec"]["template"]["spec"]["containers"][0]
        asked = {probe: container[f"{probe}Probe"]["httpGet"] for probe in ("startup", "readiness", "liveness")}
        live, ready = {"path": "/healthz", "port": "http"}, {"path": "/readyz", "port": "http"}
        assert asked == {"startup": live, "readiness": ready, "liveness": live}, name


def test_services_have_the_time_they_take_to_leave(manifests: Sequence[Manifest]) -> None:
    for name, one in services(manifests).items():
        given = environment(manifests, name)
        leave, drain = (float(given[f"DOCKYARD_{name.upper()}_{what}_SECONDS"]) for what in ("LEAVE", "DRAIN"))
        assert leave > 0
        assert one["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] > leave + 2 * drain, name


def test_a_rollout_waits_for_the_schema_and_takes_nobody_away_first(manifests: Sequence[Manifest]) -> None:
    for name, one in services(manifests).items():
        first, *others = one["spec"]["template"]["spec"]["initContainers"]
        container = one["spec"]["template"]["spec"]["containers"][0]
        assert (first["args"], others) == ([name, "migrate"], [])
        assert (first["image"], first["envFrom"]) == (container["image"], container["envFrom"])
        assert one["spec"]["strategy"]["rollingUpdate"] == {"maxSurge": 1, "maxUnavailable": 0}


def test_any_number_of_each_service_may_run(manifests: Sequence[Manifest]) -> None:
    scaled = {one["spec"]["scaleTargetRef"]["name"] for one in of_kind(manifests, "HorizontalPodAutoscaler").values()}
    assert scaled in (set(), {"order", "payment", "inventory", "shipping"})
    # A number here would undo the autoscaler's, or somebody's own, with each `kubectl apply`.
    assert [name for name in TALKING if "replicas" in of_kind(manifests, "Deployment")[name]["spec"]] == []


def test_nodes_can_be_emptied_and_services_are_spread(manifests: Sequence[Manifest]) -> None:
    budgets = of_kind(manifests, "PodDisruptionBudget")
    for name, one in services(manifests).items():
        selector = one["spec"]["selector"]
        assert budgets[name]["spec"]["maxUnavailable"] == 1
        assert budgets[name]["spec"]["selector"] == selector
        (spread,) = one["spec"]["template"]["spec"]["topologySpreadConstraints"]
        assert spread["labelSelector"] == selector


def test_every_service_leads_to_ports_that_exist(manifests: Sequence[Manifest]) -> None:
    by_label = {label(pod): pod for pod in pods(manifests).values()}
    for name, service in of_kind(manifests, "Service").items():
        pod = by_label[service["spec"]["selector"]["app.kubernetes.io/name"]]
        ports = {one["name"]: one["containerPort"] for one in pod["spec"]["containers"][0]["ports"]}
        assert {one["targetPort"]: one["port"] for one in service["spec"]["ports"]}.items() <= ports.items(), name
        assert (service["spec"].get("clusterIP") == "None") == name.endswith("-grpc"), name


def environment(manifests: Sequence[Manifest], service: str) -> dict[str, str]:
    """The variables of its container, as the kubelet would put them together."""
    maps = of_kind(manifests, "ConfigMap")
    (container,) = of_kind(manifests, "Deployment")[service]["spec"]["template"]["spec"]["containers"]
    found = {k: v for source in container["envFrom"] for k, v in maps[source["configMapRef"]["name"]]["data"].items()}
    for one in container.get("env", ()):
        key = one.get("valueFrom", {}).get("configMapKeyRef")
        found[one["name"]] = maps[key["name"]]["data"][key["key"]] if key else one["value"]
    return found


@pytest.mark.parametrize("overlay", ["dev", "dev-with-all"])
def test_the_services_accept_what_they_are_given(tree: Path, overlay: str, monkeypatch: pytest.MonkeyPatch) -> None:
    manifests = read(tree / f"{overlay}.yaml")
    for service in SERVICES:
        mounted = f"{tree}/overlays/dev/secrets/{service.name}/"
        given = {k: v.replace("/secrets/", mounted) for k, v in environment(manifests, service.name).items()}
        with monkeypatch.context() as patched:
            for name, value in given.items():
                patched.setenv(name, value)
            settings = load(SETTINGS[service.name])
        assert settings.host == "0.0.0.0"  # noqa: S104
        assert bool(settings.tls_directory) == (overlay != "dev")


@pytest.mark.parametrize(
    ("overlay", "endpoint"),
    [
        ("dev", "http://jaeger:4317"),
        ("prod", "http://collector.observability:4317"),
        ("dev-with-all", "http://collector.observability:4317"),
    ],
)
def test_every_service_exports_spans(tree: Path, overlay: str, endpoint: str) -> None:
    manifests = read(tree / f"{overlay}.yaml")
    assert {environment(manifests, name)["OTEL_EXPORTER_OTLP_ENDPOINT"] for name in services(manifests)} == {endpoint}


def test_what_pods_refer_to_is_there(manifests: Sequence[Manifest]) -> None:
    secrets = CERTIFICATES | (set(of_kind(manifests, "Secret")) or OUTSIDE)
    for name, pod in pods(manifests).items():
        mounted = {volume["secret"]["secretName"] for volume in pod["spec"]["volumes"] if "secret" in volume}
        assert mounted <= secrets, name
        account = pod["spec"].get("serviceAccountName")
        assert account is None or account in of_kind(manifests, "ServiceAccount")
        for container in containers(pod):
            assert {mount["name"] for mount in container["volumeMounts"]} <= {
                volume["name"]
                for volume in (*pod["spec"]["volumes"], *(({"name": "data"},) if name == "postgres" else ()))
            }


def known_edges() -> set[Edge]:
    """Who talks to whom by the services' settings."""
    ports = {service.name: service for service in SERVICES}
    found = {(name, "postgres", 5432) for name in (*NAMES, "tools")}
    found |= {(service.name, "redis", 6379) for service in SERVICES if service.uses_redis}
    found |= {(name, "jaeger", 4317) for name in NAMES}
    found |= {("seed", name, ports[name].http_port) for name in TALKING}
    for service in SERVICES:
        for peer, by_grpc in (service.peers or {}).values():
            found.add((service.name, peer, ports[peer].grpc_port if by_grpc else ports[peer].http_port))
    return found


def selects(selector: Manifest, name: str) -> bool:
    """Whether it selects the pods with this name; by name is the only way there is here."""
    wanted = selector.get("matchLabels", {}).get("app.kubernetes.io/name", name)
    return wanted == name and all(name in one["values"] for one in selector.get("matchExpressions", ()))


def allowed(policies: Sequence[Manifest], side: str, pod: str, peer: str) -> Iterator[tuple[int, int]]:
    """The ranges of ports by which policies let a pod of this namespace meet another, seen from one `side`."""
    for policy in policies:
        if selects(policy["spec"]["podSelector"], pod):
            for rule in policy["spec"].get(side, ()):
                ends = rule["from" if side == "ingress" else "to"]
                if any("namespaceSelector" not in end and selects(end.get("podSelector", {}), peer) for end in ends):
                    yield from ((port["port"], port.get("endPort", port["port"])) for port in rule["ports"])


@pytest.mark.parametrize("overlay", ["dev", "dev-with-all"])
def test_pods_may_talk_to_whom_they_have_to_and_to_nobody_else(tree: Path, overlay: str) -> None:
    manifests = read(tree / f"{overlay}.yaml")
    policies = list(of_kind(manifests, "NetworkPolicy").values())
    nobody = of_kind(manifests, "NetworkPolicy")["nobody"]["spec"]
    assert nobody == {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]}
    names = {label(pod) for pod in pods(manifests).values()}
    out = {(a, b, ports) for a in names for b in names for ports in allowed(policies, "egress", a, b)}
    into = {(a, b, ports) for a in names for b in names for ports in allowed(policies, "ingress", b, a)}
    assert out == into == {(a, b, (port, port)) for a, b, port in known_edges()}


def test_a_scanner_finds_nothing_that_is_not_explained(path: Path) -> None:
    done = subprocess.run(
        ["checkov", "--framework", "kubernetes", "--compact", "--quiet", "--output", "json", "--file", str(path)],
        capture_output=True,
        text=True,
        check=False,
    )
    found = json.loads(done.stdout)["results"]["failed_checks"]
    assert {one["check_id"]: one["check_name"] for one in found}.keys() == EXPLAINED.keys()
