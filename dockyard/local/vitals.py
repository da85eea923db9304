"""What a service says about itself: how far behind everything is that follows something, and what waits for a word."""

from collections.abc import Mapping
from dataclasses import dataclass, field

import httpx
from prometheus_client.parser import text_string_to_metric_families

from dockyard.certificates import verify
from libs.telemetry import names

# In the order of a lease's fields.
LEASE = (
    names.METRIC_LEASE_TOKEN,
    names.METRIC_LEASE_SECONDS_LEFT,
    names.METRIC_MEMBERS,
    names.METRIC_SAGAS_RUNNING,
    names.METRIC_SAGA_WRITES_REFUSED,
)
# A busy service answers within a second.
ANSWER_SECONDS = 5.0


@dataclass(frozen=True, slots=True)
class Lease:
    """Under which token a process runs sagas, for how long unless it is renewed, and how many processes do.

    `writes_fenced` were to the logs of sagas that others run by now, or may.
    """

    token: int
    remaining_seconds: float
    members: int
    sagas: int
    writes_fenced: int


@dataclass(frozen=True, slots=True)
class Vitals:
    """`lag_seconds` in seconds and `parked` in numbers, by what it is; see libs.runtime.behind.

    `breakers` are "open" or "closed", by the peer that is called through them.
    """

    lag_seconds: Mapping[str, float] = field(default_factory=dict)
    parked: Mapping[str, int] = field(default_factory=dict)
    breakers: Mapping[str, str] = field(default_factory=dict)
    lease: Lease | None = None


def ask(url: str) -> Vitals | None:
    """The vitals of the service whose operators' entrance has this base URL; None when it does not answer."""
    try:
        response = httpx.get(f"{url}/metrics", timeout=ANSWER_SECONDS, trust_env=False, verify=verify(url))
    except httpx.HTTPError:
        return None
    return read(response.text) if response.is_success else None


def read(metrics: str) -> Vitals:
    """The vitals among metrics in the Prometheus text format."""
    labels = {
        names.METRIC_BEHIND_SECONDS: "component",
        names.METRIC_PARKED: "component",
        names.METRIC_BREAKER_OPEN: "peer",
    }
    found: dict[str, dict[str, float]] = {name: {} for name in labels}
    lease: dict[str, float] = {}
    for family in text_string_to_metric_families(metrics):
        if family.name in LEASE:
            lease[family.name] = sum(sample.value for sample in family.samples)
        if family.name in found:
            found[family.name] = {sample.labels[labels[family.name]]: sample.value for sample in family.samples}
    behind, parked, opened = found.values()
    return Vitals(
        behind,
        {what: int(count) for what, count in parked.items() if count},
        {peer: "open" if is_open else "closed" for peer, is_open in opened.items()},
        _lease(*(lease.get(name, 0) for name in LEASE)),
    )


def _lease(token: float, remaining_seconds: float, *counts: float) -> Lease | None:
    """None where nobody holds one."""
    return Lease(int(token), round(remaining_seconds, 2), *map(int, counts)) if token else None
