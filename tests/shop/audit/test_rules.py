"""Tests that the consistency audit reports each kind of violation that is injected into clean records."""

import re
from collections.abc import Callable
from dataclasses import replace

import pytest

from shop_cli.audit.records import (
    AuditRecords,
    CarrierCapacityRecord,
    CheckoutRecord,
    LedgerEntrySumRecord,
    OrderRecord,
    PaymentBalanceRecord,
    PaymentRecord,
    PreparedTransactionRecord,
    ProductListingRecord,
    ProductStockRecord,
    ProviderChargeRecord,
    ShipmentRecord,
    StepRecord,
    StockDeductionRecord,
)
from shop_cli.audit.rules import RULES, FindingsAccumulator, apply_rules
from shop_cli.audit.transaction_index import GuaranteeViolation, TransactionIndex


def audit_records(records: AuditRecords) -> list[GuaranteeViolation]:
    return sorted(apply_rules(RULES, records, TransactionIndex(records)))


# Three orchestrated orders (confirmed, rejected, pending), a pending TCC order with all its holds, a rejected two-phase
# commit order, and a pending choreographed order.
ORDERS = (
    OrderRecord("ord_1", "confirmed", 2, 9800, "EUR", {"lamp": 2}, "orchestrated", "ada"),
    OrderRecord("ord_2", "rejected", 2, 250, "EUR", {"rope": 1}, "orchestrated", "bob"),
    OrderRecord("ord_3", "pending", 1, 250, "EUR", {"rope": 1}, "orchestrated", "bob"),
    OrderRecord("ord_4", "pending", 1, 750, "EUR", {"rope": 3}, "tcc", "bob"),
    OrderRecord("ord_5", "rejected", 2, 250, "EUR", {"rope": 1}, "twophase", "eve"),
    OrderRecord("ord_6", "pending", 1, 250, "EUR", {"rope": 1}, "choreographed", "eve"),
)
LISTINGS = (
    ProductListingRecord("lamp", "Lamp", 4900, "EUR", 1),
    ProductListingRecord("rope", "Rope", 250, "EUR", 3),
)

CLEAN_RECORDS = AuditRecords(
    orders=ORDERS,
    read_model=ORDERS,
    sagas=(
        CheckoutRecord("ord_1", "ended", ""),
        CheckoutRecord("ord_2", "ended", ""),
        CheckoutRecord("ord_3", "running", ""),
        CheckoutRecord("ord_4", "running", ""),
        CheckoutRecord("ord_5", "ended", ""),
    ),
    choreographies=(CheckoutRecord("ord_6", "running", "", -20.0),),
    listings=LISTINGS,
    catalogue=LISTINGS,
    products=(ProductStockRecord("lamp", 8, 0, 2, 10), ProductStockRecord("rope", 7, 3, 0, 10)),
    deductions=(
        StockDeductionRecord("ord_1", "deducted", {"lamp": 2}),
        StockDeductionRecord("ord_2", "restocked", {"rope": 1}),
        StockDeductionRecord("ord_4", "held", {"rope": 3}),
    ),
    payments=(
        PaymentRecord("pay_1", "ord_1", "ada", 9800, "EUR", "charged"),
        PaymentRecord("pay_2", "ord_2", "bob", 250, "EUR", "refunded"),
        PaymentRecord("pay_4", "ord_4", "bob", 750, "EUR", "authorised"),
        PaymentRecord("pay_5", "ord_5", "eve", 250, "EUR", "voided"),
    ),
    entries=(LedgerEntrySumRecord("ent_1", "EUR", 0),),
    balances=(PaymentBalanceRecord("pay_1", 9800), PaymentBalanceRecord("pay_2", 0)),
    capacities=(CarrierCapacityRecord("gull", "DE", "2026-02-01", 2, 5),),
    shipments=(
        ShipmentRecord("shp_1", "ord_1", "gull", "DE", "2026-02-01", "released", 1),
        ShipmentRecord("shp_2", "ord_2", "gull", "DE", "2026-02-01", "cancelled", 1),
        ShipmentRecord("shp_4", "ord_4", "gull", "DE", "2026-02-01", "held", 1),
    ),
    charges=(
        ProviderChargeRecord("ch_1", "pay_1", 9800, "EUR", 0, "captured"),
        ProviderChargeRecord("ch_2", "pay_2", 250, "EUR", 250, "captured"),
        ProviderChargeRecord("ch_4", "pay_4", 750, "EUR", 0, "authorised"),
        ProviderChargeRecord("ch_5", "pay_5", 250, "EUR", 0, "voided"),
    ),
    prepared=(PreparedTransactionRecord("inventory", "dockyard/inventory/ord_4", "ord_4", 2.0),),
    steps=(
        StepRecord("packing", "ord_1", "reserve", "applied"),
        StepRecord("packing", "ord_2", "reserve", "compensated"),
        StepRecord("packing", "ord_3", "reserve", "applied"),
        StepRecord("packing", "ord_4", "reserve", "held"),
        StepRecord("packing", "manual", "reserve", "applied"),
    ),
)

