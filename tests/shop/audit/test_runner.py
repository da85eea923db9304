"""Tests that the consistency audit waits for in-flight work and reports only violations seen in two scans."""

from dataclasses import replace

import pytest

from shop_cli.audit.records import (
    AuditRecords,
    CheckoutRecord,
    OrderRecord,
    PaymentRecord,
    ShipmentRecord,
)
from shop_cli.audit.report import AuditReport
from shop_cli.audit.rules import FindingsAccumulator
from shop_cli.audit.transaction_index import GuaranteeViolation

ORDER = OrderRecord("ord_1", "pending", 1, 250, "EUR", {"rope": 1}, "naive", "ada")
NAIVE_RECORDS = AuditRecords(
    orders=(ORDER,),
    read_model=(ORDER,),
    payments=(PaymentRecord("pay_1", "ord_1", "ada", 250, "EUR", "charged"),),
)


def accumulate(*chunks: AuditRecords) -> FindingsAccumulator:
    findings = FindingsAccumulator()
    for chunk in chunks:
        findings.add(chunk)
    return findings


def test_pending_naive_order_is_not_in_flight() -> None:
    assert accumulate(NAIVE_RECORDS).in_flight == 0


@pytest.mark.parametrize("status", ["authorising", "charging", "capturing", "voiding", "refunding"])
def test_payment_awaiting_the_provider_is_in_flight(status: str) -> None:
    assert (
        accumulate(
            replace(NAIVE_RECORDS, payments=(replace(NAIVE_RECORDS.payments[0], status=status),))
        ).in_flight
        == 1
    )


@pytest.mark.parametrize("status", ["authorised", "charged", "voided", "declined", "refunded"])
def test_settled_payment_is_not_in_flight(status: str) -> None:
    assert (
        accumulate(
            replace(NAIVE_RECORDS, payments=(replace(NAIVE_RECORDS.payments[0], status=status),))
        ).in_flight
        == 0
    )


@pytest.mark.parametrize(
    ("status", "in_flight"), [("running", 1), ("aborted", 1), ("parked", 0), ("ended", 0)]
)
def test_choreography_is_in_flight_until_finished_or_parked(status: str, in_flight: int) -> None:
    assert (
        accumulate(
            AuditRecords(choreographies=(CheckoutRecord("ord_1", status, "", 0.0),))
        ).in_flight
        == in_flight
    )


@pytest.mark.parametrize(
    ("status", "in_flight"), [("running", 1), ("compensating", 1), ("parked", 0), ("ended", 0)]
)
def test_saga_is_in_flight_until_finished_or_parked(status: str, in_flight: int) -> None:
    assert (
        accumulate(AuditRecords(sagas=(CheckoutRecord("ord_1", status, ""),))).in_flight
        == in_flight
    )


def test_replication_lag_counts_as_in_flight() -> None:
    confirmed = replace(ORDER, status="confirmed", version=2)
    booked = ShipmentRecord("shp_1", "ord_1", "gull", "DE", "2026-02-01", "booked", 1)
    assert accumulate(replace(NAIVE_RECORDS, orders=(confirmed,))).in_flight == 1, (
        "the read model lags"
    )
    assert (
        accumulate(
            replace(
                NAIVE_RECORDS, orders=(confirmed,), read_model=(confirmed,), shipments=(booked,)
            )
        ).in_flight
        == 1
    ), "the shipment is not released yet"


def test_parked_sagas_and_choreographies_are_counted() -> None:
    records = AuditRecords(
        sagas=(
            CheckoutRecord("ord_1", "parked", "inventory is unavailable"),
            CheckoutRecord("ord_2", "ended", ""),
        ),
        choreographies=(CheckoutRecord("ord_3", "parked", "shipping is unavailable", 60.0),),
    )
    counts = accumulate(records).counts
    assert (counts["parked_orders"], counts["sagas"], counts["choreographies"]) == (2, 2, 1)


def test_violations_are_counted_by_coordination_mode() -> None:
    violations = {
        coordination: GuaranteeViolation("G1", "abandoned", (coordination,), "", coordination)
        for coordination in ("tcc", "naive", "")
    }
    report = AuditReport(
        True, {}, (violations["tcc"], violations["naive"], violations["naive"], violations[""])
    )
    assert report.count_by_coordination() == {"naive": 2, "tcc": 1, "": 1}
