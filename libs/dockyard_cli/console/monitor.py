"""The health and traffic of all replicas, read from their Prometheus metrics while a page asks for them."""

import asyncio
import math
import re
from collections import defaultdict, deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import NamedTuple

import httpx
from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from dockyard.clock import Clock
from dockyard.grpc.methods import SERVER_ERRORS
from dockyard.telemetry import names
from dockyard_cli.console.replicas import PENDING, Replica, ReplicaFinder

# All open pages share one scrape in this time.
SCRAPE_INTERVAL_SECONDS = 1.8
SCRAPE_TIMEOUT_SECONDS = 2.0
# After a longer pause, a rate would describe the past.
MAX_RATE_WINDOW_SECONDS = 15.0
HISTORY_POINTS = 30
# A saga may make only one attempt in ten seconds, so failed calls are averaged over this many scrapes.
FAILED_CALLS_SCRAPES = 8
# Consumers and projections poll every few seconds, so a smaller lag is normal.
MIN_LAG_SECONDS = 10.0

_COUNTERS = (names.METRIC_HTTP_REQUESTS, names.METRIC_GRPC_CALLS, names.METRIC_COMMANDS)
_FAILED_CALLS = f"{names.METRIC_CALLS_FAILED}_total"
# The labels of the event counters tell which topics a service uses.
_PUBLISHED = f"{names.METRIC_EVENTS_PUBLISHED}_total"
_CONSUMED = f"{names.METRIC_EVENTS_CONSUMED}_total"
_ALWAYS_READ = (
    _FAILED_CALLS,
    _PUBLISHED,
    _CONSUMED,
    names.METRIC_BACKLOG_ITEMS,
    names.METRIC_BREAKER_OPEN,
    names.METRIC_LAG_SECONDS,
    names.METRIC_PARKED_ITEMS,
    names.METRIC_CONCURRENCY_LIMIT,
    names.METRIC_IN_FLIGHT,
)
# Parsing is the main cost of a scrape, so only the lines that are shown get parsed. Most counters are zero.
_SHOWN_LINES = re.compile(
    rf"^(?:(?:{'|'.join(_COUNTERS)})_total\{{.*\}} (?!0\.0$)|(?:{'|'.join(_ALWAYS_READ)})\{{).*\n",
    re.MULTILINE,
)
# Probes, and the framework's own queries, including those of the console.
_NOT_TRAFFIC = re.compile(
    r"GET /(healthz|readyz|metrics|v1/(transactions|timers|messages|aggregates|projections))"
    r"|GET unmatched|grpc\.|dockyard\."
)
# A publisher reports the lag of each consumer group as the component `consumer <service>-<topic>`.
_CONSUMER = "consumer "
# Stalled sagas are also counted as `sagas`.
_NOT_BACKLOG = ("waiting sagas", "stalled sagas")


class Traffic(NamedTuple):
    """Counts or rates of all requests and commands, of those that failed, and of those that were shed with 429."""

    requests: float = 0.0
    errors: float = 0.0
    shed: float = 0.0