AuditRecordsMutation = Callable[[AuditRecords], AuditRecords]


def test_clean_records_have_no_violation() -> None:
    assert audit_records(CLEAN_RECORDS) == []


def change_first(field: str, **changes: object) -> AuditRecordsMutation:
    """Return a function that alters audit test data by applying `changes` to the first row of `field`."""

    def mutate(records: AuditRecords) -> AuditRecords:
        head, *rest = getattr(records, field)
        return replace(records, **{field: (replace(head, **changes), *rest)})

    return mutate


def add_row(field: str, row: object) -> AuditRecordsMutation:
    return lambda records: replace(records, **{field: (*getattr(records, field), row)})


def remove_first(field: str) -> AuditRecordsMutation:
    return lambda records: replace(records, **{field: getattr(records, field)[1:]})


def change_row(field: str, index: int, **changes: object) -> AuditRecordsMutation:
    """Return a function that alters audit test data by applying `changes` to the row at `index` of `field`."""

    def mutate(records: AuditRecords) -> AuditRecords:
        rows = list(getattr(records, field))
        rows[index] = replace(rows[index], **changes)
        return replace(records, **{field: tuple(rows)})

    return mutate


def remove_row(field: str, index: int) -> AuditRecordsMutation:
    def mutate(records: AuditRecords) -> AuditRecords:
        rows = list(getattr(records, field))
        del rows[index]
        return replace(records, **{field: tuple(rows)})

    return mutate


def compose(*mutations: AuditRecordsMutation) -> AuditRecordsMutation:
    def mutate(records: AuditRecords) -> AuditRecords:
        for mutation in mutations:
            records = mutation(records)
        return records

    return mutate


def make_naive(*mutations: AuditRecordsMutation) -> AuditRecordsMutation:
    """Return a function that makes the test order `ord_3` uncoordinated and abandoned, then applies `mutations`."""
    return compose(
        change_row("orders", 2, coordination="naive"), remove_row("sagas", 2), *mutations
    )


ADD_CHARGE = compose(
    add_row("payments", PaymentRecord("pay_3", "ord_3", "bob", 250, "EUR", "charged")),
    add_row("charges", ProviderChargeRecord("ch_3", "pay_3", 250, "EUR", 0, "captured")),
)


def make_waiting(*mutations: AuditRecordsMutation) -> AuditRecordsMutation:
    """Return a function that makes the test order `ord_3` wait for 3-D Secure, then applies `mutations`."""
    return compose(
        change_row("sagas", 2, status="waiting", overdue_seconds=-600.0),
        add_row("deductions", StockDeductionRecord("ord_3", "deducted", {"rope": 1})),
        change_row("products", 1, on_hand=6, sold=1),
        add_row("payments", PaymentRecord("pay_3", "ord_3", "bob", 250, "EUR", "unconfirmed")),
        add_row("charges", ProviderChargeRecord("ch_3", "pay_3", 250, "EUR", 0, "unconfirmed")),
        *mutations,
    )


@pytest.mark.parametrize(
    ("mutate", "in_flight"),
    [
        (make_waiting(), 0),
        (make_waiting(change_row("sagas", 2, overdue_seconds=1.0)), 1),
        (make_waiting(change_row("charges", -1, status="captured")), 1),
    ],
    ids=["waiting", "due", "confirmed, but the payment service has not heard"],
)
def test_a_waiting_order_is_settled_until_its_wait_ends(
    mutate: AuditRecordsMutation, in_flight: int
) -> None:
    findings = FindingsAccumulator()

    findings.add(mutate(CLEAN_RECORDS))

    # `ord_4` and `ord_6` are in flight too.
    assert (findings.collect_violations(), findings.in_flight) == ([], 2 + in_flight)


