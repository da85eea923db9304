"""What the audit compares: plain copies of the rows that five independent databases keep.

A `transaction_id` is an order's, or what else an effect was had for.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class OrderRecord:
    """An order as its events tell it, or as the read model does. `lines` maps sku to quantity; `coordination` is its
    style."""

    order_id: str
    status: str
    version: int
    total_minor: int
    currency: str
    lines: Mapping[str, int]
    coordination: str
    customer_id: str


@dataclass(frozen=True, slots=True)
class SagaRecord:
    """`status` is running, parked or ended."""

    saga_id: str
    status: str
    parked_reason: str


@dataclass(frozen=True, slots=True)
class ChoreographyRecord:
    """What the order service noted of a choreographed checkout: `status` is running, withdrawn, parked or ended.

    `overdue_seconds` is how long ago its deadline passed, negative before.
    """

    order_id: str
    status: str
    parked_reason: str
    overdue_seconds: float


@dataclass(frozen=True, slots=True)
class PreparedTransactionRecord:
    """A transaction that one of the databases keeps prepared, with the order that its name says it is of, or ""."""

    service: str
    gid: str
    transaction_id: str
    age_seconds: float


@dataclass(frozen=True, slots=True)
class ProductListingRecord:
    """What a product is called and costs, as inventory says or as the order service heard. Each change has the next
    revision."""

    sku: str
    name: str
    price_minor: int
    currency: str
    revision: int


@dataclass(frozen=True, slots=True)
class DeadLetterRecord:
    """Messages about one subject that a consumer gave up on, and what went wrong with the first."""

    service: str
    consumer_group: str
    subject: str
    count: int
    error: str


@dataclass(frozen=True, slots=True)
class ForcedActionRecord:
    """An operator's word that went through although the services' records spoke against it."""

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
    """`status` is held, deducted or restocked."""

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
class LedgerEntryRecord:
    """One ledger entry: the sum of its postings (zero, or the books are wrong) per currency."""

    entry_id: str
    currency: str
    sum_minor: int
    transaction_id: str = ""


@dataclass(frozen=True, slots=True)
class PaymentBalanceRecord:
    """What the ledger's postings say one payment moved out of the customer's account, net of refunds."""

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
class ChargeRecord:
    """A charge as the card processor remembers it: `status` is authorised, captured or voided.

    Only what was captured is money: an authorisation is a promise, and a voided one is nothing.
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
    """Everything, or a part of it: whatever is about one transaction is in the same part."""

    orders: Sequence[OrderRecord] = field(default_factory=tuple)
    read_model: Sequence[OrderRecord] = field(default_factory=tuple)
    sagas: Sequence[SagaRecord] = field(default_factory=tuple)
    choreographies: Sequence[ChoreographyRecord] = field(default_factory=tuple)
    products: Sequence[ProductStockRecord] = field(default_factory=tuple)
    deductions: Sequence[StockDeductionRecord] = field(default_factory=tuple)
    payments: Sequence[PaymentRecord] = field(default_factory=tuple)
    entries: Sequence[LedgerEntryRecord] = field(default_factory=tuple)
    balances: Sequence[PaymentBalanceRecord] = field(default_factory=tuple)
    capacities: Sequence[CarrierCapacityRecord] = field(default_factory=tuple)
    shipments: Sequence[ShipmentRecord] = field(default_factory=tuple)
    charges: Sequence[ChargeRecord] = field(default_factory=tuple)
    prepared: Sequence[PreparedTransactionRecord] = field(default_factory=tuple)
    listings: Sequence[ProductListingRecord] = field(default_factory=tuple)
    catalogue: Sequence[ProductListingRecord] = field(default_factory=tuple)
    dead_letters: Sequence[DeadLetterRecord] = field(default_factory=tuple)
    forced_actions: Sequence[ForcedActionRecord] = field(default_factory=tuple)
