"""Tests of how `dockyard compare` computes cost per order, billing totals and violations for a checkout mode."""

from datetime import UTC, datetime

from lab.compare.comparison import attribute_violations, compute_cost
from lab.compare.consistency_windows import OrderHistory
from lab.compare.order_history_queries import summarise_statements
from lab.compare.resource_usage import PlatformResourceUsage, count_grpc_calls, parse_loopback_bytes
from shop_cli.audit.transaction_index import GuaranteeViolation

NOON = datetime(2026, 3, 1, 12, tzinfo=UTC)
NET_DEV = """Inter-|   Receive                                    |  Transmit
 face |bytes packets errs drop fifo frame compressed multicast|bytes packets errs drop fifo colls carrier compressed
    lo: 123456 789 0 0 0 0 0 0 123456 789 0 0 0 0 0 0
  eth0:     99   1 0 0 0 0 0 0     77   1 0 0 0 0 0 0
"""
METRICS = """# TYPE dockyard_grpc_calls_total counter
dockyard_grpc_calls_total{method="dockyard.v1.ParticipantService/ExecuteBatch",code="OK"} 40.0
dockyard_grpc_calls_total{method="dockyard.v1.ParticipantService/ExecuteBatch",code="UNAVAILABLE"} 2.0
dockyard_grpc_calls_total{method="grpc.health.v1.Health/Check",code="OK"} 1000.0
dockyard_grpc_calls_created{method="dockyard.v1.ParticipantService/ExecuteBatch",code="OK"} 1.7e+09
"""


def test_cost_is_the_usage_difference_per_order() -> None:
    before = PlatformResourceUsage({"order": 1.0, "load": 0.5}, 10, 1000, 5, 50, 3, 7)
    after = PlatformResourceUsage({"order": 3.0, "load": 1.0}, 30, 5000, 25, 250, 13, 107)

    cost = compute_cost(after - before, 10)

    assert (cost.cpu_ms, cost.cpu_ms_by_process) == (250.0, {"order": 200.0, "load": 50.0})
    assert (cost.writing_transactions, cost.wal_bytes, cost.messages) == (2.0, 400, 2.0)
    assert (cost.redis_bytes, cost.grpc_calls, cost.loopback_bytes) == (20, 1.0, 10)
    assert (PlatformResourceUsage() + after) - after == PlatformResourceUsage(
        {"order": 0.0, "load": 0.0}
    )


def test_grpc_call_count_includes_failures_but_not_health_checks() -> None:
    assert count_grpc_calls(METRICS) == 42


def test_loopback_bytes_are_counted_once() -> None:
    assert parse_loopback_bytes(NET_DEV) == 123456
    assert parse_loopback_bytes("") == 0


def test_statement_summary_counts_charges_and_refunds() -> None:
    rows = [("ord_1", "charge", 500), ("ord_1", "refund", -500), ("ord_2", "charge", 300)]

    summary = summarise_statements(["ord_1", "ord_2", "ord_3"], rows)

    assert summary.statements == {"charge, refund": 1, "charge": 1, "nothing": 1}
    assert (summary.orders, summary.lines_per_order, summary.unrefunded_minor_units) == (
        3,
        1.0,
        300,
    )


def test_violation_is_attributed_to_the_mode_of_its_order() -> None:
    histories = {"ord_1": OrderHistory("ord_1", "naive", NOON)}
    unrefunded = GuaranteeViolation(
        "G4", "charge-not-refunded", ("ord_1", "ch_1"), "5 EUR not refunded"
    )
    mismatch = GuaranteeViolation(
        "G5", "ledger-mismatch", ("pay_1",), "the provider charged 5 EUR", "naive"
    )
    stock_lost = GuaranteeViolation("G5", "stock-lost", ("SKU-0001",), "1 received")

    attributed = attribute_violations(
        [unrefunded, mismatch, stock_lost], histories, {"pay_1": "ord_1"}
    )

    assert attributed["naive"] == [(unrefunded, histories["ord_1"]), (mismatch, histories["ord_1"])]
    assert attributed[""] == [(stock_lost, None)]
