"""Tests that corrupt a consistent order in five real databases with SQL and check that the audit detects it."""

from collections.abc import Mapping
from pathlib import Path

import pytest
import pytest_asyncio

from dockyard.audit import audit
from dockyard.audit.builtin_invariants import operator_warnings, sagas_finish
from dockyard.audit.databases import open_databases
from shop_cli.audit import table_cursor
from shop_cli.audit.records import AuditRecords
from shop_cli.audit.rules import FindingsAccumulator
from shop_cli.audit.runner import guarantees
from shop_cli.audit.snapshot_reader import read_records
from tests.support.temp_databases import DatabaseFactory, execute

SERVICES_DIR = Path(__file__).parents[4] / "services"

# A confirmed order for two lamps, with its deduction, charge, shipment and read model row.
CLEAN_ORDER_SQL: Mapping[str, tuple[str, ...]] = {
    "order": (
        "INSERT INTO dockyard.event_streams VALUES ('ord_1', 2, 'Order')",
        """
        INSERT INTO dockyard.events (stream_id, version, type, data, traceparent, recorded_at, stream_type) VALUES
        ('ord_1', 1, 'OrderPlaced', '{"lines": [{"sku": "lamp", "quantity": 2, "unit_price": null}],
                                      "total": {"minor_units": 9800, "currency": "EUR"},
                                      "coordination": "tcc", "customer_id": "ada"}', '', now(), 'Order'),
        ('ord_1', 2, 'OrderConfirmed', '{}', '', now(), 'Order')
        """,
        """
        INSERT INTO order_view VALUES
        ('ord_1', 'ada', 'confirmed', '', 'tcc', '[{"sku": "lamp", "quantity": 2}]', 9800, 'EUR', '{}', now(), now(), 2)
        """,
        "INSERT INTO catalogue VALUES ('lamp', 'Lamp', 4900, 'EUR', 1)",
        """
        INSERT INTO dockyard.sagas (saga_id, saga, version, status, input, traceparent, started_at, updated_at, outcome)
        VALUES ('ord_1', 'checkout', 1, 'ended', '{}', '', now(), now(), 'completed')
        """,
    ),
    "inventory": (
        "INSERT INTO products VALUES ('lamp', 'Lamp', 4900, 'EUR', 8, 0, 2, 10, 1)",
        """
        INSERT INTO deductions (transaction_id, lines, status)
        VALUES ('ord_1', '[{"sku": "lamp", "quantity": 2}]', 'deducted')
        """,
    ),
    "payment": (
        "INSERT INTO accounts VALUES ('ada', 'Ada')",
        """
        INSERT INTO payments (payment_id, transaction_id, step, account_id, amount_minor, currency, status, created_at)
        VALUES ('pay_1', 'ord_1', 'charge', 'ada', 9800, 'EUR', 'charged', now())
        """,
        """
        INSERT INTO postings (entry_id, account, amount_minor, currency, memo, payment_id) VALUES
        ('pay_1/charge', 'customer:ada', 9800, 'EUR', 'charge', 'pay_1'),
        ('pay_1/charge', 'merchant', -9800, 'EUR', 'charge', 'pay_1')
        """,
    ),
    "shipping": (
        "INSERT INTO carriers VALUES ('gull', 'Gull')",
        "INSERT INTO carrier_zones VALUES ('gull', 'DE', 5)",
        "INSERT INTO capacity_days VALUES ('gull', 'DE', '2026-02-01', 1, 5)",
        """
        INSERT INTO shipments VALUES
        ('shp_1', 'ord_1', 'gull', 'DE', '2026-02-01', 1, '{}', 'released', 'LABEL', now())
        """,
    ),
    "psp": (
        """
        INSERT INTO charges (charge_id, key, reference, amount_minor, currency, status)
        VALUES ('ch_1', 'k', 'pay_1', 9800, 'EUR', 'captured')
        """,
    ),
}

