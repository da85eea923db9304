"""Checks of the Helm chart's values and optional objects. The stage `manifests` runs them."""

import json
import re
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
import yaml

from dockyard.settings import load_settings
from dockyard_cli.console.settings import ConsoleSettings
from tests.repository.deploy.checkout_files import ROOT, readme_commands
from tests.repository.deploy.helm_chart import (
    DEVELOPMENT,
    PRODUCTION,
    HelmError,
    Manifest,
    example_values,
    render_chart,
)
from tests.repository.deploy.kubernetes_objects import (
    allowed_edges,
    environment,
    filter_by_kind,
    pod_templates,
    rules,
    selects,
    service_deployments,
)
from tests.repository.deploy.varied_project import create_varied_project
from tests.support.shop_system import SERVICES

K8S = ROOT / "k8s"
GATEWAY = {"enabled": True, "parentRefs": [{"name": "public"}]}
INGRESS = {"enabled": True, "tlsSecretName": "certificate"}
CONSOLE = {
    "enabled": True,
    "url": "https://ops.example.com/console",
    "clientId": "ops",
    "existingSecret": "ops-client",
}
CHECKSUM = re.compile(r"[0-9a-f]{64}")
PUBLIC = [service for service in SERVICES if not service.deploy.simulates]


def render(**values: Any) -> list[Manifest]:
    return render_chart(K8S, PRODUCTION | values)


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"auth": {}}, "auth.issuer is missing"),
        ({"auth": {"issuer": "http://login.example.com"}}, "/auth/issuer"),
        ({"development": {"enabled": True}}, "development.enabled and auth.issuer are both set"),
        ({"image": {}}, "image.tag is missing"),
        ({"image": {"tag": "latest"}}, "image.tag is missing or `latest`"),
        ({"image": {"tag": 1.1}}, "image.tag is a decimal number"),
        ({"image": {"tag": 12345678901234567890}}, "put it in quotes"),
        (
            {"services": {"order": {"existingSecret": 7, "existingOwnerSecret": "7"}}},
            "is the service's own Secret",
        ),
        ({"settings": {"AUTH_DEVELOPMENT_KEY": "key"}}, "AUTH_DEVELOPMENT_KEY is not allowed"),
        (
            {"services": {"payment": {"settings": {"PSP_API_KEY": "key"}}}},
            "put it into the Secret payment-secrets",
        ),
        (
            {"services": {"order": {"env": {"DOCKYARD_ORDER_DATABASE_URL": "url"}}}},
            "DATABASE_URL is secret",
        ),
        ({"settings": {"DATABASE_OWNER_URL": "url"}}, "is only for the migration"),
        (
            {"services": {"order": {"existingOwnerSecret": "order-secrets"}}},
            "is the service's own Secret",
        ),
        ({"settings": {"DOCKYARD_ORDER_LOG_LEVEL": "INFO"}}, "has a prefix"),
        ({"image": {"repository": "example.com:5000/shop:1", "tag": "1"}}, "includes a tag"),
        ({"ingress": {"enabled": True}}, "ingress.tlsSecretName is missing"),
        ({"gateway": {"enabled": True}}, "gateway.parentRefs is empty"),
        ({"gateway": GATEWAY, "ingress": INGRESS}, "choose one"),
        (
            {"gateway": GATEWAY, "services": {"order": {"hosts": ["payment.example.com"]}}},
            "its own names",
        ),
        ({"services": {"psp": {"grpcHosts": ["psp.example.com"]}}}, "has no gRPC port"),
        ({"autoscaling": {"minReplicas": 5}}, "minReplicas is above"),
        ({"console": CONSOLE | {"enabled": False}}, "the console is off"),
        ({"console": CONSOLE | {"url": "http://ops.example.com"}}, "/console/url"),
        ({"console": CONSOLE | {"url": ""}}, "console.url is missing"),
        ({"console": CONSOLE | {"clientId": ""}}, "console.clientId is missing"),
        ({"console": CONSOLE | {"clientSecret": "secret"}}, "'clientSecret' not allowed"),
        (
            {"console": CONSOLE | {"url": "https://order.example.com/console"}, "gateway": GATEWAY},
            "its own in console",
        ),
        (
            {"console": CONSOLE, "auth": {}, **DEVELOPMENT},
            "console.clientId and development.enabled",
        ),
        ({"replica": 3}, "'replica' not allowed"),
        ({"replicas": 0}, "/replicas"),
        ({"pod": {"hostNetwork": True}}, "'hostNetwork' not allowed"),
        ({"services": {"orders": {"replicas": 3}}}, "orders"),
        ({"services": {"order": {"memory": "512m"}}}, "/services/order/memory"),
        (
            {"networkPolicy": {"egress": {"postgres": {"to": []}}}},
            "/networkPolicy/egress/postgres/to",
        ),
    ],
)
def test_unsafe_or_invalid_values_are_refused(values: dict[str, Any], message: str) -> None:
    with pytest.raises(HelmError, match=message):
        render(**values)


