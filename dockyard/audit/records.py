"""Plain copies of the rows that the audit reads from the five services' databases.

A `transaction_id` is an order id, or the id of a transaction that a client started directly with a participant.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class OrderRecord:
    """Order as computed from its events or as stored in the read model. `lines` maps SKU to quantity."""

    order_id: str
    status: str
    version: int
    total_minor: int
    currency: str
    lines: Mapping[str, int]
    coordination: str
    customer_id: str


@dataclass(frozen=True, slots=True)
class SagaStatusRecord:
    """Status of a saga as read by the audit: "running" (including compensating), "parked" or "ended"."""

    saga_id: str
    status: str
    parked_reason: str


@dataclass(frozen=True, slots=True)
class ChoreographyStatusRecord:
    """Progress of a choreographed checkout, as tracked by the order service.

    `status` is "running", "aborted", "parked" or "ended". `overdue_seconds` is the time since the deadline, and is
    negative before it.
    """

    order_id: str
    status: str
    parked_reason: str
    overdue_seconds: float


@dataclass(frozen=True, slots=True)
class PreparedTransactionRecord:
    """Unresolved prepared transaction of a two-phase commit in a service's database.

    `transaction_id` is parsed from `gid`, and is empty if Dockyard did not prepare the transaction.
    """

    service: str
    gid: str
    transaction_id: str
    age_seconds: float


@dataclass(frozen=True, slots=True)
class ProductListingRecord:
    """Name and price of a product, either in inventory or in the order service's replicated catalogue.

    Every change increments `revision`.
    """

    sku: str
    name: str
    price_minor: int
    currency: str
    revision: int


@dataclass(frozen=True, slots=True)
class DeadLetterCountRecord:
    """Number of dead letters and messages blocked behind them, for one consumer group and ordering key.

    `error` is the error of the first message.
    """

    service: str
    consumer_group: str
    subject: str
    count: int
    error: str


@dataclass(frozen=True, slots=True)
class ForcedAdminActionRecord:
    """Admin action that an operator forced although the services' records contradicted it."""

    transaction_id: str
    action_type: str
    operator: str
    justification: str


@dataclass(frozen=True, slots=True)
class ProductStockRecord:
    sku: str
    on_hand: int
    reserved: int
    sold: int
    received: int


@dataclass(frozen=True, slots=True)
class StockDeductionRecord:
    """Stock that a transaction took from inventory. `status` is "held", "deducted" or "restocked"."""

    transaction_id: str
    status: str
    lines: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class PaymentRecord:
    payment_id: str
    transaction_id: str
    account_id: str
    amount_minor: int
    currency: str
    status: str


@dataclass(frozen=True, slots=True)
class LedgerEntrySumRecord:
    """Sum of a ledger entry's postings in one currency, which is zero if the entry is balanced."""

    entry_id: str
    currency: str
    sum_minor: int
    transaction_id: str = ""


@dataclass(frozen=True, slots=True)
class PaymentBalanceRecord:
    """Amount that the ledger shows as charged to the customer for one payment, net of refunds."""

    payment_id: str
    charged_minor: int
    transaction_id: str = ""


@dataclass(frozen=True, slots=True)
class CarrierCapacityRecord:
    carrier_id: str
    zone: str
    ship_date: str
    booked: int
    parcels_per_day: int


@dataclass(frozen=True, slots=True)
class ShipmentRecord:
    shipment_id: str
    transaction_id: str
    carrier_id: str
    zone: str
    ship_date: str
    status: str
    parcels: int


@dataclass(frozen=True, slots=True)
class ProviderChargeRecord:
    """Charge as stored by the payment provider. `status` is "authorised", "captured" or "voided".

    Only a captured charge has moved money.
    """

    charge_id: str
    reference: str
    amount_minor: int
    currency: str
    refunded_minor: int
    status: str

    @property
    def captured_minor(self) -> int:
        return self.amount_minor if self.status == "captured" else 0

    @property
    def net_minor(self) -> int:
        return self.captured_minor - self.refunded_minor


@dataclass(frozen=True, slots=True)
class AuditRecords:
    """Records to audit: either all of them, or a chunk that holds every record of its transactions."""

    orders: Sequence[OrderRecord] = field(default_factory=tuple)
    read_model: Sequence[OrderRecord] = field(default_factory=tuple)
    sagas: Sequence[SagaStatusRecord] = field(default_factory=tuple)
    choreographies: Sequence[ChoreographyStatusRecord] = field(default_factory=tuple)
    products: Sequence[ProductStockRecord] = field(default_factory=tuple)
    deductions: Sequence[StockDeductionRecord] = field(default_factory=tuple)
    payments: Sequence[PaymentRecord] = field(default_factory=tuple)
    entries: Sequence[LedgerEntrySumRecord] = field(default_factory=tuple)
    balances: Sequence[PaymentBalanceRecord] = field(default_factory=tuple)
    capacities: Sequence[CarrierCapacityRecord] = field(default_factory=tuple)
    shipments: Sequence[ShipmentRecord] = field(default_factory=tuple)
    charges: Sequence[ProviderChargeRecord] = field(default_factory=tuple)
    prepared: Sequence[PreparedTransactionRecord] = field(default_factory=tuple)
    listings: Sequence[ProductListingRecord] = field(default_factory=tuple)
    catalogue: Sequence[ProductListingRecord] = field(default_factory=tuple)
    dead_letters: Sequence[DeadLetterCountRecord] = field(default_factory=tuple)
    forced_actions: Sequence[ForcedAdminActionRecord] = field(default_factory=tuple)
