"""Queries on rendered Kubernetes objects: workloads, their settings, and the allowed connections."""

from collections.abc import Iterator, Mapping, Sequence
from itertools import product

from tests.repository.deploy.helm_chart import Manifest

NetworkConnection = tuple[str, str, int]


def filter_by_kind(manifests: Sequence[Manifest], *kinds: str) -> Mapping[str, Manifest]:
    return {item["metadata"]["name"]: item for item in manifests if item["kind"] in kinds}


def pod_templates(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    """Return the pod template of each workload, by workload name."""
    templates = dict(filter_by_kind(manifests, "Pod"))
    for name, item in filter_by_kind(
        manifests, "Deployment", "StatefulSet", "Job", "CronJob"
    ).items():
        spec = item["spec"]["jobTemplate"]["spec"] if item["kind"] == "CronJob" else item["spec"]
        templates[name] = spec["template"]
    return templates


def service_deployments(manifests: Sequence[Manifest]) -> Mapping[str, Manifest]:
    return {
        name: item
        for name, item in filter_by_kind(manifests, "Deployment").items()
        if item["metadata"].get("labels", {}).get("app.kubernetes.io/component") == "service"
    }


def app_name(pod: Manifest) -> str:
    return str(pod["metadata"]["labels"]["app.kubernetes.io/name"])


def environment(manifests: Sequence[Manifest], service: str) -> dict[str, str]:
    """Return the environment variables of a service's container, resolved as the kubelet would resolve them."""
    maps = filter_by_kind(manifests, "ConfigMap")
    (container,) = filter_by_kind(manifests, "Deployment")[service]["spec"]["template"]["spec"][
        "containers"
    ]
    variables = {
        source.get("prefix", "") + name: value
        for source in container.get("envFrom", ())
        for name, value in maps[source["configMapRef"]["name"]]["data"].items()
    }
    for item in container.get("env", ()):
        key = item.get("valueFrom", {}).get("configMapKeyRef")
        variables[item["name"]] = maps[key["name"]]["data"][key["key"]] if key else item["value"]
    return variables


def selects(selector: Manifest, pod: Manifest) -> bool:
    """Return whether a label selector matches a pod."""
    labels = pod["metadata"]["labels"]
    return selector.get("matchLabels", {}).items() <= labels.items() and all(
        (labels.get(item["key"]) in item["values"])
        == {"In": True, "NotIn": False}[item["operator"]]
        for item in selector.get("matchExpressions", ())
    )


def rules(
    manifests: Sequence[Manifest], side: str, pod: Manifest
) -> Iterator[tuple[Manifest, int | str]]:
    """Yield each peer and port that the network policies allow for a pod. `side` is "ingress" or "egress"."""
    for policy in filter_by_kind(manifests, "NetworkPolicy").values():
        if selects(policy["spec"]["podSelector"], pod):
            for rule in policy["spec"].get(side, ()):
                assert all("endPort" not in port for port in rule["ports"])
                peers = rule["from"] if side == "ingress" else rule.get("to", [{}])
                yield from ((peer, port["port"]) for peer in peers for port in rule["ports"])


def allowed_edges(manifests: Sequence[Manifest], side: str) -> Iterator[NetworkConnection]:
    """Yield the connections between the pods that the ingress rules, or the egress rules, allow."""
    for source, destination in product(pod_templates(manifests).values(), repeat=2):
        own, other = (destination, source) if side == "ingress" else (source, destination)
        named = {
            item["name"]: item["containerPort"]
            for item in destination["spec"]["containers"][0].get("ports", ())
        }
        for peer, port in rules(manifests, side, own):
            if "podSelector" in peer and selects(peer["podSelector"], other):
                yield app_name(source), app_name(destination), named.get(port, port)