def test_the_readmes_production_command_works() -> None:
    render()
    command = readme_commands("helm upgrade --install").replace("upgrade --install", "template")
    subprocess.run(shlex.split(command), cwd=ROOT, stdout=subprocess.DEVNULL, check=True)


def backends(manifests: Sequence[Manifest], kind: str) -> dict[str, tuple[str, int]]:
    """Return the Service and port to which the objects of a kind route each host."""
    found = {}
    for item in filter_by_kind(manifests, kind).values():
        (rule,) = item["spec"]["rules"]
        if kind == "Ingress":
            (path,) = rule["http"]["paths"]
            assert item["spec"]["tls"][0]["hosts"] == [rule["host"]]
            found[rule["host"]] = (
                path["backend"]["service"]["name"],
                path["backend"]["service"]["port"]["number"],
            )
        else:
            (backend,) = rule["backendRefs"]
            found |= dict.fromkeys(item["spec"]["hostnames"], (backend["name"], backend["port"]))
    return found


def test_routes_lead_only_to_public_ports_and_not_to_simulators_or_sample_users() -> None:
    services = {"order": {"grpcHosts": ["grpc.example.com"]}, "psp": {"hosts": ["psp.example.com"]}}
    gateway = render_chart(K8S, DEVELOPMENT | {"gateway": GATEWAY, "services": services})
    ingress = render_chart(K8S, DEVELOPMENT | {"ingress": INGRESS, "services": services})
    rest = {f"{service.name}.example.com": (service.name, service.http_port) for service in PUBLIC}
    assert backends(render(ingress=INGRESS), "Ingress") == rest

    del rest["storefront.example.com"]
    assert backends(gateway, "HTTPRoute") == backends(ingress, "Ingress") == rest
    assert backends(gateway, "GRPCRoute") == {"grpc.example.com": ("order", 9101)}


def test_no_route_leaves_its_timeout_to_the_gateway() -> None:
    routes = filter_by_kind(render(console=CONSOLE, gateway=GATEWAY), "HTTPRoute")

    assert {"order", "console"} <= routes.keys()
    for route in routes.values():
        assert [rule["timeouts"] for rule in route["spec"]["rules"]] == [{"request": "0s"}]


