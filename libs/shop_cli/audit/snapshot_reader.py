"""Reader that streams audit records from all databases, using one read-only snapshot of each.

The tables are sorted by transaction id and read in step, like a merge join. All records of a transaction therefore
arrive in the same chunk, and only a few pages of each table are in memory at a time.
"""

import asyncio
from collections import defaultdict
from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Iterator
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from functools import partial
from typing import Any

import asyncpg
import msgspec

from dockyard import UnavailableError
from dockyard.audit import Databases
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
from shop_cli.audit.table_cursor import TableCursor, TableQuery

type Connection = asyncpg.Connection[asyncpg.Record]

# Enough for the server to sort a ledger of a million payments.
STATEMENT_TIMEOUT_SECONDS = 120.0

# Derives each order's status from its last status-changing event, independently of the order service's code.
ORDERS_SQL = """
    SELECT placed.stream_id AS order_id,
           coalesce((SELECT CASE type WHEN 'OrderConfirmed' THEN 'confirmed' WHEN 'OrderRejected' THEN 'rejected'
                                      WHEN 'OrderCancelled' THEN 'cancelled' WHEN 'OrderShipped' THEN 'shipped' END
                       FROM dockyard.events AS last
                      WHERE last.stream_id = placed.stream_id
                        AND type IN ('OrderConfirmed', 'OrderRejected', 'OrderCancelled', 'OrderShipped')
                      ORDER BY version DESC LIMIT 1), 'pending'),
           (SELECT max(version) FROM dockyard.events AS every WHERE every.stream_id = placed.stream_id),
           (data->'total'->>'minor_units')::bigint, data->'total'->>'currency', (data->'lines')::text,
           data->>'coordination', data->>'customer_id'
      FROM dockyard.events AS placed WHERE version = 1
"""
READ_MODEL_SQL = """
    SELECT order_id, status, version, total_minor, currency, lines::text, coordination, customer_id FROM order_view
"""
CATALOGUE_SQL = "SELECT sku, name, price_minor, currency, revision FROM catalogue"
LISTINGS_SQL = "SELECT sku, name, price_minor, currency, revision FROM products"
SAGAS_SQL = """
    SELECT saga_id, status, parked_reason,
           CASE status WHEN 'waiting' THEN extract(epoch FROM now() - wake_at)::float8 ELSE '-infinity' END
      FROM dockyard.sagas
"""
PARKED_CANCELLATIONS_SQL = """
    SELECT split_part(saga_id, '/', 1) AS order_id FROM dockyard.sagas WHERE saga = 'cancellation' AND status = 'parked'
"""
CHOREOGRAPHIES_SQL = """
    SELECT transaction_id, status, parked_reason, extract(epoch FROM now() - deadline_at)::float8
      FROM dockyard.tracked_choreographies
"""
STOCK_SQL = "SELECT sku, on_hand, reserved, sold, received FROM products"
DEDUCTIONS_SQL = "SELECT transaction_id, status, lines::text FROM deductions"
PAYMENTS_SQL = """
    SELECT payment_id, transaction_id, account_id, amount_minor, currency, status,
           (transaction_id, step) IN (
               SELECT transaction_id, step FROM dockyard.external_calls JOIN dockyard.jobs ON id = job_id
                WHERE parked) AS is_parked
      FROM payments
"""
LEDGER_ENTRIES_SQL = """
    SELECT entry_id, postings.currency, sum(postings.amount_minor)::bigint, min(transaction_id) AS transaction_id
      FROM postings JOIN payments USING (payment_id) GROUP BY entry_id, postings.currency
"""
BALANCES_SQL = """
    SELECT payment_id, sum(postings.amount_minor)::bigint, transaction_id
      FROM postings JOIN payments USING (payment_id) WHERE account LIKE 'customer:%'
     GROUP BY payment_id, transaction_id
"""
CAPACITIES_SQL = """
    SELECT carrier_id, zone, to_char(ship_date, 'YYYY-MM-DD'), booked, capacity FROM capacity_days
"""
SHIPMENTS_SQL = """
    SELECT shipment_id, transaction_id, carrier_id, zone, to_char(ship_date, 'YYYY-MM-DD'), status, parcels
      FROM shipments
"""
CHARGES_SQL = (
    "SELECT charge_id, reference, amount_minor, currency, refunded_minor, status FROM charges"
)
CHARGES_BY_PAYMENT_SQL = f"{CHARGES_SQL} WHERE reference = ANY($1)"
EXISTING_PAYMENTS_SQL = "SELECT payment_id FROM payments WHERE payment_id = ANY($1)"
# pg_prepared_xacts ignores the snapshot and shows the current state. Dockyard's prepared transactions are named
# dockyard/<service>/<transaction>. Any others belong to no order.
PREPARED_TRANSACTIONS_SQL = """
    SELECT gid, CASE WHEN gid LIKE 'dockyard/%/%' THEN substring(gid FROM '^dockyard/[^/]+/([^ ]*)') ELSE '' END
                     COLLATE "C" AS transaction_id,
           extract(epoch FROM now() - prepared)::float8
      FROM pg_prepared_xacts WHERE database = current_database()
"""
# Omits the actions that were rejected, and those that an earlier compensation blocked.
STEPS_SQL = """
    WITH succeeded AS (
        SELECT transaction_id, step, operation, mode FROM dockyard.barrier
         WHERE inserted_by = operation AND NOT convert_from(result, 'UTF8')::jsonb ? 'code'
    )
    SELECT transaction_id, step,
           CASE WHEN bool_or(operation = 'undo') THEN 'compensated'
                WHEN bool_and(operation = 'do' AND mode = 'reserve') THEN 'held' ELSE 'applied' END
      FROM succeeded GROUP BY transaction_id, step HAVING bool_or(operation = 'do')
"""