VIOLATION_CASES: Mapping[str, tuple[str, str, str]] = {
    "pending order with a finished saga": (
        "order",
        "DELETE FROM dockyard.events WHERE version = 2",
        "G1 abandoned ord_1",
    ),
    "duplicate charge": (
        "psp",
        """
        INSERT INTO charges (charge_id, key, reference, amount_minor, currency, status)
        VALUES ('ch_2', 'k2', 'pay_1', 9800, 'EUR', 'captured')
        """,
        "G2 charged-twice ord_1",
    ),
    "confirmed, charge refunded": (
        "psp",
        "UPDATE charges SET refunded_minor = 9800",
        "G3 not-paid-once ord_1",
    ),
    "confirmed, wrong amount": (
        "order",
        "UPDATE dockyard.events SET data = jsonb_set(data, '{total,minor_units}', '1') WHERE version = 1",
        "G3 wrong-amount ord_1",
    ),
    "confirmed, stock restocked": (
        "inventory",
        "UPDATE deductions SET status = 'restocked'",
        "G3 stock-not-deducted ord_1",
    ),
    "confirmed, shipment cancelled": (
        "shipping",
        "UPDATE shipments SET status = 'cancelled'",
        "G3 no-live-shipment ord_1",
    ),
    "rejected, nothing compensated": (
        "order",
        "UPDATE dockyard.events SET type = 'OrderRejected' WHERE version = 2",
        "G4 charge-not-refunded ord_1",
    ),
    "confirmed, still authorised at the provider": (
        "psp",
        "UPDATE charges SET status = 'authorised'",
        "G3 hold-not-released ord_1",
    ),
    "confirmed, payment still authorised": (
        "payment",
        "UPDATE payments SET status = 'authorised'",
        "G3 hold-not-released ord_1",
    ),
    "confirmed, stock still held": (
        "inventory",
        "UPDATE deductions SET status = 'held'",
        "G3 hold-not-released ord_1",
    ),
    "confirmed, shipping slot still held": (
        "shipping",
        "UPDATE shipments SET status = 'held'",
        "G3 hold-not-released ord_1",
    ),
    "reserved stock exceeds the holds": (
        "inventory",
        "UPDATE products SET on_hand = on_hand - 1, reserved = reserved + 1",
        "G5 reserved-mismatch lamp",
    ),
    "choreography past its deadline": (
        "order",
        """
        INSERT INTO dockyard.tracked_choreographies
               (transaction_id, kind, traceparent, status, started_at, last_progress_at, deadline_at)
        VALUES ('ord_1', 'choreographed', '', 'running', now(), now(), now() - interval '1 minute')
        """,
        "G1 choreography-overdue ord_1",
    ),
    "abandoned naive order with a charge": (
        "order",
        """
        WITH deleted_sagas AS (DELETE FROM dockyard.sagas),
             deleted_events AS (DELETE FROM dockyard.events WHERE version = 2)
        UPDATE dockyard.events SET data = data || '{"coordination": "naive"}' WHERE version = 1
        """,
        "G4 charge-not-refunded ord_1",
    ),
    "deduction without an order": (
        "inventory",
        "INSERT INTO deductions (transaction_id, lines, status) VALUES ('ord_9', '[]', 'restocked')",
        "G4 orphan-deduction ord_9",
    ),
    "unbalanced ledger entry": (
        "payment",
        "DELETE FROM postings WHERE account = 'merchant'",
        "G5 entry-unbalanced pay_1/charge",
    ),
    "payment missing from the ledger": (
        "payment",
        "DELETE FROM postings",
        "G5 ledger-mismatch pay_1",
    ),
    "sold count differs from the deductions": (
        "inventory",
        "UPDATE products SET on_hand = on_hand + 1, sold = sold - 1",
        "G5 sold-mismatch lamp",
    ),
    "carrier capacity oversold": (
        "shipping",
        "ALTER TABLE capacity_days DROP CONSTRAINT capacity_days_not_overbooked; UPDATE capacity_days SET capacity = 0",
        "G5 capacity-oversold gull",
    ),
    "wrong booked count": (
        "shipping",
        "UPDATE capacity_days SET booked = 3",
        "G5 capacity-mismatch gull",
    ),
    "confirmation not applied by shipping": (
        "shipping",
        "UPDATE shipments SET status = 'booked'",
        "G8 shipment-not-released ord_1",
    ),
    "dispatch not applied to the order": (
        "shipping",
        "UPDATE shipments SET status = 'dispatched'",
        "G8 dispatch-not-applied ord_1",
    ),
    "order shipped without a dispatch": (
        "order",
        "UPDATE dockyard.events SET type = 'OrderShipped' WHERE version = 2",
        "G8 shipped-without-dispatch ord_1",
    ),
    "price change not replicated": (
        "inventory",
        "UPDATE products SET price_minor = 5100, revision = 2",
        "G8 price-mismatch lamp",
    ),
    "product not replicated": (
        "order",
        "DELETE FROM catalogue",
        "G8 product-not-replicated lamp",
    ),
    "catalogue product missing from inventory": (
        "order",
        "INSERT INTO catalogue VALUES ('moon', 'Moon', 1, 'EUR', 1)",
        "G8 product-not-in-inventory moon",
    ),
    "running choreography of a finished order": (
        "order",
        """
        INSERT INTO dockyard.tracked_choreographies
               (transaction_id, kind, traceparent, status, started_at, last_progress_at, deadline_at)
        VALUES ('ord_1', 'choreographed', '', 'running', now(), now(), now() + interval '1 minute')
        """,
        "G1 choreography-unfinished ord_1",
    ),
    "stale read model": (
        "order",
        "UPDATE order_view SET status = 'pending', version = 1",
        "G10 read-model-mismatch ord_1",
    ),
}