@dataclass(frozen=True, slots=True)
class ReplicaHealth:
    """The state of one replica. `rates` is per second, and None until there are two scrapes."""

    name: str
    phase: str
    rates: Traffic | None = None
    open_breakers: Mapping[str, bool] = field(default_factory=dict)
    lag_seconds: Mapping[str, float] = field(default_factory=dict)
    # The age of unfinished work, such as sagas and holds, which usually waits for another service.
    wait_seconds: Mapping[str, float] = field(default_factory=dict)
    # What this replica sees of other services: the lag of its topics' consumers, and its failed calls per second.
    consumer_lag_seconds: Mapping[str, float] = field(default_factory=dict)
    failed_calls: Mapping[str, float] = field(default_factory=dict)
    publishes: Collection[str] = ()
    consumes: Collection[str] = ()
    parked: Mapping[str, float] = field(default_factory=dict)
    backlog: Mapping[str, float] = field(default_factory=dict)
    # The slots in use and the concurrency limit, by component.
    admission: Mapping[str, tuple[float, float]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class ServiceHealth:
    """The state of a service.

    Attributes:
        history: Its recent request rates, oldest first.
        others: The replicas of all services, which report what this one cannot while it is down.
        publishes: The topics to which it published when it last responded.
        consumes: The topics that it consumed then.
    """

    name: str
    replicas: Sequence[ReplicaHealth]
    history: Sequence[float] = ()
    others: Sequence[ReplicaHealth] = ()
    publishes: Collection[str] = ()
    consumes: Collection[str] = ()

    @property
    def ready(self) -> int:
        return sum(1 for replica in self.replicas if replica.phase == "ready")

    @property
    def rates(self) -> Traffic | None:
        known = [replica.rates for replica in self.replicas if replica.rates]
        return _add(known) if known else None

    @property
    def open_breakers(self) -> list[str]:
        peers: set[str] = set()
        for replica in self.replicas:
            peers.update(peer for peer, is_open in replica.open_breakers.items() if is_open)
        return sorted(peers)

    @property
    def failures(self) -> float:
        """The failed requests per second. A replica that is down counts none, so its callers' failures count too."""
        own = self.rates.errors if self.rates else 0.0
        at_callers = sum(replica.failed_calls.get(self.name, 0.0) for replica in self.others)
        are_all_ready = self.ready > 0 and self.ready == len(self.replicas)
        return own if are_all_ready else max(own, at_callers)

    @property
    def lagging(self) -> dict[str, float]:
        """The seconds by which the service's own background work is behind, by component."""
        consumers = _highest(replica.consumer_lag_seconds for replica in self.others)
        lags = {
            name: seconds
            for name, seconds in consumers.items()
            if name.startswith(f"{_CONSUMER}{self.name}-")
        }
        lags |= _highest(replica.lag_seconds for replica in self.replicas)
        return {name: seconds for name, seconds in lags.items() if seconds >= MIN_LAG_SECONDS}

    @property
    def waiting(self) -> dict[str, float]:
        """The seconds for which its oldest unfinished work has waited, by component."""
        waits = _highest(replica.wait_seconds for replica in self.replicas)
        return {name: seconds for name, seconds in waits.items() if seconds >= MIN_LAG_SECONDS}

    @property
    def parked(self) -> int:
        """The number of items that wait for an operator. Every replica reports the same ones."""
        items = _highest(replica.parked for replica in self.replicas)
        return int(sum(items.values()))

    @property
    def waiting_sagas(self) -> int:
        """The number of its sagas that wait for a signal, a time or a pending action. This is not a problem."""
        items = _highest(replica.backlog for replica in self.replicas)
        return int(items.get("waiting sagas", 0))

    @property
    def backlog(self) -> int:
        """The number of its running sagas and choreographies, holds and due jobs. Waiting sagas are not included."""
        items = _highest(replica.backlog for replica in self.replicas)
        return int(sum(count for name, count in items.items() if not name.startswith(_NOT_BACKLOG)))

    @property
    def tone(self) -> str:
        """`bad` if no replica is ready, `warn` for its own problems, `busy` if it waits for others, else `good`."""
        if not self.ready:
            return "busy" if any(replica.phase == PENDING for replica in self.replicas) else "bad"
        if self.ready < len(self.replicas) or self.lagging or self.parked:
            return "warn"
        if self.failures and not self.open_breakers:
            return "warn"
        if self.open_breakers or self.waiting:
            return "busy"
        return "warn" if self.rates and self.rates.shed else "good"


class Monitor:
    """A cache of the replicas' metrics. It does nothing while no page is open."""

    def __init__(self, http: httpx.AsyncClient, replicas: ReplicaFinder, clock: Clock) -> None:
        self._http = http
        self._replicas = replicas
        self._clock = clock
        self._lock = asyncio.Lock()
        self._scraped_at = -math.inf
        self._counts: Mapping[str, tuple[float, Traffic]] = {}
        self._history: dict[str, deque[float]] = defaultdict(lambda: deque(maxlen=HISTORY_POINTS))
        self._failed_calls: dict[str, deque[tuple[float, Mapping[str, float]]]] = {}
        self._services: Mapping[str, ServiceHealth] = {}

    async def services(self) -> Mapping[str, ServiceHealth]:
        """Return the state of every service by name, at most two seconds old."""
        async with self._lock:
            if self._clock.monotonic() - self._scraped_at >= SCRAPE_INTERVAL_SECONDS:
                await self._scrape_all()
            return self._services

    def expire(self) -> None:
        """Make the next call of `services` scrape again."""
        self._scraped_at = min(self._scraped_at, self._clock.monotonic() - SCRAPE_INTERVAL_SECONDS)

    async def _scrape_all(self) -> None:
        if self._clock.monotonic() - self._scraped_at > MAX_RATE_WINDOW_SECONDS:
            self._counts = {}
            self._history.clear()

        replicas = await self._replicas.find()
        self._failed_calls = {
            name: scrapes for name, scrapes in self._failed_calls.items() if name in self._counts
        }

        counts: dict[str, tuple[float, Traffic]] = {}
        healths = await asyncio.gather(*(self._scrape(replica, counts) for replica in replicas))
        self._counts = counts
        self._scraped_at = self._clock.monotonic()

        services = {}
        for name in self._replicas.services:
            own = [
                health
                for replica, health in zip(replicas, healths, strict=True)
                if replica.service == name
            ]
            service = self._services.get(name, ServiceHealth(name, own))
            service = replace(service, replicas=own, others=healths)
            if service.ready:
                publishes = {topic for replica in own for topic in replica.publishes}
                consumes = {topic for replica in own for topic in replica.consumes}
                service = replace(service, publishes=publishes, consumes=consumes)

            if service.rates or self._history[name]:
                rates = service.rates or Traffic()
                self._history[name].append(rates.requests)
            services[name] = replace(service, history=tuple(self._history[name]))

        self._services = services

    async def _scrape(
        self, replica: Replica, counts: dict[str, tuple[float, Traffic]]
    ) -> ReplicaHealth:
        """Read one replica's metrics, and add its request counts to `counts`."""
        if replica.phase != "ready":
            return ReplicaHealth(replica.name, replica.phase)

        try:
            get = partial(replica.request, self._http, "GET", timeout=SCRAPE_TIMEOUT_SECONDS)
            metrics, readiness = await asyncio.gather(get("/metrics"), get("/readyz"))
        except httpx.TransportError:
            return ReplicaHealth(replica.name, "not responding")

        samples = parse_samples(metrics.text)
        current = (self._clock.monotonic(), count_traffic(samples))
        counts[replica.name] = current
        previous = self._counts.get(replica.name)
        rates = compute_rates(previous, current) if previous else None

        phase = "ready" if readiness.is_success else "not ready"
        health = _to_health(replica.name, phase, rates, samples)
        failed_totals = _by_label(samples, _FAILED_CALLS, "peer")
        return replace(health, failed_calls=self._rate_failed_calls(replica, failed_totals))

    def _rate_failed_calls(self, replica: Replica, totals: Mapping[str, float]) -> dict[str, float]:
        """Record a replica's numbers of failed calls by peer, and return their recent rates."""
        now = self._clock.monotonic()
        scrapes = self._failed_calls.setdefault(replica.name, deque(maxlen=FAILED_CALLS_SCRAPES))
        scrapes.append((now, totals))

        since, before = scrapes[0]
        changes = {peer: total - before.get(peer, 0.0) for peer, total in totals.items()}
        return {peer: change / (now - since) for peer, change in changes.items() if change > 0}


def parse_samples(metrics: str) -> list[Sample]:
    """Parse the samples that the console shows from the Prometheus text format."""
    families = text_string_to_metric_families("".join(_SHOWN_LINES.findall(metrics)))
    return [sample for family in families for sample in family.samples]


def count_traffic(samples: Iterable[Sample]) -> Traffic:
    """Add up the HTTP requests, gRPC calls and saga commands that a process has handled for its clients."""
    counts = []
    for sample in samples:
        labels = sample.labels
        operation = f"{labels.get('method', '')} {labels.get('route', '')}"
        if sample.name.removesuffix("_total") in _COUNTERS and not _NOT_TRAFFIC.match(operation):
            result = labels.get("status") or labels.get("code") or labels["outcome"]
            is_error = result.startswith("5") or result in {*SERVER_ERRORS, "failed"}
            is_shed = result in {"429", "RESOURCE_EXHAUSTED"}

            errors = sample.value if is_error else 0.0
            shed = sample.value if is_shed else 0.0
            counts.append(Traffic(sample.value, errors, shed))

    return _add(counts)


def compute_rates(before: tuple[float, Traffic], after: tuple[float, Traffic]) -> Traffic | None:
    """Return the rates between two pairs of time and counts, or None if the process has restarted in between."""
    start, old_counts = before
    end, new_counts = after
    changes = [new - old for old, new in zip(old_counts, new_counts, strict=True)]
    if min(changes) >= 0:
        return Traffic(*(change / (end - start) for change in changes))
    return None


def _to_health(
    name: str, phase: str, rates: Traffic | None, samples: Sequence[Sample]
) -> ReplicaHealth:
    gauge = partial(_by_label, samples)
    lags = gauge(names.METRIC_LAG_SECONDS)
    waits = {name: lags.pop(name, 0.0) for name in gauge(names.METRIC_BACKLOG_ITEMS)}
    consumer_lags = {name: lags.pop(name) for name in [*lags] if name.startswith(_CONSUMER)}
    in_flight = gauge(names.METRIC_IN_FLIGHT)
    limits = gauge(names.METRIC_CONCURRENCY_LIMIT)

    return ReplicaHealth(
        name,
        phase,
        rates,
        open_breakers={
            peer: bool(value) for peer, value in gauge(names.METRIC_BREAKER_OPEN, "peer").items()
        },
        lag_seconds=lags,
        wait_seconds=waits,
        consumer_lag_seconds=consumer_lags,
        publishes=[*gauge(_PUBLISHED, "topic")],
        consumes=[*gauge(_CONSUMED, "topic")],
        backlog=gauge(names.METRIC_BACKLOG_ITEMS),
        parked=gauge(names.METRIC_PARKED_ITEMS),
        admission={
            component: (in_flight.get(component, 0.0), limit) for component, limit in limits.items()
        },
    )


def _by_label(samples: Sequence[Sample], metric: str, label: str = "component") -> dict[str, float]:
    return {sample.labels[label]: sample.value for sample in samples if sample.name == metric}


def _add(parts: Iterable[Traffic]) -> Traffic:
    return Traffic(*map(sum, zip(*parts, strict=True)))


def _highest(mappings: Iterable[Mapping[str, float]]) -> dict[str, float]:
    """Return the highest value of each key. It sorts last, and so replaces the others."""
    return dict(sorted(item for mapping in mappings for item in mapping.items()))
