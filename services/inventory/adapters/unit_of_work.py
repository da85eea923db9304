"""PostgreSQL unit of work of the inventory service: products, stock deductions and catalogue events."""

from collections.abc import Collection, Mapping, Sequence
from typing import Any

from sqlalchemy import text

from dockyard.db.batch_sql import RowLockingQuery, bigint_arrays, integer_arrays, text_arrays
from dockyard.db.connection import Connection
from dockyard.errors import UnavailableError
from dockyard.messaging.event_envelopes import OutgoingEvent
from dockyard.messaging.outbox import Outbox
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.participant.unit_of_work import PostgresUnitOfWork
from dockyard.runtime.clock import Clock, IdGenerator
from inventory.adapters.row_mapping import (
    DEDUCTION_COLUMNS,
    PRODUCT_COLUMNS,
    deduction_from_row,
    encode_lines,
    product_from_row,
)
from inventory.domain import Product
from inventory.ports import Deduction, NewDeduction, ProductListing
from shop.events.v1 import events_pb2
from shop.kernel.v1 import kernel_pb2

CATALOGUE_TOPIC = "catalogue"
SOURCE = "/services/inventory"

# Locks the batch's products until the transaction ends. Locking in SKU order prevents deadlocks between batches.
LOCK_PRODUCTS = RowLockingQuery(
    f"SELECT {PRODUCT_COLUMNS} FROM products WHERE sku = ANY(:skus) ORDER BY sku",  # noqa: S608  (a constant)
    text_arrays("skus"),
    of="products",
)

UPDATE_STOCK = text(
    """
    UPDATE products SET on_hand = new.on_hand, reserved = new.reserved, sold = new.sold, received = new.received
      FROM unnest(:sku, :on_hand, :reserved, :sold, :received) AS new (sku, on_hand, reserved, sold, received)
     WHERE products.sku = new.sku
    """
).bindparams(*text_arrays("sku"), *bigint_arrays("on_hand", "reserved", "sold", "received"))

UPDATE_LISTINGS = text(
    """
    UPDATE products SET name = new.name, price_minor = new.price_minor, currency = new.currency, revision = new.revision
      FROM unnest(:sku, :name, :price_minor, :currency, :revision) AS new (sku, name, price_minor, currency, revision)
     WHERE products.sku = new.sku
    """
).bindparams(*text_arrays("sku", "name", "currency"), *bigint_arrays("price_minor", "revision"))

# A product that a concurrent transaction has inserted is left unchanged, and its SKU is not returned.
INSERT_PRODUCTS = text(
    """
    INSERT INTO products (sku, name, price_minor, currency, on_hand, reserved, sold, received, revision)
    SELECT * FROM unnest(:sku, :name, :price_minor, :currency, :on_hand, :reserved, :sold, :received, :revision)
               AS new (sku)
     ORDER BY sku COLLATE "C"
    ON CONFLICT DO NOTHING
    RETURNING sku
    """
).bindparams(
    *text_arrays("sku", "name", "currency"),
    *bigint_arrays("price_minor", "on_hand", "reserved", "sold", "received", "revision"),
)

# Records the stock that each transaction took, so that it can be restocked. The lease of a hold starts now, by the
# database's clock.
INSERT_DEDUCTIONS = text(
    """
    INSERT INTO deductions (transaction_id, lines, status, lease_until)
    SELECT transaction_id, lines::jsonb, status, now() + lease_ms * interval '1 millisecond'
      FROM unnest(:transaction_ids, :lines, :statuses, :leases_ms) AS new (transaction_id, lines, status, lease_ms)
    """
).bindparams(*text_arrays("transaction_ids", "lines", "statuses"), *integer_arrays("leases_ms"))

# Locking in key order prevents deadlocks between batches.
LOCK_DEDUCTIONS = RowLockingQuery(
    f"""
    SELECT {DEDUCTION_COLUMNS} FROM deductions
     WHERE transaction_id = ANY(:transaction_ids) ORDER BY transaction_id
    """,  # noqa: S608  (the columns are a constant)
    text_arrays("transaction_ids"),
    of="deductions",
)
UPDATE_STATUSES = text(
    """
    UPDATE deductions SET status = new.status, lease_until = NULL
      FROM unnest(:transaction_ids, :statuses) AS new (transaction_id, status)
     WHERE deductions.transaction_id = new.transaction_id
    """
).bindparams(*text_arrays("transaction_ids", "statuses"))