@pytest_asyncio.fixture
async def databases(make_database: DatabaseFactory) -> dict[str, str]:
    return {
        name: await make_database(f"audit-{name}", SERVICES_DIR / name / "migrations", statements)
        for name, statements in CLEAN_ORDER_SQL.items()
    }


async def read_chunks(urls: Mapping[str, str]) -> list[AuditRecords]:
    async with open_databases(urls) as db:
        return [chunk async for chunk in read_records(db)]


async def scan(databases: Mapping[str, str]) -> FindingsAccumulator:
    findings = FindingsAccumulator()
    for chunk in await read_chunks(databases):
        findings.add(chunk)
    return findings


async def test_a_clean_order_has_no_violation(databases: dict[str, str]) -> None:
    assert (await scan(databases)).collect_violations() == []


@pytest.mark.parametrize(
    ("service", "corruption", "expected"), VIOLATION_CASES.values(), ids=VIOLATION_CASES.keys()
)
async def test_violation_injected_with_sql_is_detected(
    shared_database: DatabaseFactory,
    make_database: DatabaseFactory,
    service: str,
    corruption: str,
    expected: str,
) -> None:
    migrations = {name: SERVICES_DIR / name / "migrations" for name in CLEAN_ORDER_SQL}
    databases = {
        name: await shared_database(directory, CLEAN_ORDER_SQL[name])
        for name, directory in migrations.items()
    }
    databases[service] = await make_database("audit", migrations[service], CLEAN_ORDER_SQL[service])
    # The role owns the table of immutable events, so it can give itself the privileges to corrupt them.
    await execute(
        databases[service], "GRANT UPDATE, DELETE ON dockyard.events TO CURRENT_USER", corruption
    )
    violations = [
        f"{violation.guarantee} {violation.rule} {violation.ids[0]}"
        for violation in (await scan(databases)).collect_violations()
    ]
    assert expected in violations


@pytest.mark.parametrize(("is_parked", "rules"), [(True, []), (False, ["no-live-shipment"])])
async def test_a_parked_cancellation_is_a_warning_and_no_violation(
    databases: dict[str, str], is_parked: bool, rules: list[str]
) -> None:
    await execute(
        databases["order"],
        """
        INSERT INTO dockyard.sagas
               (saga_id, saga, version, status, input, traceparent, started_at, updated_at, parked_reason)
        VALUES ('ord_1/cancel/2', 'cancellation', 1, 'parked', '{}', '', now(), now(), 'the refund was refused')
        """,
        "SELECT 1" if is_parked else "UPDATE dockyard.sagas SET status = 'ended'",
    )
    await execute(
        databases["shipping"],
        "UPDATE shipments SET status = 'cancelled'",
        "UPDATE capacity_days SET booked = 0",
    )
    report = await audit(databases, [guarantees, sagas_finish], builtin=False)
    assert [violation.rule for violation in report.violations] == rules
    assert [warning.ids for warning in report.warnings] == ([] if rules else [("ord_1/cancel/2",)])


async def test_dead_letters_and_forced_actions_are_reported_as_warnings(
    databases: dict[str, str],
) -> None:
    insert_dead_letters = """
        INSERT INTO dockyard.jobs (kind, key, attributes, error, parked, due_at)
        VALUES ('event:some-group', 'ord_1', '{"stream": "orders"}', 'ValueError: first', true, now()),
               ('event:some-group', 'ord_1', '{"stream": "orders"}', 'blocked by an earlier message', false, NULL),
               ('event:some-group', 'ord_2', '{"stream": "orders"}', 'lock timeout', false, now())
    """
    for name in ("order", "inventory", "payment", "shipping"):
        await execute(databases[name], insert_dead_letters)
    await execute(
        databases["order"],
        """
        INSERT INTO dockyard.operator_actions
               (action_id, idempotency_key, fingerprint, transaction_id, action_type, step,
                                      operator, justification, evidence, outcome, rejected, at, forced)
        VALUES ('act_1', 'k1', '', 'ord_1', 'close', '', 'ada', 'ticket 1', 'none', 'done', false, now(), true),
               ('act_2', 'k2', '', 'ord_1', 'close', '', 'ada', 'ticket 1', 'a photo', 'done', false, now(), false)
        """,
    )
    warnings = (await audit(databases, [operator_warnings], builtin=False)).warnings
    assert [(warning.kind, warning.ids) for warning in warnings] == [
        *[("dead-letters", ("ord_1",))] * 4,
        ("forced-action", ("ord_1",)),
    ]
    assert {warning.message.partition(":")[0] for warning in warnings[:-1]} == {
        "order",
        "inventory",
        "payment",
        "shipping",
    }
    assert all(
        warning.message.endswith("2 blocked in event:some-group: ValueError: first")
        for warning in warnings[:-1]
    )


