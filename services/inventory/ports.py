"""What inventory's handlers and readers need from the world, in their own words.

Each has one adapter, on PostgreSQL. They are here so that rules can be read without SQL, and SQL without
the rules.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

import msgspec

from libs.participant.audit_trail import AuditTrail
from services.inventory.domain import DeductionStatus, Line, Product


class Deduction(msgspec.Struct, frozen=True):
    """What one transaction took, and what became of it."""

    transaction_id: str
    lines: tuple[Line, ...]
    status: DeductionStatus


class NewDeduction(msgspec.Struct, frozen=True):
    """One that is held asks what became of its transaction after `lease_ms`; every other has none."""

    deduction: Deduction
    lease_ms: int | None = None


class ProductListing(msgspec.Struct, frozen=True):
    """A product as it is offered from now on, and the trace in which that was asked for."""

    product: Product
    traceparent: str


class ProductRepository(Protocol):
    async def lock(self, skus: Collection[str]) -> tuple[Mapping[str, Product], Collection[str]]:
        """Those of these products that exist, held until the transaction ends; in order: nobody waits in a circle.

        And those that somebody else keeps, in a unit of work that does not wait for them.
        """
        ...

    async def save_stock(self, products: Sequence[Product]) -> None:
        """Keeps the stock of products that were locked."""
        ...

    async def save_listings(self, products: Sequence[Product]) -> None:
        """Keeps the name, price and revision of products that were locked."""
        ...

    async def add(self, products: Sequence[Product]) -> None:
        """Adds new products. Raises Unavailable when somebody else added one of them meanwhile."""
        ...


class CataloguePublisher(Protocol):
    async def publish(self, listings: Sequence[ProductListing]) -> None:
        """Tells the world, if the transaction commits."""
        ...


class DeductionRepository(Protocol):
    async def add(self, new_deductions: Sequence[NewDeduction]) -> None: ...

    async def lock(self, transaction_ids: Collection[str]) -> tuple[Mapping[str, Deduction], Collection[str]]:
        """The deductions of those of these transactions that have one, held until the transaction ends; in order.

        And the transactions whose deduction somebody else keeps, in a unit of work that does not wait for them.
        """
        ...

    async def save_statuses(self, deductions: Sequence[Deduction]) -> None:
        """Keeps the status of deductions that were locked; none of them is held any more."""
        ...


class UnitOfWork(Protocol):
    """The tables of one transaction."""

    @property
    def products(self) -> ProductRepository: ...
    @property
    def catalogue(self) -> CataloguePublisher: ...
    @property
    def deductions(self) -> DeductionRepository: ...


class Queries(Protocol):
    async def get_product(self, sku: str) -> Product:
        """Raises NotFound."""
        ...

    async def get_products(self, skus: Sequence[str]) -> list[Product]:
        """Those of these products that exist, in this order."""
        ...

    async def list_products(self, after: str, limit: int) -> tuple[list[Product], str]:
        """Products by sku, and the key of the next page; "" at the end."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What inventory did for a transaction; nothing for one it does not know."""
        ...
