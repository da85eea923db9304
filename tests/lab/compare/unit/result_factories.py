"""Factories for sample results of `dockyard compare`, used to test its table, JSON and chart output."""

from dataclasses import replace

from lab.compare.plan import COORDINATION_MODES, NAIVE
from lab.compare.result import (
    SCHEMA,
    ComparisonResult,
    CoordinationModeResult,
    FaultPhaseResult,
    Percentiles,
    RejectedOrderBillingSummary,
    ResourceUsagePerOrder,
)

PROCESSES = ("order", "inventory", "payment", "shipping", "psp", "postgres", "redis", "load")


def make_mode_result(name: str, scale: int = 1) -> CoordinationModeResult:
    cost = ResourceUsagePerOrder(
        8.0 * scale, dict.fromkeys(PROCESSES, 1.0 * scale), 3.5, 9000, 4.0, 6000, 1.5, 20_000
    )
    result = CoordinationModeResult(
        coordination=name,
        orders=2000,
        finished=2000,
        unfinished=0,
        failed=0,
        outcomes={"confirmed": 1800, "rejected: zone-not-served": 200},
        orders_per_s=200.0 / scale,
        orders_per_s_by_slice=(180.0 / scale, 220.0 / scale),
        latency_ms=Percentiles(2000, 300.0 * scale, 700.0 * scale, 900.0 * scale),
        cost_per_order=cost,
        stock_held_ms=Percentiles(
            2000, 50.0 * (scale - 1), 90.0 * (scale - 1), 100.0 * (scale - 1)
        ),
        inconsistent_ms=Percentiles(2000, 120.0, 300.0, 400.0),
        never_consistent=0,
        rejected_by_shipping=RejectedOrderBillingSummary(200, {"charge, refund": 200}, 2.0, 0),
        violations=0,
        orders_violated=0,
        rules={},
        warm_up_violations=0,
        faults=FaultPhaseResult(
            200, 200, 0, 0, ("payment", "order"), 9.0, {"confirmed": 200}, 0, 0, {}
        ),
    )
    return result if name != NAIVE else with_violations(result)


def with_violations(result: CoordinationModeResult) -> CoordinationModeResult:
    """Return a copy of a sample benchmark result, with unrefunded charges, unfinished orders and violations added."""
    faults = replace(
        result.faults,
        finished=150,
        unfinished=50,
        violations=60,
        orders_violated=55,
        rules={"G1 abandoned": 60},
    )
    return replace(
        result,
        never_consistent=200,
        rejected_by_shipping=RejectedOrderBillingSummary(200, {"charge": 200}, 1.0, 123_456),
        violations=400,
        orders_violated=200,
        rules={"G4 charge-not-refunded": 200, "G4 stock-not-released": 200},
        faults=faults,
    )


def make_comparison(*modes: CoordinationModeResult) -> ComparisonResult:
    return ComparisonResult(
        schema=SCHEMA,
        seed=1,
        orders_per_mode=2000,
        customers=64,
        rounds=5,
        rejected_share=0.1,
        seconds=200.0,
        machine={"cpu": "Test CPU", "cores": 2, "postgres": "18.1", "load_average_at_start": 0.5},
        idle_per_s={"cpu_ms": 20.0},
        modes=modes
        or tuple(make_mode_result(name, scale) for scale, name in enumerate(COORDINATION_MODES, 1)),
        unattributed_violations=0,
    )