async def test_unresolved_prepared_transaction_is_found_in_any_database(
    databases: dict[str, str],
) -> None:
    for name, url in databases.items():
        gid = f"dockyard/{name}/ord_1"
        await execute(url, "BEGIN", "CREATE TABLE scratch (at int)", f"PREPARE TRANSACTION '{gid}'")
        try:
            violations = (await scan(databases)).collect_violations()
        finally:
            await execute(url, f"ROLLBACK PREPARED '{gid}'")
        assert [
            (violation.guarantee, violation.rule, violation.ids, violation.coordination)
            for violation in violations
        ] == [("G3", "prepared-not-resolved", ("ord_1", gid), "tcc")]
    assert (await scan(databases)).collect_violations() == []


@pytest.mark.parametrize(
    ("records", "status"),
    [
        ([("do", "do", "immediate", "{}")], "applied"),
        ([("do", "do", "prepare", "{}")], "applied"),
        ([("do", "do", "reserve", "{}")], "held"),
        ([("do", "do", "reserve", "{}"), ("confirm", "confirm", "reserve", "{}")], "applied"),
        ([("do", "do", "immediate", "{}"), ("undo", "undo", "immediate", "{}")], "compensated"),
        (
            [
                ("do", "do", "immediate", "{}"),
                ("undo", "undo", "immediate", '{"code": "too-late"}'),
            ],
            "applied",
        ),
        ([("do", "do", "immediate", '{"code": "too-large"}')], None),
        ([("do", "undo", "immediate", "{}"), ("undo", "undo", "immediate", "{}")], None),
    ],
)
async def test_steps_of_an_added_service_are_read_from_its_idempotency_records(
    shared_database: DatabaseFactory,
    make_database: DatabaseFactory,
    records: list[tuple[str, ...]],
    status: str | None,
) -> None:
    urls = {
        name: await shared_database(SERVICES_DIR / name / "migrations", sql)
        for name, sql in CLEAN_ORDER_SQL.items()
    }
    urls["added"] = await make_database("audit", SERVICES_DIR / "shipping" / "migrations")
    insert = (
        "INSERT INTO dockyard.barrier (transaction_id, step, fingerprint,"
        " operation, inserted_by, mode, result) VALUES "
    )
    await execute(
        urls["added"], *(insert + str(("ord_1", "reserve", "", *record)) for record in records)
    )

    steps = [
        (step.service, step.status) for chunk in await read_chunks(urls) for step in chunk.steps
    ]
    assert steps == ([("added", status)] if status else [])


