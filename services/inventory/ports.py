"""Ports of the inventory service: the interfaces to its database.

Each port has one PostgreSQL adapter. The ports separate the business rules from SQL.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

import msgspec

from dockyard.participant.audit_trail import AuditTrail
from inventory.domain import DeductionLine, DeductionStatus, Product


class Deduction(msgspec.Struct, frozen=True):
    """A record of the stock that one business transaction, such as an order, deducted or holds, with its status."""

    transaction_id: str
    lines: tuple[DeductionLine, ...]
    status: DeductionStatus


class NewDeduction(msgspec.Struct, frozen=True):
    """A stock deduction to insert, with the time for which the stock is reserved (its lease) if it is only held.

    When the lease expires, the service queries the coordinator for the transaction's outcome.
    """

    deduction: Deduction
    lease_ms: int | None = None


class ProductListing(msgspec.Struct, frozen=True):
    """A new or changed product to publish to the catalogue, with the trace context of the request."""

    product: Product
    traceparent: str


class ProductRepository(Protocol):
    async def lock(self, skus: Collection[str]) -> tuple[Mapping[str, Product], Collection[str]]:
        """Lock products by SKU until the database transaction ends, in SKU order to prevent deadlocks.

        Returns:
            The existing products by SKU, and the SKUs that were skipped because another transaction has locked them.
                Only a no-wait unit of work skips rows.
        """
        ...

    async def save_stock(self, products: Sequence[Product]) -> None:
        """Save the on-hand, reserved, sold and received counts of products that are already locked."""
        ...

    async def save_listings(self, products: Sequence[Product]) -> None:
        """Store the name, price and revision of locked products."""
        ...

    async def add(self, products: Sequence[Product]) -> None:
        """Insert new products. Raise `UnavailableError` if a concurrent transaction has inserted one of them."""
        ...


class CataloguePublisher(Protocol):
    async def publish(self, listings: Sequence[ProductListing]) -> None:
        """Publish a `ProductListed` event for each new or changed product when the database transaction commits."""
        ...


class DeductionRepository(Protocol):
    async def add(self, new_deductions: Sequence[NewDeduction]) -> None: ...

    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Deduction], Collection[str]]:
        """Lock stock deductions by transaction id until the database transaction ends, in id order.

        Returns:
            The existing deductions by transaction id, and the ids that were skipped because another database
                transaction has locked them. Only a no-wait unit of work skips rows.
        """
        ...

    async def save_statuses(self, deductions: Sequence[Deduction]) -> None:
        """Save the new status of stock deductions that are already locked, and clear their hold expiry times."""
        ...


class UnitOfWork(Protocol):
    """The inventory repositories and catalogue publisher that share one database transaction."""

    @property
    def products(self) -> ProductRepository: ...
    @property
    def catalogue(self) -> CataloguePublisher: ...
    @property
    def deductions(self) -> DeductionRepository: ...


class Queries(Protocol):
    async def get_product(self, sku: str) -> Product:
        """Return the product with a SKU, including its price and stock, or raise `NotFoundError`."""
        ...

    async def get_products(self, skus: Sequence[str]) -> list[Product]:
        """Look up products by a list of SKUs and return them in that order, omitting unknown ones."""
        ...

    async def list_products(self, after: str, limit: int) -> tuple[list[Product], str]:
        """Return one page of products, ordered by SKU, and the next cursor ("" on the last page)."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the audit trail of a business transaction's stock changes, which is empty for an unknown id."""
        ...
