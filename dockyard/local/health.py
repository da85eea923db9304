"""What a service says about itself: how far behind everything is that follows something, and what waits for a word."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import httpx
from prometheus_client.parser import text_string_to_metric_families

from dockyard.client_tls import tls_verify
from libs.telemetry import names

# In the order of a lease's fields.
LEASE_METRICS = (
    names.METRIC_FENCING_TOKEN,
    names.METRIC_LEASE_REMAINING_SECONDS,
    names.METRIC_CLUSTER_MEMBERS,
    names.METRIC_SAGAS_RUNNING,
    names.METRIC_SAGA_WRITES_FENCED,
)
# A busy service answers within a second.
REQUEST_TIMEOUT_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class LeaseStatus:
    """Under which token a process runs sagas, for how long unless it is renewed, and how many processes do.

    `writes_fenced` were to the logs of sagas that others run by now, or may.
    """

    token: int
    remaining_seconds: float
    members: int
    sagas: int
    writes_fenced: int


@dataclass(frozen=True, slots=True)
class ServiceHealth:
    """`lag_seconds` in seconds and `parked` in numbers, by what it is; see libs.runtime.lag_registry.

    `breakers` are "open" or "closed", by the peer that is called through them.
    """

    lag_seconds: Mapping[str, float] = field(default_factory=dict)
    parked: Mapping[str, int] = field(default_factory=dict)
    breakers: Mapping[str, str] = field(default_factory=dict)
    lease: LeaseStatus | None = None


def fetch_health(url: str) -> ServiceHealth | None:
    """The vitals of the service whose operators' entrance has this base URL; None when it does not answer."""
    try:
        response = httpx.get(f"{url}/metrics", timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False, verify=tls_verify(url))
    except httpx.HTTPError:
        return None
    return parse_health(response.text) if response.is_success else None


def parse_health(metrics: str) -> ServiceHealth:
    """The vitals among metrics in the Prometheus text format."""
    labels = {
        names.METRIC_LAG_SECONDS: "component",
        names.METRIC_PARKED_ITEMS: "component",
        names.METRIC_BREAKER_OPEN: "peer",
    }
    values: dict[str, dict[str, float]] = {name: {} for name in labels}
    lease: dict[str, float] = {}
    for family in text_string_to_metric_families(metrics):
        if family.name in LEASE_METRICS:
            lease[family.name] = sum(sample.value for sample in family.samples)
        if family.name in values:
            values[family.name] = {sample.labels[labels[family.name]]: sample.value for sample in family.samples}
    lag_seconds, parked, breakers = values.values()
    return ServiceHealth(
        lag_seconds,
        {component: int(count) for component, count in parked.items() if count},
        {peer: "open" if is_open else "closed" for peer, is_open in breakers.items()},
        _to_lease(*(lease.get(name, 0) for name in LEASE_METRICS)),
    )


def _to_lease(token: float, remaining_seconds: float, *counts: float) -> LeaseStatus | None:
    """None where nobody holds one."""
    return LeaseStatus(int(token), round(remaining_seconds, 2), *map(int, counts)) if token else None
