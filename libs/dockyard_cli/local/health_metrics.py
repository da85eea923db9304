"""Summary of a service's health, parsed from its Prometheus metrics.

It covers lag, items that wait for an operator, circuit breakers, and the lease under which a replica runs sagas.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

import httpx
from prometheus_client.parser import text_string_to_metric_families

from dockyard.telemetry import names
from dockyard_cli.client_tls import tls_verify

# In the order of the fields of `ReplicaLeaseMetrics`.
LEASE_METRICS = (
    names.METRIC_FENCING_TOKEN,
    names.METRIC_LEASE_REMAINING_SECONDS,
    names.METRIC_CLUSTER_MEMBERS,
    names.METRIC_SAGAS_RUNNING,
    names.METRIC_SAGA_WRITES_FENCED,
)
# Even a busy service normally responds within a second.
REQUEST_TIMEOUT_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class ReplicaLeaseMetrics:
    """State of the lease under which a replica runs sagas.

    Attributes:
        token: The replica's fencing token.
        remaining_seconds: Time until the lease expires unless it is renewed.
        members: Number of replicas in the cluster.
        sagas: Number of sagas that this replica is running.
        writes_fenced: Number of saga log writes that were rejected because another replica may own the saga.
    """

    token: int
    remaining_seconds: float
    members: int
    sagas: int
    writes_fenced: int


@dataclass(frozen=True, slots=True)
class ServiceHealthMetrics:
    """Health indicators of one service process, read from its metrics.

    Attributes:
        lag_seconds: Lag by component. See `dockyard.runtime.lag_registry`.
        parked: Number of items that wait for an operator, by component.
        breakers: Circuit breaker state, "open" or "closed", by peer.
        lease: The saga lease, if the process holds one.
    """

    lag_seconds: Mapping[str, float] = field(default_factory=dict)
    parked: Mapping[str, int] = field(default_factory=dict)
    breakers: Mapping[str, str] = field(default_factory=dict)
    lease: ReplicaLeaseMetrics | None = None


def fetch_health(url: str) -> ServiceHealthMetrics | None:
    """Fetch a service's health from the metrics of its admin API at `url`. Return None on failure."""
    try:
        response = httpx.get(f"{url}/metrics", timeout=REQUEST_TIMEOUT_SECONDS, trust_env=False, verify=tls_verify(url))
    except httpx.HTTPError:
        return None
    return parse_health(response.text) if response.is_success else None


def parse_health(metrics: str) -> ServiceHealthMetrics:
    """Extract a service's health indicators from metrics in the Prometheus text format."""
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
    return ServiceHealthMetrics(
        lag_seconds,
        {component: int(count) for component, count in parked.items() if count},
        {peer: "open" if is_open else "closed" for peer, is_open in breakers.items()},
        _to_lease(*(lease.get(name, 0) for name in LEASE_METRICS)),
    )


def _to_lease(token: float, remaining_seconds: float, *counts: float) -> ReplicaLeaseMetrics | None:
    """Build the status of a replica's saga lease from its metrics, or return None if the fencing token is 0.

    A token of 0 means that the replica holds no lease.
    """
    return ReplicaLeaseMetrics(int(token), round(remaining_seconds, 2), *map(int, counts)) if token else None