class _OrderLine(msgspec.Struct):
    sku: str
    quantity: int


_decode_lines = msgspec.json.Decoder(list[_OrderLine]).decode


def _parse_lines(lines: str) -> dict[str, int]:
    return {line.sku: line.quantity for line in _decode_lines(lines)}


def _to_order_record(
    order_id: str,
    status: str,
    version: int,
    total_minor: int,
    currency: str,
    lines: str,
    coordination: str,
    customer_id: str,
) -> OrderRecord:
    return OrderRecord(
        order_id,
        status,
        version,
        total_minor,
        currency,
        _parse_lines(lines),
        coordination,
        customer_id,
    )


def _to_deduction_record(transaction_id: str, status: str, lines: str) -> StockDeductionRecord:
    return StockDeductionRecord(transaction_id, status, _parse_lines(lines))


# Queries without a key column return few rows, such as products and capacities, and are read completely at the start.
TABLE_QUERIES = (
    TableQuery("order", "orders", _to_order_record, ORDERS_SQL, "order_id"),
    TableQuery("order", "read_model", _to_order_record, READ_MODEL_SQL, "order_id"),
    TableQuery("order", "sagas", CheckoutRecord, SAGAS_SQL, "saga_id"),
    TableQuery("order", "parked_cancellations", str, PARKED_CANCELLATIONS_SQL, "order_id"),
    TableQuery("order", "choreographies", CheckoutRecord, CHOREOGRAPHIES_SQL, "transaction_id"),
    TableQuery("order", "catalogue", ProductListingRecord, CATALOGUE_SQL),
    TableQuery("inventory", "products", ProductStockRecord, STOCK_SQL),
    TableQuery("inventory", "listings", ProductListingRecord, LISTINGS_SQL),
    TableQuery("inventory", "deductions", _to_deduction_record, DEDUCTIONS_SQL, "transaction_id"),
    TableQuery("payment", "payments", PaymentRecord, PAYMENTS_SQL, "transaction_id"),
    TableQuery("payment", "entries", LedgerEntrySumRecord, LEDGER_ENTRIES_SQL, "transaction_id"),
    TableQuery("payment", "balances", PaymentBalanceRecord, BALANCES_SQL, "transaction_id"),
    TableQuery("shipping", "capacities", CarrierCapacityRecord, CAPACITIES_SQL),
    TableQuery("shipping", "shipments", ShipmentRecord, SHIPMENTS_SQL, "transaction_id"),
)
KNOWN_SERVICES = frozenset({"psp", *(table.service for table in TABLE_QUERIES)})


