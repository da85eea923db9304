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
_BATCH_SIZE_BUCKETS = (1, 4, 16, 64, 256)
_DURATION_BUCKETS = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0, 2.5, 10.0)
# An order waits for a card processor, and may wait for a service to come back.
_ORDER_DURATION_BUCKETS = (0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0)

HTTP_REQUESTS = Counter(
    names.METRIC_HTTP_REQUESTS, "HTTP requests answered", ("method", "route", "status"), registry=REGISTRY
)
HTTP_DURATION_SECONDS = Histogram(
    names.METRIC_HTTP_DURATION_SECONDS,
    "Seconds to answer an HTTP request",
    ("method", "route"),
    buckets=_DURATION_BUCKETS,
    registry=REGISTRY,
)
GRPC_CALLS = Counter(names.METRIC_GRPC_CALLS, "gRPC calls answered", ("method", "code"), registry=REGISTRY)
GRPC_DURATION_SECONDS = Histogram(
    names.METRIC_GRPC_DURATION_SECONDS,
    "Seconds to answer a gRPC call",
    ("method",),
    buckets=_DURATION_BUCKETS,
    registry=REGISTRY,
)
BATCH_ROWS = Histogram(
    names.METRIC_BATCH_ROWS, "Items in a batch", ("batch",), buckets=_BATCH_SIZE_BUCKETS, registry=REGISTRY
)
BATCH_DURATION_SECONDS = Histogram(
    names.METRIC_BATCH_DURATION_SECONDS,
    "Seconds a batch took",
    ("batch",),
    buckets=_DURATION_BUCKETS,
    registry=REGISTRY,
)
ORDERS_PLACED = Counter(names.METRIC_ORDERS_PLACED, "Orders taken", ("coordination",), registry=REGISTRY)
ORDER_DURATION_SECONDS = Histogram(
    names.METRIC_ORDER_DURATION_SECONDS,
    "Seconds from when an order was placed until it was confirmed or rejected",
    ("coordination", "outcome"),
    buckets=_ORDER_DURATION_BUCKETS,
    registry=REGISTRY,
)
SAGAS_FINISHED = Counter(
    names.METRIC_SAGAS_FINISHED, "Sagas that ended or were parked", ("saga", "outcome"), registry=REGISTRY
)
SAGAS_RUNNING = Gauge(names.METRIC_SAGAS_RUNNING, "Sagas being run by this process", registry=REGISTRY)
SAGA_WRITES_FENCED = Counter(
    names.METRIC_SAGA_WRITES_FENCED,
    "Writes to the log of a saga that were refused because another process may run it",
    ("reason",),
    registry=REGISTRY,
)
FENCING_TOKEN = Gauge(
    names.METRIC_FENCING_TOKEN, "The token under which this process runs sagas; 0 while it may not", registry=REGISTRY
)
LEASE_REMAINING_SECONDS = Gauge(
    names.METRIC_LEASE_REMAINING_SECONDS, "For how long it may do so unless its lease is renewed", registry=REGISTRY
)
CLUSTER_MEMBERS = Gauge(names.METRIC_CLUSTER_MEMBERS, "Processes of this service that hold a lease", registry=REGISTRY)
EVENTS_PUBLISHED = Counter(names.METRIC_EVENTS_PUBLISHED, "Events sent to the broker", ("topic",), registry=REGISTRY)
EVENTS_CONSUMED = Counter(names.METRIC_EVENTS_CONSUMED, "Events applied", ("group", "topic"), registry=REGISTRY)
CLOCK_SKEW_SECONDS = Gauge(
    names.METRIC_CLOCK_SKEW_SECONDS, "How far the peer's clock is ahead of ours", ("peer",), registry=REGISTRY
)
BREAKER_OPEN = Gauge(names.METRIC_BREAKER_OPEN, "1 while the breaker refuses calls", ("peer",), registry=REGISTRY)
# Set through libs.runtime.lag_registry, which lets ages grow.
LAG_SECONDS = Gauge(
    names.METRIC_LAG_SECONDS, "Seconds since it was last known to be up to date", ("component",), registry=REGISTRY
)
BACKLOG_ITEMS = Gauge(
    names.METRIC_BACKLOG_ITEMS,
    "How many of them are begun and neither ended nor parked",
    ("component",),
    registry=REGISTRY,
)
PARKED_ITEMS = Gauge(
    names.METRIC_PARKED_ITEMS, "How many of them wait until somebody decides", ("component",), registry=REGISTRY
)
DATABASE_CONNECTIONS = Gauge(
    names.METRIC_DATABASE_CONNECTIONS, "Connections to the database in use", ("pool",), registry=REGISTRY
)
DATABASE_CONNECTIONS_MAX = Gauge(
    names.METRIC_DATABASE_CONNECTIONS_MAX, "Connections that a pool may open", ("pool",), registry=REGISTRY
)
DATABASE_COMMITS = Counter(names.METRIC_DATABASE_COMMITS, "Committed transactions", registry=REGISTRY)
DATABASE_STATEMENTS = Counter(names.METRIC_DATABASE_STATEMENTS, "Fixed statements that were run", registry=REGISTRY)
CONCURRENCY_LIMIT = Gauge(
    names.METRIC_CONCURRENCY_LIMIT, "How much may be under way at once, as learned", ("component",), registry=REGISTRY
)
IN_FLIGHT = Gauge(names.METRIC_IN_FLIGHT, "How much is under way and holds a place", ("component",), registry=REGISTRY)
ADMISSION_QUEUE_LENGTH = Gauge(
    names.METRIC_ADMISSION_QUEUE_LENGTH, "How much waits for a place", ("component",), registry=REGISTRY
)
REQUESTS_REJECTED = Counter(
    names.METRIC_REQUESTS_REJECTED,
    "What was refused at once because too much was under way",
    ("component",),
    registry=REGISTRY,
)
BACKGROUND_TASK_RESTARTS = Counter(
    names.METRIC_BACKGROUND_TASK_RESTARTS,
    "Errors that ended a loop, which was started again",
    ("task",),
    registry=REGISTRY,
)
PURGED_ROWS = Counter(names.METRIC_PURGED_ROWS, "Old records that were deleted", ("component",), registry=REGISTRY)


def render() -> bytes:
    """All of them, as Prometheus scrapes them."""
    return generate_latest(REGISTRY)