def test_the_production_console_has_only_its_own_client_secret(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert "console" not in pod_templates(render())
    manifests = render(console=CONSOLE, settings={"AUTH_TOKEN_TYPES": "JWT", "LOG_LEVEL": "DEBUG"})
    volumes = pod_templates(manifests)["console"]["spec"]["volumes"]
    (secret,) = (volume["secret"] for volume in volumes if "secret" in volume)
    assert secret["secretName"] == "ops-client"
    (tmp_path / secret["items"][0]["path"]).write_text("secret")
    for name, value in environment(manifests, "console").items():
        assert name.startswith("DOCKYARD_CONSOLE_")
        monkeypatch.setenv(name, value.replace("/secrets", str(tmp_path)))

    settings = load_settings(ConsoleSettings)
    assert (settings.auth_issuer, settings.auth_token_types) == ("https://login.example.com", "JWT")
    assert (settings.client_id, settings.client_secret, settings.root_path) == (
        "ops",
        "secret",
        "/console",
    )
    assert settings.admin_urls == {
        item.name: [f"http://{item.name}-admin:{item.admin_http_port}"] for item in PUBLIC
    }


def test_a_production_console_without_a_client_mounts_no_secret() -> None:
    manifests = render(console={"enabled": True}, gateway=GATEWAY)
    assert [
        volume["name"] for volume in pod_templates(manifests)["console"]["spec"]["volumes"]
    ] == ["tmp"]
    assert "console" not in filter_by_kind(manifests, "HTTPRoute")


def test_the_production_console_reaches_only_the_admin_ports_dns_and_the_issuer() -> None:
    issuer = {"ipBlock": {"cidr": "10.20.2.0/24"}}
    dns = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}}}
    policy = {"dnsServers": [dns], "egress": {"issuer": {"to": [issuer], "ports": [8443]}}}
    manifests = render(console=CONSOLE, networkPolicy=policy)
    for side in ("ingress", "egress"):
        edges = {edge for edge in allowed_edges(manifests, side) if "console" in edge}
        assert edges == {("console", service.name, service.admin_http_port) for service in PUBLIC}
    pod = pod_templates(manifests)["console"]
    outside = {
        port: peer for peer, port in rules(manifests, "egress", pod) if "podSelector" not in peer
    }
    assert outside == {53: dns, 8443: issuer}
    callers = {"namespaceSelector": {"matchLabels": {"dockyard": "callers"}}}
    assert [*rules(manifests, "ingress", pod)] == [(callers, "http")]


@pytest.mark.parametrize(
    ("url", "path"), [("https://ops.example:8443/a/b", "/a/b"), ("https://ops.example", "/")]
)
def test_the_console_is_routed_by_its_host_and_prefix(url: str, path: str) -> None:
    gateway, ingress = (
        render(console=CONSOLE | {"url": url}, **item)
        for item in ({"gateway": GATEWAY}, {"ingress": INGRESS})
    )
    assert (
        backends(gateway, "HTTPRoute")["ops.example"]
        == backends(ingress, "Ingress")["ops.example"]
        == ("console", 8100)
    )
    route, rule = (
        filter_by_kind(gateway, "HTTPRoute")["console"],
        filter_by_kind(ingress, "Ingress")["console"],
    )
    assert route["spec"]["rules"][0]["matches"] == [{"path": {"type": "PathPrefix", "value": path}}]
    assert rule["spec"]["rules"][0]["http"]["paths"][0]["path"] == path


def test_a_service_accepts_its_names_in_any_namespace() -> None:
    manifests = render_chart(
        K8S, PRODUCTION | {"services": {"order": {"hosts": ["shop.example"]}}}, "staging"
    )
    hosts = set(environment(manifests, "order")["DOCKYARD_ORDER_ALLOWED_HOSTS"].split(","))
    assert {"order", "order.staging", "*.staging.svc", "shop.example"} <= hosts
    assert hosts.isdisjoint({"*.staging", "*.dockyard.svc", "order.example.com"})


def test_a_services_values_change_only_its_own_pods() -> None:
    common = {"settings": {"LOG_LEVEL": "WARNING"}}
    manifests = render(
        **common,
        services={"order": {"settings": {"LOG_LEVEL": "DEBUG"}}, "payment": {"replicas": 3}},
    )
    before, after = service_deployments(render(**common)), service_deployments(manifests)
    assert [
        name
        for name in after
        if after[name]["spec"]["template"] != before[name]["spec"]["template"]
    ] == ["order"]
    assert {name for name in after if after[name]["spec"]["replicas"] == 3} == {"payment"}
    assert environment(manifests, "order")["DOCKYARD_ORDER_LOG_LEVEL"] == "DEBUG"
    assert environment(manifests, "payment")["DOCKYARD_PAYMENT_LOG_LEVEL"] == "WARNING"