class PostgresProductRepository:
    """PostgreSQL repository that locks, inserts and updates products and their stock counters."""

    def __init__(self, connection: Connection, *, wait_for_locks: bool) -> None:
        self._connection = connection
        self._wait_for_locks = wait_for_locks

    async def lock(self, skus: Collection[str]) -> tuple[Mapping[str, Product], Collection[str]]:
        if not skus:
            return {}, ()
        rows, contended = await LOCK_PRODUCTS.lock_rows(
            self._connection, {"skus": sorted(skus)}, wait_for_locks=self._wait_for_locks
        )
        return {row[0]: product_from_row(*row) for row in rows}, contended

    async def save_stock(self, products: Sequence[Product]) -> None:
        if products:
            await self._connection.execute(UPDATE_STOCK, _stock_columns(products))

    async def save_listings(self, products: Sequence[Product]) -> None:
        if products:
            await self._connection.execute(UPDATE_LISTINGS, _listing_columns(products))

    async def add(self, products: Sequence[Product]) -> None:
        if not products:
            return
        rows = await self._connection.execute(
            INSERT_PRODUCTS, {**_listing_columns(products), **_stock_columns(products)}
        )
        if len(rows) < len(products):
            raise UnavailableError("another request is creating the same products; retry", code="products-contended")


def _stock_columns(products: Sequence[Product]) -> dict[str, list[Any]]:
    return {
        "sku": [product.sku for product in products],
        "on_hand": [product.on_hand for product in products],
        "reserved": [product.reserved for product in products],
        "sold": [product.sold for product in products],
        "received": [product.received for product in products],
    }


def _listing_columns(products: Sequence[Product]) -> dict[str, list[Any]]:
    return {
        "sku": [product.sku for product in products],
        "name": [product.name for product in products],
        "price_minor": [product.price.minor_units for product in products],
        "currency": [product.price.currency for product in products],
        "revision": [product.revision for product in products],
    }


class OutboxCataloguePublisher:
    """Publisher that writes `ProductListed` events to the transactional outbox."""

    def __init__(self, outbox: Outbox, clock: Clock, ids: IdGenerator) -> None:
        self._outbox = outbox
        self._clock = clock
        self._ids = ids

    async def publish(self, listings: Sequence[ProductListing]) -> None:
        await self._outbox.add([self._build_event(listing) for listing in listings])

    def _build_event(self, listing: ProductListing) -> OutgoingEvent:
        product = listing.product
        message = events_pb2.ProductListed(
            sku=product.sku,
            name=product.name,
            price=kernel_pb2.Money(minor_units=product.price.minor_units, currency=product.price.currency),
            revision=product.revision,
        )
        return OutgoingEvent(
            id=self._ids.new("evt"),
            topic=CATALOGUE_TOPIC,
            type=message.DESCRIPTOR.full_name,
            source=SOURCE,
            subject=product.sku,
            time=self._clock.now(),
            traceparent=listing.traceparent,
            data=message.SerializeToString(),
        )


class PostgresDeductionRepository:
    """PostgreSQL repository that inserts, locks and updates the records of the stock that each transaction took."""

    def __init__(self, connection: Connection, *, wait_for_locks: bool) -> None:
        self._connection = connection
        self._wait_for_locks = wait_for_locks

    async def add(self, new_deductions: Sequence[NewDeduction]) -> None:
        if new_deductions:
            await self._connection.execute(
                INSERT_DEDUCTIONS,
                {
                    "transaction_ids": [item.deduction.transaction_id for item in new_deductions],
                    "lines": [encode_lines(item.deduction) for item in new_deductions],
                    "statuses": [item.deduction.status.value for item in new_deductions],
                    "leases_ms": [item.lease_ms for item in new_deductions],
                },
            )

    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Deduction], Collection[str]]:
        if not transaction_ids:
            return {}, ()
        values = {"transaction_ids": list(transaction_ids)}
        rows, contended = await LOCK_DEDUCTIONS.lock_rows(self._connection, values, wait_for_locks=self._wait_for_locks)
        return {row[0]: deduction_from_row(*row) for row in rows}, contended

    async def save_statuses(self, deductions: Sequence[Deduction]) -> None:
        if deductions:
            await self._connection.execute(
                UPDATE_STATUSES,
                {
                    "transaction_ids": [deduction.transaction_id for deduction in deductions],
                    "statuses": [deduction.status.value for deduction in deductions],
                },
            )


class InventoryUnitOfWork(PostgresUnitOfWork):
    """Unit of work that groups changes to products, stock deductions and outbox events in one database transaction."""

    def __init__(
        self, connection: Connection, barrier: IdempotencyBarrier, wait_for_locks: bool, clock: Clock, ids: IdGenerator
    ) -> None:
        super().__init__(connection, barrier)
        self.products = PostgresProductRepository(connection, wait_for_locks=wait_for_locks)
        self.catalogue = OutboxCataloguePublisher(self.outbox, clock, ids)
        self.deductions = PostgresDeductionRepository(connection, wait_for_locks=wait_for_locks)
