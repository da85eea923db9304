"""The result types of `dockyard compare --json`. Within one `schema` version, fields are only ever added."""

from collections.abc import Mapping
from dataclasses import dataclass

import msgspec

SCHEMA = "shop.compare/2"


@dataclass(frozen=True, slots=True)
class Percentiles:
    """The median, 99th percentile and maximum of a per-order measurement, and the number of orders measured."""

    orders: int
    p50: float
    p99: float
    max: float


@dataclass(frozen=True, slots=True)
class ResourceUsagePerOrder:
    """The average resource usage per finished order, measured until the platform is quiet again after the load.

    Attributes:
        cpu_ms: User and system time of all processes.
        cpu_ms_by_process: The same time by process. `load` is the load generator; `postgres` and `redis` are the whole
            servers.
        writing_transactions: Transaction ids assigned in all databases. A transaction that writes counts once, even if
            it aborts or is prepared. Read-only transactions do not count.
        wal_bytes: Growth of the write-ahead log.
        messages: Entries added to Redis streams.
        redis_bytes: Redis input and output, without TCP headers.
        grpc_calls: Calls that the services handled. A batch of commands is one call.
        loopback_bytes: All traffic on the loopback interface, including headers and the traffic of unrelated processes.
    """

    cpu_ms: float
    cpu_ms_by_process: Mapping[str, float]
    writing_transactions: float
    wal_bytes: float
    messages: float
    redis_bytes: float
    grpc_calls: float
    loopback_bytes: float


@dataclass(frozen=True, slots=True)
class RejectedOrderBillingSummary:
    """A summary of the charges and refunds that customers saw for orders that the shipping service rejected.

    Attributes:
        statements: The number of orders for each sequence of ledger memos, such as "charge, refund" or "nothing".
        unrefunded_minor_units: The total amount that was charged and not refunded.
    """

    orders: int
    statements: Mapping[str, int]
    lines_per_order: float
    unrefunded_minor_units: int


@dataclass(frozen=True, slots=True)
class FaultPhaseResult:
    """The outcomes and audit violations of the orders that were placed while services were killed.

    `unfinished` counts the orders that were still pending when their client timed out.
    """

    orders: int
    finished: int
    unfinished: int
    failed: int
    killed: tuple[str, ...]
    seconds: float
    outcomes: Mapping[str, int]
    violations: int
    orders_violated: int
    rules: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class CoordinationModeResult:
    """The performance, consistency and audit results of one checkout coordination mode, such as saga or TCC.

    Only `faults` covers the phase in which services are killed, and only `warm_up_violations` covers the warm-up.

    Attributes:
        orders_per_s: Finished orders divided by the total duration of the slices. A slice is one batch of orders, and
            lasts from its first request until its last order finishes.
        orders_per_s_by_slice: The throughput of each slice, which shows the variation.
        latency_ms: Time from the request until the client sees the final status (`Prefer: wait`).
        stock_held_ms: Time for which stock was reserved (tcc) or locked (twophase); 0 for an immediate deduction.
            Prepared transactions that were rolled back leave no record and are excluded.
        inconsistent_ms: Time from an order's first visible effect until all services agree on its outcome.
        never_consistent: The number of orders on which the services never agreed.
    """

    coordination: str
    orders: int
    finished: int
    unfinished: int
    failed: int
    outcomes: Mapping[str, int]
    orders_per_s: float
    orders_per_s_by_slice: tuple[float, ...]
    latency_ms: Percentiles
    cost_per_order: ResourceUsagePerOrder
    stock_held_ms: Percentiles
    inconsistent_ms: Percentiles
    never_consistent: int
    rejected_by_shipping: RejectedOrderBillingSummary
    violations: int
    orders_violated: int
    rules: Mapping[str, int]
    warm_up_violations: int
    faults: FaultPhaseResult

    @property
    def meets_guarantees(self) -> bool:
        """True if every benchmark order of the coordination mode finished and the audit found no violation."""
        return not (
            self.unfinished
            or self.failed
            or self.violations
            or self.warm_up_violations
            or self.faults.unfinished
            or self.faults.failed
            or self.faults.violations
        )


@dataclass(frozen=True, slots=True)
class ComparisonResult:
    """The complete result of `dockyard compare`: its parameters, the machine, and one result per coordination mode.

    `unattributed_violations` counts the audit violations that belong to no single mode, such as a wrong stock total.
    """

    schema: str
    seed: int
    orders_per_mode: int
    customers: int
    rounds: int
    rejected_share: float
    seconds: float
    machine: Mapping[str, str | int | float]
    idle_per_s: Mapping[str, float]
    modes: tuple[CoordinationModeResult, ...]
    unattributed_violations: int


def encode_schema() -> bytes:
    """Return the JSON Schema (draft 2020-12) of the output of `dockyard compare --json`, as stored in schema.json."""
    schema = {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        **msgspec.json.schema(ComparisonResult),
    }
    return msgspec.json.format(msgspec.json.encode(schema), indent=2) + b"\n"
