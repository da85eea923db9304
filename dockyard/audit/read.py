"""Reads the records from the five databases, each in one read-only snapshot of its own, a part after the other.

Every table is read once, in the order of transactions, and all of them go forward together: a merge join. So whatever
is about one transaction comes in the same part, and no more than a few pages of each table are here at once.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any, TypeAlias

import asyncpg
import msgspec

from dockyard.audit.records import (
    BalanceRecord,
    CapacityRecord,
    ChargeRecord,
    ChoreographyRecord,
    DeductionRecord,
    EntryRecord,
    ForcedRecord,
    ListingRecord,
    OrderRecord,
    ParkedRecord,
    PaymentRecord,
    PreparedRecord,
    ProductRecord,
    Records,
    SagaRecord,
    ShipmentRecord,
)
from dockyard.audit.tables import Rows, Table
from libs.kernel.errors import Unavailable
from libs.runtime.postgres import connect
from libs.topology import NAMES, TALKING

Connection: TypeAlias = "asyncpg.Connection[asyncpg.Record]"

# The server sorts a ledger of a million payments well within this.
STATEMENT_SECONDS = 120.0

# An order's status is the one its last deciding event gave it: the audit folds the events itself.
ORDERS = """
    SELECT placed.stream_id AS order_id,
           coalesce((SELECT CASE type WHEN 'OrderConfirmed' THEN 'confirmed' WHEN 'OrderRejected' THEN 'rejected'
                                      WHEN 'OrderCancelled' THEN 'cancelled' WHEN 'OrderShipped' THEN 'shipped' END
                       FROM events AS last
                      WHERE last.stream_id = placed.stream_id
                        AND type IN ('OrderConfirmed', 'OrderRejected', 'OrderCancelled', 'OrderShipped')
                      ORDER BY version DESC LIMIT 1), 'pending'),
           (SELECT max(version) FROM events AS every WHERE every.stream_id = placed.stream_id),
           (data->'total'->>'minor_units')::bigint, data->'total'->>'currency', (data->'lines')::text,
           data->>'coordination', data->>'customer_id'
      FROM events AS placed WHERE version = 1
"""
VIEWS = """
    SELECT order_id, status, version, total_minor, currency, lines::text, coordination, customer_id FROM order_view
"""
COPIES = "SELECT sku, name, price_minor, currency, revision FROM catalogue"
LISTINGS = "SELECT sku, name, price_minor, currency, revision FROM products"
FORCED = (
    "SELECT transaction_id, action_type, operator, justification FROM operator_actions WHERE forced AND NOT rejected"
)
# One of them waits for an operator, and the others of its subject for that one.
PARKED = """
    SELECT consumer_group, subject, count(*), (array_agg(error ORDER BY message_id))[1]
      FROM deferred_messages GROUP BY consumer_group, subject HAVING bool_or(parked)
"""
SAGAS = "SELECT saga_id, status, parked_reason FROM sagas"
CHOREOGRAPHIES = """
    SELECT order_id, status, coalesce(parked_reason, ''), extract(epoch FROM now() - deadline_at)::float8
      FROM choreographies
"""
PRODUCTS = "SELECT sku, on_hand, reserved, sold, received FROM products"
DEDUCTIONS = "SELECT transaction_id, status, lines::text FROM deductions"
PAYMENTS = "SELECT payment_id, transaction_id, account_id, amount_minor, currency, status FROM payments"
ENTRIES = """
    SELECT entry_id, postings.currency, sum(postings.amount_minor)::bigint, min(transaction_id) AS transaction_id
      FROM postings JOIN payments USING (payment_id) GROUP BY entry_id, postings.currency
"""
BALANCES = """
    SELECT payment_id, sum(postings.amount_minor)::bigint, transaction_id
      FROM postings JOIN payments USING (payment_id) WHERE account LIKE 'customer:%'
     GROUP BY payment_id, transaction_id
"""
CAPACITIES = """
    SELECT carrier_id, zone, ship_date::text, booked, capacity FROM capacity_days
"""
SHIPMENTS = """
    SELECT shipment_id, transaction_id, carrier_id, zone, ship_date::text, status, parcels FROM shipments
"""
CHARGES = "SELECT charge_id, reference, amount_minor, currency, refunded_minor, status FROM charges"
CHARGES_OF = f"{CHARGES} WHERE reference = ANY($1)"
KNOWN = "SELECT payment_id FROM payments WHERE payment_id = ANY($1)"
# Prepared transactions are not part of a snapshot: these are the ones of the moment of the question. Ours are named
# dockyard/<service>/<transaction>, whatever else is there belongs to no order.
PREPARED = """
    SELECT gid, CASE WHEN gid LIKE 'dockyard/%/%' THEN substring(gid FROM '^dockyard/[^/]+/(.*)$') ELSE '' END
                     COLLATE "C" AS transaction_id,
           extract(epoch FROM now() - prepared)::float8
      FROM pg_prepared_xacts WHERE database = current_database()