VIOLATION_CASES: dict[str, tuple[AuditRecordsMutation, str]] = {
    "waiting past its deadline": (
        make_waiting(change_row("sagas", 2, overdue_seconds=60.0)),
        "G15 wait-overdue ord_3",
    ),
    "waiting, stock returned": (
        make_waiting(change_row("deductions", -1, status="restocked")),
        "G3 stock-not-deducted ord_3",
    ),
    "waiting without a charge": (
        make_waiting(remove_row("charges", -1)),
        "G15 nothing-to-confirm ord_3",
    ),
    "waiting, already booked": (
        make_waiting(
            add_row(
                "shipments",
                ShipmentRecord("shp_3", "ord_3", "gull", "DE", "2026-02-01", "booked", 1),
            )
        ),
        "G15 booked-before-payment ord_3",
    ),
    "waiting, in the ledger": (
        make_waiting(add_row("balances", PaymentBalanceRecord("pay_3", 250))),
        "G5 ledger-mismatch pay_3",
    ),
    "waiting for a decided payment": (
        make_waiting(change_row("payments", -1, status="declined")),
        "G15 wake-up-lost ord_3",
    ),
    "rejected, still waiting": (
        make_waiting(change_row("orders", 2, status="rejected")),
        "G15 decided-but-waiting ord_3",
    ),
    "rejected, but the customer can still pay": (
        change_row("charges", 3, status="unconfirmed"),
        "G4 hold-not-released ord_5",
    ),
    "pending order without a saga": (remove_row("sagas", 2), "G1 abandoned ord_3"),
    "pending order with a finished saga": (
        change_row("sagas", 2, status="ended"),
        "G1 abandoned ord_3",
    ),
    "saga parked without a reason": (
        change_row("sagas", 2, status="parked"),
        "G1 parked-without-reason ord_3",
    ),
    "duplicate charge": (
        add_row("charges", ProviderChargeRecord("ch_9", "pay_1", 9800, "EUR", 0, "captured")),
        "G2 charged-twice ord_1",
    ),
    "duplicate deduction": (
        add_row("deductions", StockDeductionRecord("ord_1", "deducted", {"lamp": 2})),
        "G2 deducted-twice ord_1",
    ),
    "duplicate shipment": (
        add_row(
            "shipments", ShipmentRecord("shp_9", "ord_1", "gull", "DE", "2026-02-01", "booked", 1)
        ),
        "G2 shipped-twice ord_1",
    ),
    "more refunded than charged": (
        change_row("charges", 1, refunded_minor=500),
        "G2 refunded-too-much ch_2",
    ),
    "confirmed, never charged": (remove_first("charges"), "G3 not-paid-once ord_1"),
    "confirmed, charge refunded": (
        change_first("charges", refunded_minor=9800),
        "G3 not-paid-once ord_1",
    ),
    "confirmed, wrong amount": (change_first("charges", amount_minor=1), "G3 wrong-amount ord_1"),
    "free, but charged": (change_first("orders", total_minor=0), "G3 free-order-charged ord_1"),
    "confirmed, stock restocked": (
        change_first("deductions", status="restocked"),
        "G3 stock-not-deducted ord_1",
    ),
    "confirmed, wrong quantity deducted": (
        change_first("deductions", lines={"lamp": 1}),
        "G3 wrong-stock ord_1",
    ),
    "confirmed, shipment cancelled": (
        change_first("shipments", status="cancelled"),
        "G3 no-live-shipment ord_1",
    ),
    "confirmed, step still held": (
        change_first("steps", status="held"),
        "G3 step-not-applied ord_1",
    ),
    "confirmed, step compensated": (
        change_first("steps", status="compensated"),
        "G3 step-not-applied ord_1",
    ),
    "rejected, step not compensated": (
        change_row("steps", 1, status="applied"),
        "G4 step-not-compensated ord_2",
    ),
    "abandoned, step not compensated": (make_naive(), "G4 step-not-compensated ord_3"),
    "rejected, charge not refunded": (
        change_row("charges", 1, refunded_minor=0),
        "G4 charge-not-refunded ord_2",
    ),
    "rejected, stock not restocked": (
        change_row("deductions", 1, status="deducted"),
        "G4 stock-not-released ord_2",
    ),
    "rejected, shipment not cancelled": (
        change_row("shipments", 1, status="booked"),
        "G4 shipment-not-cancelled ord_2",
    ),
    "deduction without an order": (
        add_row("deductions", StockDeductionRecord("ord_9", "restocked", {})),
        "G4 orphan-deduction ord_9",
    ),
    "charge without a payment": (
        add_row("charges", ProviderChargeRecord("ch_9", "pay_9", 100, "EUR", 0, "captured")),
        "G4 orphan-charge ch_9",
    ),
    "pending order without a choreography record": (
        remove_first("choreographies"),
        "G1 abandoned ord_6",
    ),
    "pending order with a finished choreography": (
        change_first("choreographies", status="ended"),
        "G1 abandoned ord_6",
    ),
    "choreography parked without a reason": (
        change_first("choreographies", status="parked"),
        "G1 parked-without-reason ord_6",
    ),
    "choreography past its deadline": (
        change_first("choreographies", overdue_seconds=60.0),
        "G1 choreography-overdue ord_6",
    ),
    "aborted choreography past its deadline": (
        change_first("choreographies", status="aborted", overdue_seconds=60.0),
        "G1 choreography-overdue ord_6",
    ),
    "abandoned naive order": (make_naive(), "G1 abandoned ord_3"),
    "abandoned naive order with a charge": (make_naive(ADD_CHARGE), "G4 charge-not-refunded ord_3"),
    "abandoned naive order with a deduction": (
        make_naive(add_row("deductions", StockDeductionRecord("ord_3", "deducted", {"rope": 1}))),
        "G4 stock-not-released ord_3",
    ),
    "abandoned naive order with a shipment": (
        make_naive(
            add_row(
                "shipments",
                ShipmentRecord("shp_3", "ord_3", "gull", "DE", "2026-02-01", "booked", 1),
            )
        ),
        "G4 shipment-not-cancelled ord_3",
    ),
    "duplicate authorisation": (
        add_row("charges", ProviderChargeRecord("ch_9", "pay_4", 750, "EUR", 0, "authorised")),
        "G2 charged-twice ord_4",
    ),
    "refund of an uncaptured authorisation": (
        change_row("charges", 2, refunded_minor=750),
        "G2 refunded-too-much ch_4",
    ),
    "confirmed, never captured": (
        change_first("charges", status="authorised"),
        "G3 not-paid-once ord_1",
    ),
    "confirmed, stock still held": (
        change_first("deductions", status="held"),
        "G3 hold-not-released ord_1",
    ),
    "confirmed, money still authorised": (
        change_first("charges", status="authorised"),
        "G3 hold-not-released ord_1",
    ),
    "confirmed, shipping slot still held": (
        change_first("shipments", status="held"),
        "G3 hold-not-released ord_1",
    ),
    "rejected, stock still held": (
        change_row("deductions", 1, status="held"),
        "G4 hold-not-released ord_2",
    ),
    "rejected, payment still authorised": (
        change_row("payments", 3, status="authorised"),
        "G4 hold-not-released ord_5",
    ),
    "rejected, still authorised at the provider": (
        change_row("charges", 3, status="authorised"),
        "G4 hold-not-released ord_5",
    ),
    "rejected, payment captured": (
        change_row("charges", 3, status="captured"),
        "G4 charge-not-refunded ord_5",
    ),
    "cancelled, shipping slot still held": (
        compose(
            change_row("orders", 1, status="cancelled"), change_row("shipments", 1, status="held")
        ),
        "G4 hold-not-released ord_2",
    ),
    "hold without a saga": (remove_row("sagas", 3), "G4 hold-not-released ord_4"),
    "authorisation without a payment": (
        add_row("charges", ProviderChargeRecord("ch_9", "pay_9", 100, "EUR", 0, "authorised")),
        "G4 orphan-charge ch_9",
    ),
    "prepared transaction past its age limit": (
        change_first("prepared", age_seconds=90.0),
        "G4 prepared-not-resolved ord_4",
    ),
    "rejected, transaction still prepared": (
        change_first("prepared", gid="dockyard/payment/ord_5", transaction_id="ord_5"),
        "G4 prepared-not-resolved ord_5",
    ),
    "confirmed, transaction still prepared": (
        change_first("prepared", gid="dockyard/payment/ord_1", transaction_id="ord_1"),
        "G3 prepared-not-resolved ord_1",
    ),
    "prepared transaction of another application": (
        add_row("prepared", PreparedTransactionRecord("order", "foreign-gid", "", 90.0)),
        "G4 prepared-not-resolved foreign-gid",
    ),
    "reserved stock exceeds the holds": (
        change_row("products", 1, on_hand=6, reserved=4),
        "G5 reserved-mismatch rope",
    ),
    "hold without reserved stock": (
        change_row("products", 1, on_hand=10, reserved=0),
        "G5 reserved-mismatch rope",
    ),
    "authorisation posted to the ledger": (
        add_row("balances", PaymentBalanceRecord("pay_4", 750)),
        "G5 ledger-mismatch pay_4",
    ),
    "authorised payment captured at the provider": (
        change_row("charges", 2, status="captured"),
        "G5 provider-mismatch pay_4",
    ),
    "charged payment voided at the provider": (
        change_first("charges", status="voided"),
        "G5 provider-mismatch pay_1",
    ),
    "held shipping slot missing from the booked count": (
        change_first("capacities", booked=1),
        "G5 capacity-mismatch gull",
    ),
    "unbalanced ledger entry": (change_first("entries", sum_minor=1), "G5 entry-unbalanced ent_1"),
    "payment missing from the ledger": (
        change_first("balances", charged_minor=0),
        "G5 ledger-mismatch pay_1",
    ),
    "payment missing at the provider": (remove_first("charges"), "G5 provider-mismatch pay_1"),
    "stock totals do not add up": (change_first("products", on_hand=7), "G5 stock-lost lamp"),
    "stock below zero": (change_first("products", on_hand=-1, sold=11), "G5 stock-lost lamp"),
    "sold without a deduction": (
        change_first("products", sold=3, on_hand=7),
        "G5 sold-mismatch lamp",
    ),
    "carrier capacity oversold": (
        change_first("capacities", parcels_per_day=0),
        "G5 capacity-oversold gull",
    ),
    "wrong booked count": (change_first("capacities", booked=3), "G5 capacity-mismatch gull"),
    "booking without a capacity row": (remove_first("capacities"), "G5 capacity-mismatch gull"),
    "order missing from the read model": (
        remove_first("read_model"),
        "G10 read-model-missing-order ord_1",
    ),
    "running choreography of a finished order": (
        add_row("choreographies", CheckoutRecord("ord_1", "running", "", -9.0)),
        "G1 choreography-unfinished ord_1",
    ),
    "stale read model": (
        change_first("read_model", status="pending", version=1),
        "G10 read-model-mismatch ord_1",
    ),
    "wrong customer in the read model": (
        change_first("read_model", customer_id="eve"),
        "G10 read-model-mismatch ord_1",
    ),
    "wrong lines in the read model": (
        change_first("read_model", lines={"lamp": 1}),
        "G10 read-model-mismatch ord_1",
    ),
    "confirmation not applied by shipping": (
        change_first("shipments", status="booked"),
        "G8 shipment-not-released ord_1",
    ),
    "dispatch not applied to the order": (
        change_first("shipments", status="dispatched"),
        "G8 dispatch-not-applied ord_1",
    ),
    "order shipped without a dispatch": (
        change_first("orders", status="shipped"),
        "G8 shipped-without-dispatch ord_1",
    ),
    "product not replicated": (remove_first("catalogue"), "G8 product-not-replicated lamp"),
    "price change not replicated": (
        change_first("catalogue", price_minor=4500, revision=0),
        "G8 price-mismatch lamp",
    ),
    "different price at the same revision": (
        change_first("catalogue", price_minor=1),
        "G8 price-mismatch lamp",
    ),
    "catalogue product missing from inventory": (
        remove_first("listings"),
        "G8 product-not-in-inventory lamp",
    ),
    "unknown order in the read model": (
        add_row("read_model", replace(ORDERS[0], order_id="ord_9")),
        "G10 read-model-unknown-order ord_9",
    ),
}


