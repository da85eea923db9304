"""Tests that the audit reads the real databases, and finds a violation that was planted in one of them."""

import asyncio

import asyncpg
import pytest

from dockyard.testing import RunningSystem
from tests.shop.support.clients import Customer, order_body

# By rule: the service, a statement that damages the order `$1`, and the statement that repairs it.
DAMAGE = {
    "sold-mismatch": (
        "inventory",
        "UPDATE deductions SET status = 'restocked' WHERE transaction_id = $1",
        "UPDATE deductions SET status = 'deducted' WHERE transaction_id = $1",
    ),
    "provider-mismatch": (
        "payment",
        "UPDATE payments SET amount_minor = amount_minor + 1 WHERE transaction_id = $1",
        "UPDATE payments SET amount_minor = amount_minor - 1 WHERE transaction_id = $1",
    ),
    "capacity-mismatch": (
        "shipping",
        "UPDATE shipments SET parcels = parcels + 1 WHERE transaction_id = $1",
        "UPDATE shipments SET parcels = parcels - 1 WHERE transaction_id = $1",
    ),
}


async def execute(database_url: str, statement: str, order_id: str) -> None:
    """Write to a service's database, which `system.query` does not allow."""
    connection = await asyncpg.connect(database_url)
    try:
        await connection.execute(statement, order_id)
    finally:
        await connection.close()


def test_audit_passes_and_counts_the_records_of_a_new_order(
    system: RunningSystem, customer: Customer, sku: str
) -> None:
    before = system.audit().counts

    customer.order(order_body(sku))

    after = system.audit().counts
    for kind in ("orders", "deductions", "payments", "charges", "shipments"):
        assert after[kind] == before[kind] + 1, kind


@pytest.mark.parametrize("rule", DAMAGE)
def test_audit_finds_a_planted_violation(
    system: RunningSystem, customer: Customer, sku: str, rule: str
) -> None:
    service, damage, repair = DAMAGE[rule]
    database_url = system.platform.database_urls[service]
    order_id = customer.order(order_body(sku))["order_id"]
    system.wait_until_settled()

    asyncio.run(execute(database_url, damage, order_id))
    try:
        with pytest.raises(pytest.fail.Exception, match=rule):
            system.audit()
    finally:
        # The audits of later tests read this order too.
        asyncio.run(execute(database_url, repair, order_id))