def test_pods_get_the_pull_secrets_and_the_existing_secret() -> None:
    pod = {"imagePullSecrets": [{"name": "registry"}], "nodeSelector": {"pool": "shop"}}
    values = example_values("development") | {
        "pod": pod,
        "services": {"order": {"existingSecret": "mine"}},
    }
    objects = filter_by_kind(render_chart(K8S, values), "Deployment", "Job", "Pod")
    specs = {name: item["spec"].get("template", item)["spec"] for name, item in objects.items()}
    assert [name for name, spec in specs.items() if not pod.items() <= spec.items()] == ["redis"]
    for name in ("order", "databases-1"):
        assert {"secretName": "mine"} in [volume.get("secret") for volume in specs[name]["volumes"]]


@pytest.mark.parametrize("values", [DEVELOPMENT, PRODUCTION])
def test_policies_and_budgets_can_be_disabled(values: dict[str, Any]) -> None:
    off = {"networkPolicy": {"enabled": False}, "podDisruptionBudget": {"enabled": False}}
    assert (
        filter_by_kind(render_chart(K8S, values | off), "NetworkPolicy", "PodDisruptionBudget")
        == {}
    )


def test_prometheus_gets_the_admin_ports_and_the_alerts() -> None:
    manifests = render_chart(K8S, example_values("cloudnative-pg"))
    monitor = filter_by_kind(manifests, "ServiceMonitor")["dockyard"]["spec"]
    scraped = {
        port["port"]
        for service in filter_by_kind(manifests, "Service").values()
        if monitor["selector"]["matchLabels"].items()
        <= service["metadata"].get("labels", {}).items()
        for port in service["spec"]["ports"]
        if port["name"] == monitor["endpoints"][0]["port"]
    }
    assert scraped == {service.admin_http_port for service in PUBLIC}
    alerts = yaml.safe_load((ROOT / "deploy/observability/alerts.yml").read_text())
    assert filter_by_kind(manifests, "PrometheusRule")["dockyard"]["spec"] == alerts


def test_a_project_without_alerts_cannot_enable_them(tmp_path: Path) -> None:
    create_varied_project(tmp_path)
    with pytest.raises(HelmError, match="the chart has no rules"):
        render_chart(tmp_path / "k8s", PRODUCTION | {"prometheusRule": {"enabled": True}})


def values_with(number: object, flag: object, *, development: bool) -> dict[str, Any]:
    """Return values that have `number` and `flag` wherever Kubernetes needs a string, next to its real numbers."""
    labels = {"weight": number, "spot": flag}
    term = {
        "weight": 1,
        "preference": {
            "matchExpressions": [{"key": "a", "operator": "In", "values": [number, flag]}]
        },
    }
    peer = {"to": [{"podSelector": {"matchLabels": labels}}]}
    common = {
        "image": {"tag": number},
        "settings": {"AUTH_LIMIT": number, "AUTH_SWITCH": flag},
        "services": {
            "order": {"existingSecret": number, "env": labels},
            "cart": {"existingOwnerSecret": number},
        },
        "pod": {
            "imagePullSecrets": [{"name": number}],
            "nodeSelector": labels,
            "priorityClassName": number,
            "tolerations": [{"key": "spot", "value": flag, "tolerationSeconds": 0}],
            "affinity": {
                "nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": [term]}
            },
        },
        "serviceMonitor": {"enabled": True, "labels": labels},
        "prometheusRule": {"enabled": True, "labels": labels},
    }
    if development:
        return common | {
            "development": {"enabled": True, "seed": ["seed", number, flag]},
            "gateway": {"enabled": True, "parentRefs": [{"name": number, "port": 443}]},
            "console": {"url": CONSOLE["url"]},
        }
    return common | {
        "auth": {"issuer": "https://login.example.com", "audience": number},
        "console": CONSOLE | {"clientId": number, "existingSecret": number},
        "ingress": {
            "enabled": True,
            "className": number,
            "tlsSecretName": number,
            "annotations": labels,
        },
        "networkPolicy": {"egress": {"issuer": peer}},
    }