# Twenty more orders like the first, whose payment ids sort in reverse order, and nine payments without an order.
EXTRA_ORDERS_SQL: Mapping[str, tuple[str, ...]] = {
    "order": (
        """
        INSERT INTO dockyard.events (stream_id, version, type, data, traceparent, recorded_at, stream_type)
        SELECT 'ord_1' || n, version, type, data, '', now(), stream_type
          FROM dockyard.events, generate_series(10, 29) AS n
        """,
        """
        INSERT INTO order_view
        SELECT 'ord_1' || n, customer_id, status, reason, coordination, lines, total_minor, currency, ship_to, now(),
               now(), version
          FROM order_view, generate_series(10, 29) AS n
        """,
        """
        INSERT INTO dockyard.sagas (saga_id, saga, version, status, input, traceparent, started_at, updated_at, outcome)
        SELECT 'ord_1' || n, saga, version, status, input, '', now(), now(), outcome
          FROM dockyard.sagas, generate_series(10, 29) AS n
        """,
    ),
    "inventory": (
        """
        INSERT INTO deductions (transaction_id, lines, status)
        SELECT 'ord_1' || n, lines, status FROM deductions, generate_series(10, 29) AS n
        """,
        "UPDATE products SET sold = 42, received = 50",
    ),
    "payment": (
        """
        INSERT INTO payments (payment_id, transaction_id, step, account_id, amount_minor, currency, status, created_at)
        SELECT 'pay_' || 40 - n, 'ord_1' || n, 'charge', 'ada', 9800, 'EUR', 'charged', now()
          FROM generate_series(10, 29) AS n
         UNION ALL
        SELECT 'pay_b' || n, 'manual', 'step ' || n, 'ada', 1, 'EUR', 'declined', now()
          FROM generate_series(1, 9) AS n
        """,
        """
        INSERT INTO postings (entry_id, account, amount_minor, currency, memo, payment_id)
        SELECT 'pay_' || 40 - n || '/charge', account, amount_minor, currency, memo, 'pay_' || 40 - n
          FROM postings, generate_series(10, 29) AS n
        """,
    ),
    "shipping": (
        """
        INSERT INTO shipments
        SELECT 'shp_1' || n, 'ord_1' || n, carrier_id, zone, ship_date, parcels, address, status, label, booked_at
          FROM shipments, generate_series(10, 29) AS n
        """,
        "UPDATE capacity_days SET booked = 21, capacity = 21",
    ),
    "psp": (
        """
        INSERT INTO charges (charge_id, key, reference, amount_minor, currency, status)
        SELECT 'ch_1' || n, 'k' || n, 'pay_' || 40 - n, 9800, 'EUR', 'captured' FROM generate_series(10, 29) AS n
        """,
    ),
}
ENDED_CHOREOGRAPHY_SQL = """
    INSERT INTO dockyard.tracked_choreographies
           (transaction_id, kind, traceparent, status, outcome, started_at, last_progress_at, deadline_at)
    VALUES ('ord_115', 'choreographed', '', 'ended', 'completed', now(), now(), now())
"""
CORRUPTION_SQL: Mapping[str, str] = {
    "order": "DELETE FROM order_view WHERE order_id = 'ord_117'",
    "inventory": "UPDATE deductions SET status = 'restocked' WHERE transaction_id = 'ord_128'",
    "payment": "DELETE FROM postings WHERE entry_id = 'pay_22/charge' AND account = 'merchant'",
    "shipping": "UPDATE shipments SET parcels = 2 WHERE transaction_id = 'ord_111'",
    "psp": "UPDATE charges SET reference = 'pay_unknown' WHERE charge_id = 'ch_129'",
}


@pytest.mark.parametrize("page_size", [1, 3, 1000])
async def test_audit_result_does_not_depend_on_the_page_size(
    databases: dict[str, str], monkeypatch: pytest.MonkeyPatch, page_size: int
) -> None:
    monkeypatch.setattr(table_cursor, "PAGE_SIZE", page_size)
    for name, statements in EXTRA_ORDERS_SQL.items():
        await execute(databases[name], *statements)
    await execute(databases["order"], ENDED_CHOREOGRAPHY_SQL)
    clean = await scan(databases)
    assert (
        clean.collect_violations(),
        clean.in_flight,
        clean.counts["orders"],
        clean.counts["payments"],
    ) == (
        [],
        0,
        21,
        30,
    )
    for name, corruption in CORRUPTION_SQL.items():
        await execute(databases[name], corruption)
    violations = (await scan(databases)).collect_violations()
    assert {
        (violation.rule, *violation.ids, violation.coordination) for violation in violations
    } == {
        ("read-model-missing-order", "ord_117", "tcc"),
        ("stock-not-deducted", "ord_128", "tcc"),
        ("sold-mismatch", "lamp", ""),
        ("entry-unbalanced", "pay_22/charge", "tcc"),
        ("capacity-mismatch", "gull", "DE", "2026-02-01", ""),
        ("not-paid-once", "ord_129", "tcc"),
        ("provider-mismatch", "pay_11", "tcc"),
        ("orphan-charge", "ch_129", "pay_unknown", ""),
    }
    assert len(violations) == 8


async def test_no_more_than_a_few_pages_are_read_at_once(
    databases: dict[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(table_cursor, "PAGE_SIZE", 3)
    for name, statements in EXTRA_ORDERS_SQL.items():
        await execute(databases[name], *statements)
    chunks = await read_chunks(databases)
    assert max(len(chunk.orders) for chunk in chunks) <= 2 * table_cursor.PAGE_SIZE
    assert [order.order_id for chunk in chunks for order in chunk.orders] == [
        "ord_1",
        *(f"ord_1{n}" for n in range(10, 30)),
    ]
