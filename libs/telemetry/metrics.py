"""Counters and histograms in the Prometheus text format; labels have few values, never ids.

Whoever counts something asks for its labels when the process starts, not when it first happens: `rate` and `increase`
do not see the first event of a series that begins with it, and an alert on what is not there stays silent.
"""

from prometheus_client import (
    CollectorRegistry,
    Counter,
    Gauge,
    Histogram,
    ProcessCollector,
    disable_created_metrics,
    generate_latest,
)

from libs.telemetry import names

# A third of all lines, which Prometheus does not use.
disable_created_metrics()  # type: ignore[no-untyped-call]

REGISTRY = CollectorRegistry()
ProcessCollector(registry=REGISTRY)

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"

# Each costs a line for every method and batch, and a process that is scraped answers nobody else meanwhile.
_ROWS = (1, 4, 16, 64, 256)
_SECONDS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0)
# An order waits for a card processor, and may wait for a service to come back.
_ORDER_SECONDS = (0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0)

HTTP_REQUESTS = Counter(
    names.METRIC_HTTP_REQUESTS, "HTTP requests answered", ("method", "route", "status"), registry=REGISTRY
)
HTTP_SECONDS = Histogram(
    names.METRIC_HTTP_SECONDS,
    "Seconds to answer an HTTP request",
    ("method", "route"),
    buckets=_SECONDS,
    registry=REGISTRY,
)
GRPC_CALLS = Counter(names.METRIC_GRPC_CALLS, "gRPC calls answered", ("method", "code"), registry=REGISTRY)
GRPC_SECONDS = Histogram(
    names.METRIC_GRPC_SECONDS, "Seconds to answer a gRPC call", ("method",), buckets=_SECONDS, registry=REGISTRY
)
BATCH_ROWS = Histogram(names.METRIC_BATCH_ROWS, "Items in a batch", ("batch",), buckets=_ROWS, registry=REGISTRY)
BATCH_SECONDS = Histogram(
    names.METRIC_BATCH_SECONDS, "Seconds a batch took", ("batch",), buckets=_SECONDS, registry=REGISTRY
)
ORDERS_PLACED = Counter(names.METRIC_ORDERS_PLACED, "Orders taken", ("coordination",), registry=REGISTRY)
ORDER_SECONDS = Histogram(
    names.METRIC_ORDER_SECONDS,
    "Seconds from when an order was placed until it was confirmed or rejected",
    ("coordination", "outcome"),
    buckets=_ORDER_SECONDS,
    registry=REGISTRY,
)
SAGAS_ENDED = Counter(
    names.METRIC_SAGAS_ENDED, "Sagas that ended or were parked", ("saga", "outcome"), registry=REGISTRY
)
SAGAS_RUNNING = Gauge(names.METRIC_SAGAS_RUNNING, "Sagas being run by this process", registry=REGISTRY)
SAGA_WRITES_REFUSED = Counter(
    names.METRIC_SAGA_WRITES_REFUSED,
    "Writes to the log of a saga that were refused because another process may run it",
    ("reason",),
    registry=REGISTRY,
)
LEASE_TOKEN = Gauge(
    names.METRIC_LEASE_TOKEN, "The token under which this process runs sagas; 0 while it may not", registry=REGISTRY
)
LEASE_SECONDS_LEFT = Gauge(
    names.METRIC_LEASE_SECONDS_LEFT, "For how long it may do so unless its lease is renewed", registry=REGISTRY
)
MEMBERS = Gauge(names.METRIC_MEMBERS, "Processes of this service that hold a lease", registry=REGISTRY)
EVENTS_PUBLISHED = Counter(names.METRIC_EVENTS_PUBLISHED, "Events sent to the broker", ("topic",), registry=REGISTRY)
EVENTS_CONSUMED = Counter(names.METRIC_EVENTS_CONSUMED, "Events applied", ("group", "topic"), registry=REGISTRY)
CLOCK_SKEW_SECONDS = Gauge(
    names.METRIC_CLOCK_SKEW_SECONDS, "How far the peer's clock is ahead of ours", ("peer",), registry=REGISTRY
)
BREAKER_OPEN = Gauge(names.METRIC_BREAKER_OPEN, "1 while the breaker refuses calls", ("peer",), registry=REGISTRY)
# Set through libs.runtime.behind, which lets ages grow.
BEHIND_SECONDS = Gauge(
    names.METRIC_BEHIND_SECONDS, "Seconds since it was last known to be up to date", ("component",), registry=REGISTRY
)
UNFINISHED = Gauge(
    names.METRIC_UNFINISHED,
    "How many of them are begun and neither ended nor parked",
    ("component",),
    registry=REGISTRY,
)
PARKED = Gauge(names.METRIC_PARKED, "How many of them wait until somebody decides", ("component",), registry=REGISTRY)
CONNECTIONS = Gauge(names.METRIC_CONNECTIONS, "Connections to the database in use", ("pool",), registry=REGISTRY)
CONNECTIONS_MAX = Gauge(names.METRIC_CONNECTIONS_MAX, "Connections that a pool may open", ("pool",), registry=REGISTRY)
DATABASE_COMMITS = Counter(names.METRIC_DATABASE_COMMITS, "Committed transactions", registry=REGISTRY)
DATABASE_STATEMENTS = Counter(names.METRIC_DATABASE_STATEMENTS, "Fixed statements that were run", registry=REGISTRY)
LIMIT = Gauge(names.METRIC_LIMIT, "How much may be under way at once, as learned", ("component",), registry=REGISTRY)
UNDER_WAY = Gauge(names.METRIC_UNDER_WAY, "How much is under way and holds a place", ("component",), registry=REGISTRY)
WAITING = Gauge(names.METRIC_WAITING, "How much waits for a place", ("component",), registry=REGISTRY)
REFUSED = Counter(
    names.METRIC_REFUSED, "What was refused at once because too much was under way", ("component",), registry=REGISTRY
)
LOOP_FAILURES = Counter(
    names.METRIC_LOOP_FAILURES, "Errors that ended a loop, which was started again", ("task",), registry=REGISTRY
)
PURGED = Counter(names.METRIC_PURGED, "Old records that were deleted", ("component",), registry=REGISTRY)


def render() -> bytes:
    """All of them, as Prometheus scrapes them."""
    return generate_latest(REGISTRY)
