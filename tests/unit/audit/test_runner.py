"""Tests that the consistency audit waits for in-flight work and reports only violations seen in two scans."""

from collections.abc import AsyncGenerator
from dataclasses import replace

import pytest

from shop.audit.findings_accumulator import FindingsAccumulator
from shop.audit.records import (
    AuditRecords,
    ChoreographyStatusRecord,
    LedgerEntrySumRecord,
    OrderRecord,
    PaymentRecord,
    SagaStatusRecord,
    ShipmentRecord,
)
from shop.audit.rules import GuaranteeViolation
from shop.audit.runner import SCANS_MAX, AuditReport, run_audit
from tests.fakes.manual_clock import ManualClock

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
        accumulate(replace(NAIVE_RECORDS, payments=(replace(NAIVE_RECORDS.payments[0], status=status),))).in_flight == 1
    )


@pytest.mark.parametrize("status", ["authorised", "charged", "voided", "declined", "refunded"])
def test_settled_payment_is_not_in_flight(status: str) -> None:
    assert (
        accumulate(replace(NAIVE_RECORDS, payments=(replace(NAIVE_RECORDS.payments[0], status=status),))).in_flight == 0
    )


@pytest.mark.parametrize(("status", "in_flight"), [("running", 1), ("aborted", 1), ("parked", 0), ("ended", 0)])
def test_choreography_is_in_flight_until_finished_or_parked(status: str, in_flight: int) -> None:
    assert (
        accumulate(AuditRecords(choreographies=(ChoreographyStatusRecord("ord_1", status, "", 0.0),))).in_flight
        == in_flight
    )


def test_replication_lag_counts_as_in_flight() -> None:
    confirmed = replace(ORDER, status="confirmed", version=2)
    booked = ShipmentRecord("shp_1", "ord_1", "gull", "DE", "2026-02-01", "booked", 1)
    assert accumulate(replace(NAIVE_RECORDS, orders=(confirmed,))).in_flight == 1, "the read model lags"
    assert (
        accumulate(replace(NAIVE_RECORDS, orders=(confirmed,), read_model=(confirmed,), shipments=(booked,))).in_flight
        == 1
    ), "the shipment is not released yet"


def test_parked_sagas_and_choreographies_are_counted() -> None:
    records = AuditRecords(
        sagas=(SagaStatusRecord("ord_1", "parked", "inventory is unavailable"), SagaStatusRecord("ord_2", "ended", "")),
        choreographies=(ChoreographyStatusRecord("ord_3", "parked", "shipping is unavailable", 60.0),),
    )
    counts = accumulate(records).counts
    assert (counts["parked_orders"], counts["sagas"], counts["choreographies"]) == (2, 2, 1)


def test_violations_are_counted_by_coordination_mode() -> None:
    violations = {
        coordination: GuaranteeViolation("G1", "abandoned", (coordination,), "", coordination)
        for coordination in ("tcc", "naive", "")
    }
    report = AuditReport(True, {}, (violations["tcc"], violations["naive"], violations["naive"], violations[""]))
    assert report.count_by_coordination() == {"naive": 2, "tcc": 1, "": 1}


def build_unbalanced_records(entry_id: str) -> AuditRecords:
    """Build audit records with one unbalanced ledger entry, to simulate a scan that sees an incomplete change."""
    return AuditRecords(entries=(LedgerEntrySumRecord(entry_id, "EUR", 5),))


async def audit_scans(*scans: AuditRecords) -> list[str]:
    """Run an audit that reads `scans` as successive database snapshots, and return each violation's first id.

    Fails unless the audit reads all of them.
    """
    remaining = iter(scans)

    async def read_next() -> AsyncGenerator[AuditRecords, None]:
        yield next(remaining)

    report = await run_audit(read_next, ManualClock(), 0.0, lambda _: None)
    assert list(remaining) == []
    return [violation.ids[0] for violation in report.violations]


async def test_violation_missing_from_the_next_scan_is_not_reported() -> None:
    assert await audit_scans(AuditRecords()) == []
    assert await audit_scans(build_unbalanced_records("ent_1"), AuditRecords()) == []


async def test_violation_in_two_consecutive_scans_is_reported() -> None:
    assert await audit_scans(build_unbalanced_records("ent_1"), build_unbalanced_records("ent_1")) == ["ent_1"]
    assert await audit_scans(
        build_unbalanced_records("ent_1"), build_unbalanced_records("ent_2"), build_unbalanced_records("ent_2")
    ) == ["ent_2"]


async def test_audit_of_a_busy_system_stops_at_the_scan_limit() -> None:
    assert await audit_scans(*(build_unbalanced_records(f"ent_{number}") for number in range(SCANS_MAX))) == []