@pytest.mark.parametrize("development", [True, False])
@pytest.mark.parametrize("flag", [True, False])
def test_numbers_and_booleans_stand_for_strings(development: bool, flag: bool) -> None:
    words = render_chart(K8S, values_with("some-number", "some-flag", development=development))
    expected = (
        json.dumps(words).replace("some-number", "4815162").replace("some-flag", json.dumps(flag))
    )
    for values in ((4815162, flag), ("4815162", json.dumps(flag))):
        manifests = render_chart(K8S, values_with(*values, development=development))
        assert CHECKSUM.sub("", json.dumps(manifests)) == CHECKSUM.sub("", expected)
    pod = pod_templates(words)["order"]["spec"]
    (term,) = pod["affinity"]["nodeAffinity"]["preferredDuringSchedulingIgnoredDuringExecution"]
    assert (term["weight"], pod["tolerations"][0]["tolerationSeconds"]) == (1, 0)


@pytest.fixture
def umbrella(tmp_path: Path) -> Path:
    """Return a directory whose chart depends on the shop's under an alias, and has templates with likely names."""
    chart = tmp_path / "chart"
    shutil.copytree(K8S / "chart", chart / "charts/dockyard")
    dependency = {
        "name": "dockyard",
        "version": "*",
        "alias": "my_Shop",
        "condition": "my_Shop.enabled",
    }
    (chart / "Chart.yaml").write_text(
        json.dumps(
            {
                "apiVersion": "v2",
                "name": "umbrella",
                "version": "1.0.0",
                "dependencies": [dependency],
            }
        )
    )
    (chart / "templates").mkdir()
    (chart / "templates/_helpers.tpl").write_text('{{ define "dockyard.image" }}other{{ end }}')
    return tmp_path


def test_the_chart_works_as_a_dependency(umbrella: Path) -> None:
    values = example_values("cloudnative-pg")
    assert render_chart(umbrella, {"my_Shop": {"enabled": False}}) == []
    manifests = render_chart(
        umbrella, {"global": {"team": "shop"}, "my_Shop": values | {"enabled": True}}
    )
    assert service_deployments(manifests) == service_deployments(render_chart(K8S, values))
    assert [*filter_by_kind(manifests, "ServiceMonitor", "PrometheusRule")] == ["my-shop"]


@pytest.mark.parametrize(
    "values", [example_values("development"), PRODUCTION, PRODUCTION | {"console": CONSOLE}]
)
def test_the_policies_of_a_dependency_apply_to_all_its_pods_and_no_others(
    umbrella: Path, values: dict[str, Any]
) -> None:
    def policies_of(pod: Manifest, manifests: Sequence[Manifest]) -> set[str]:
        policies = filter_by_kind(manifests, "NetworkPolicy")
        return {
            name for name, policy in policies.items() if selects(policy["spec"]["podSelector"], pod)
        }

    alone, dependency = render_chart(K8S, values), render_chart(umbrella, {"my_Shop": values})
    for pod in (*pod_templates(alone).values(), filter_by_kind(alone, "Pod")["helm-test"]):
        assert policies_of(pod, dependency) == policies_of(pod, alone)
    for side in ("ingress", "egress"):
        assert {*allowed_edges(dependency, side)} == {*allowed_edges(alone, side)}
    other = {
        "metadata": {
            "labels": {"app.kubernetes.io/name": "web", "app.kubernetes.io/component": "service"}
        }
    }
    assert policies_of(other, dependency) == set()