@pytest.mark.parametrize(
    ("mutate", "expected"), VIOLATION_CASES.values(), ids=VIOLATION_CASES.keys()
)
def test_injected_violation_is_reported(mutate: AuditRecordsMutation, expected: str) -> None:
    violations = [
        f"{violation.guarantee} {violation.rule} {violation.ids[0]}"
        for violation in audit_records(mutate(CLEAN_RECORDS))
    ]
    assert expected in violations


@pytest.mark.parametrize(
    "mutate", [lambda records: records, *(mutate for mutate, _ in VIOLATION_CASES.values())]
)
def test_purging_finished_checkouts_does_not_change_the_result(
    mutate: AuditRecordsMutation,
) -> None:
    """Check that purging finished sagas and choreographies neither adds nor hides an audit violation."""
    records = mutate(CLEAN_RECORDS)
    sagas = [item for item in records.sagas if item.status != "ended"]
    choreographies = [item for item in records.choreographies if item.status != "ended"]
    after_purge = audit_records(replace(records, sagas=sagas, choreographies=choreographies))
    assert [(item.rule, item.ids) for item in after_purge] == [
        (item.rule, item.ids) for item in audit_records(records)
    ]


def test_amounts_are_formatted_as_money() -> None:
    """Check that audit violation messages show every amount with two decimals and its currency."""
    messages = {
        violation.rule: violation.message
        for mutate, _ in VIOLATION_CASES.values()
        for violation in audit_records(mutate(CLEAN_RECORDS))
    }
    amounts = re.compile(r"-?\d+\.\d\d EUR")
    money_rules = (
        "wrong-amount", "charge-not-refunded", "refunded-too-much", "entry-unbalanced", "ledger-mismatch",
        "provider-mismatch", "price-mismatch",
    )  # fmt: skip
    assert [rule for rule in money_rules if not amounts.search(messages[rule])] == []
    assert [message for message in messages.values() if "EUR" in amounts.sub("", message)] == []