"""

_STATUSES = {"running": "running", "compensating": "running", "parked": "parked", "ended": "ended"}


class _Line(msgspec.Struct):
    sku: str
    quantity: int


_decode_lines = msgspec.json.Decoder(list[_Line]).decode


def _lines(lines: str) -> dict[str, int]:
    return {line.sku: line.quantity for line in _decode_lines(lines)}


def _order(
    order_id: str,
    status: str,
    version: int,
    total_minor: int,
    currency: str,
    lines: str,
    coordination: str,
    customer_id: str,
) -> OrderRecord:
    return OrderRecord(order_id, status, version, total_minor, currency, _lines(lines), coordination, customer_id)


def _saga(saga_id: str, status: str, parked_reason: str) -> SagaRecord:
    return SagaRecord(saga_id, _STATUSES[status], parked_reason)


def _deduction(transaction_id: str, status: str, lines: str) -> DeductionRecord:
    return DeductionRecord(transaction_id, status, _lines(lines))


# The service, the field of the records, what a row becomes, the query, and the column with the transaction. What has
# none is about products, days or messages: there are few of them, and they come with the first part.
TABLES = (
    Table("order", "orders", _order, ORDERS, "order_id"),
    Table("order", "views", _order, VIEWS, "order_id"),
    Table("order", "sagas", _saga, SAGAS, "saga_id"),
    Table("order", "choreographies", ChoreographyRecord, CHOREOGRAPHIES, "order_id"),
    Table("order", "copies", ListingRecord, COPIES),
    Table("order", "forced", ForcedRecord, FORCED),
    Table("inventory", "products", ProductRecord, PRODUCTS),
    Table("inventory", "listings", ListingRecord, LISTINGS),
    Table("inventory", "deductions", _deduction, DEDUCTIONS, "transaction_id"),
    Table("payment", "payments", PaymentRecord, PAYMENTS, "transaction_id"),
    Table("payment", "entries", EntryRecord, ENTRIES, "transaction_id"),
    Table("payment", "balances", BalanceRecord, BALANCES, "transaction_id"),
    Table("shipping", "capacities", CapacityRecord, CAPACITIES),
    Table("shipping", "shipments", ShipmentRecord, SHIPMENTS, "transaction_id"),
    *(Table(name, "prepared", partial(PreparedRecord, name), PREPARED, "transaction_id") for name in NAMES),
    *(Table(name, "parked", partial(ParkedRecord, name), PARKED) for name in TALKING),
)


async def read(database_urls: Mapping[str, str]) -> AsyncGenerator[Records, None]:
    """All records, part by part. Raises Unavailable when a database cannot be read."""
    async with AsyncExitStack() as closing:
        databases = {name: await closing.enter_async_context(_snapshot(name, database_urls[name])) for name in NAMES}
        tables = [Rows(table) for table in TABLES]
        before: str | None = ""
        while before is not None:
            await asyncio.gather(*(_fill(name, database, tables) for name, database in databases.items()))
            before = min((last for rows in tables if (last := rows.last) is not None), default=None)
            found: dict[str, list[Any]] = defaultdict(list)
            for rows in tables:
                found[rows.table.field] += rows.take(before)
            payment_ids = [payment.payment_id for payment in found["payments"]]
            with _telling("psp"):
                found["charges"] = [ChargeRecord(*row) for row in await databases["psp"].fetch(CHARGES_OF, payment_ids)]
            yield Records(**found)
        async for charges in _unknown_charges(databases["psp"], databases["payment"]):
            yield Records(charges=charges)


async def _unknown_charges(psp: Connection, payment: Connection) -> AsyncIterator[list[ChargeRecord]]:
    """Those that no payment knows: the card processor remembers them all the same."""
    every = Rows(Table("psp", "charges", ChargeRecord, CHARGES, "charge_id"))
    before: str | None = ""
    while before is not None:
        with _telling("psp"):
            await every.fill(psp)
        before = every.last
        charges = every.take(before)
        with _telling("payment"):
            known = {row[0] for row in await payment.fetch(KNOWN, [charge.reference for charge in charges])}
        yield [charge for charge in charges if charge.reference not in known]


async def _fill(service: str, database: Connection, tables: list[Rows]) -> None:
    with _telling(service):
        for rows in tables:
            if rows.table.service == service:
                await rows.fill(database)


@asynccontextmanager
async def _snapshot(service: str, url: str) -> AsyncIterator[Connection]:
    """One transaction that sees the database as it is at its first query."""
    with _telling(service):
        connection = await connect(url, command_timeout=STATEMENT_SECONDS)
    try:
        with _telling(service):
            await connection.transaction(isolation="repeatable_read", readonly=True).start()
        yield connection
    finally:
        with _telling(service):
            await connection.close()


@contextmanager
def _telling(service: str) -> Iterator[None]:
    try:
        yield
    except (OSError, TimeoutError, asyncpg.PostgresError, asyncpg.InterfaceError) as error:
        raise Unavailable(f"the database of {service} cannot be read ({error}); try `dockyard status`") from error