async def read_records(db: Databases) -> AsyncGenerator[AuditRecords]:
    """Yield the rows that the audit checks, from all databases, in chunks that keep each order's rows together.

    Raises:
        UnavailableError: If a database cannot be read.
    """
    async with AsyncExitStack() as stack:
        databases = {
            name: await stack.enter_async_context(_open_snapshot(db, name))
            for name in sorted({*KNOWN_SERVICES, *db})
        }
        cursors = [TableCursor(table) for table in _list_queries(databases)]

        boundary: str | None = ""
        while boundary is not None:
            await asyncio.gather(
                *(_fill_cursors(name, database, cursors) for name, database in databases.items())
            )
            last_keys = [cursor.last_key for cursor in cursors]
            boundary = min((key for key in last_keys if key is not None), default=None)

            fields: dict[str, list[Any]] = defaultdict(list)
            for cursor in cursors:
                fields[cursor.table.field] += cursor.pop_before(boundary)

            payment_ids = [payment.payment_id for payment in fields["payments"]]
            with _translate_errors("psp"):
                rows = await databases["psp"].fetch(CHARGES_BY_PAYMENT_SQL, payment_ids)
                fields["charges"] = [ProviderChargeRecord(*row) for row in rows]
            yield AuditRecords(**fields)

        async for charges in _read_orphan_charges(databases["psp"], databases["payment"]):
            yield AuditRecords(charges=charges)


def _list_queries(services: Iterable[str]) -> Iterator[TableQuery]:
    """Yield all queries. The steps of a service without queries of its own are read from its idempotency records."""
    yield from TABLE_QUERIES
    for name in services:
        prepared = partial(PreparedTransactionRecord, name)
        yield TableQuery(name, "prepared", prepared, PREPARED_TRANSACTIONS_SQL, "transaction_id")
        if name not in KNOWN_SERVICES:
            yield TableQuery(name, "steps", partial(StepRecord, name), STEPS_SQL, "transaction_id")


async def _read_orphan_charges(
    psp: Connection, payment: Connection
) -> AsyncIterator[list[ProviderChargeRecord]]:
    """Yield pages of the payment provider's charges that have no matching payment in the payment service."""
    table = TableQuery("psp", "charges", ProviderChargeRecord, CHARGES_SQL, "charge_id")
    cursor = TableCursor(table)

    boundary: str | None = ""
    while boundary is not None:
        with _translate_errors("psp"):
            await cursor.fill(psp)
        boundary = cursor.last_key
        charges = cursor.pop_before(boundary)

        references = [charge.reference for charge in charges]
        with _translate_errors("payment"):
            rows = await payment.fetch(EXISTING_PAYMENTS_SQL, references)
            payment_ids = {row[0] for row in rows}
        yield [charge for charge in charges if charge.reference not in payment_ids]


async def _fill_cursors(service: str, database: Connection, cursors: list[TableCursor]) -> None:
    with _translate_errors(service):
        for cursor in cursors:
            if cursor.table.service == service:
                await cursor.fill(database)


@asynccontextmanager
async def _open_snapshot(db: Databases, service: str) -> AsyncIterator[Connection]:
    """Connect to a service's database and yield the connection in a read-only REPEATABLE READ transaction."""
    with _translate_errors(service):
        connection = await db.connect(service, command_timeout=STATEMENT_TIMEOUT_SECONDS)

    try:
        with _translate_errors(service):
            await connection.transaction(isolation="repeatable_read", readonly=True).start()
        yield connection
    finally:
        with _translate_errors(service):
            await connection.close()


@contextmanager
def _translate_errors(service: str) -> Iterator[None]:
    try:
        yield
    except (OSError, TimeoutError, asyncpg.PostgresError, asyncpg.InterfaceError) as error:
        raise UnavailableError(
            f"cannot read the {service} database ({error}): run `dockyard status`"
        ) from error