def test_every_rule_is_triggered_by_some_case() -> None:
    triggered = {
        rule
        for rule in RULES
        for mutate, _ in VIOLATION_CASES.values()
        if any(rule(mutate(CLEAN_RECORDS), TransactionIndex(mutate(CLEAN_RECORDS))))
    }
    assert triggered == set(RULES)


COORDINATION_BY_CASE = {
    "abandoned naive order": "naive",
    "hold without a saga": "tcc",
    "rejected, transaction still prepared": "twophase",
    "authorised payment captured at the provider": "tcc",
    "refund of an uncaptured authorisation": "tcc",
    "choreography past its deadline": "choreographed",
    "confirmed, never charged": "orchestrated",
    "stock totals do not add up": "",
    "prepared transaction of another application": "",
}


@pytest.mark.parametrize("case", COORDINATION_BY_CASE)
def test_violation_carries_the_coordination_mode_of_its_order(case: str) -> None:
    mutate, expected = VIOLATION_CASES[case]
    violations = [
        violation
        for violation in audit_records(mutate(CLEAN_RECORDS))
        if f"{violation.guarantee} {violation.rule} {violation.ids[0]}" == expected
    ]
    assert {violation.coordination for violation in violations} == {COORDINATION_BY_CASE[case]}


@pytest.mark.parametrize(
    ("status", "overdue_seconds"),
    [("running", -1.0), ("running", 5.0), ("parked", 900.0), ("ended", 900.0), ("aborted", 5.0)],
)
def test_parked_or_slightly_late_choreography_is_not_overdue(
    status: str, overdue_seconds: float
) -> None:
    mutate = change_first(
        "choreographies",
        status=status,
        parked_reason="shipping is unavailable",
        overdue_seconds=overdue_seconds,
    )
    assert "choreography-overdue" not in {
        violation.rule for violation in audit_records(mutate(CLEAN_RECORDS))
    }


@pytest.mark.parametrize("status", ["authorising", "charging", "capturing", "voiding", "refunding"])
def test_in_flight_payment_may_differ_from_ledger_and_provider(status: str) -> None:
    mutate = compose(
        change_row("payments", 2, status=status), change_row("charges", 2, status="captured")
    )
    assert audit_records(mutate(CLEAN_RECORDS)) == []
