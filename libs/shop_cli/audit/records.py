"""Plain copies of the rows that the audit reads from the services' databases.

A `transaction_id` is an order id, or that of a distributed transaction that a client started with a participant.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class OrderRecord:
    """Audit record of one order, computed from its events or copied from the read model.

    `lines` maps SKU to quantity.
    """

    order_id: str
    status: str
    version: int
    total_minor: int
    currency: str
    lines: Mapping[str, int]
    coordination: str
    customer_id: str


@dataclass(frozen=True, slots=True)
class CheckoutRecord:
    """Audit record of the progress of a saga, or of a choreographed checkout as the order service tracks it.

    `status` is "running", "waiting", "parked" or "ended". After a failure, a saga is "compensating" and a choreography
    "aborted". `overdue_seconds` is the time since a choreography's deadline, or since a waiting saga should have woken
    up. It is negative before that.
    """

    transaction_id: str
    status: str
    parked_reason: str
    overdue_seconds: float = -math.inf


@dataclass(frozen=True, slots=True)
class PreparedTransactionRecord:
    """Audit record of a two-phase commit transaction that is prepared in a service's database but not resolved.

    `transaction_id` is parsed from PostgreSQL's global id, `gid`. It is empty if Dockyard did not prepare the
    transaction.
    """

    service: str
    gid: str
    transaction_id: str
    age_seconds: float


@dataclass(frozen=True, slots=True)
class StepRecord:
    """Audit record of a step that a service has applied, according to its idempotency records.

    `status` is "held", "applied" or "compensated". Only services whose own tables the audit does not know have these.
    """

    service: str
    transaction_id: str
    step: str
    status: str


@dataclass(frozen=True, slots=True)
class ProductListingRecord:
    """Audit record of a product's name and price, from inventory or from the order service's catalogue copy.

    Every change increments `revision`.
    """

    sku: str
    name: str
    price_minor: int
    currency: str
    revision: int


@dataclass(frozen=True, slots=True)
class ProductStockRecord:
    sku: str
    on_hand: int
    reserved: int
    sold: int
    received: int


@dataclass(frozen=True, slots=True)
class StockDeductionRecord:
    """Audit record of the stock that one order or other distributed transaction took from inventory.

    `status` is "held", "deducted" or "restocked".
    """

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
    # True if its call to the provider waits for an operator.
    is_parked: bool = False


@dataclass(frozen=True, slots=True)
class LedgerEntrySumRecord:
    """Audit record of the sum of a ledger entry's postings in one currency, which is zero if it is balanced."""

    entry_id: str
    currency: str
    sum_minor: int
    transaction_id: str = ""


@dataclass(frozen=True, slots=True)
class PaymentBalanceRecord:
    """Audit record of the amount that the ledger shows as charged for one payment, net of refunds."""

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
    """Audit record of a card charge as the payment provider stores it.

    `status` is "unconfirmed", "declined", "authorised", "captured" or "voided". Only a captured one has moved money.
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
    """Container for the database rows that the audit checks for consistency: orders, payments, stock and more.

    It holds either all rows of all services, or one chunk of them. The rows that belong to one order are never split
    across chunks.
    """

    orders: Sequence[OrderRecord] = ()
    read_model: Sequence[OrderRecord] = ()
    sagas: Sequence[CheckoutRecord] = ()
    # The ids of the confirmed orders whose cancellation has stopped halfway, and waits for an operator.
    parked_cancellations: Sequence[str] = ()
    choreographies: Sequence[CheckoutRecord] = ()
    products: Sequence[ProductStockRecord] = ()
    deductions: Sequence[StockDeductionRecord] = ()
    payments: Sequence[PaymentRecord] = ()
    entries: Sequence[LedgerEntrySumRecord] = ()
    balances: Sequence[PaymentBalanceRecord] = ()
    capacities: Sequence[CarrierCapacityRecord] = ()
    shipments: Sequence[ShipmentRecord] = ()
    charges: Sequence[ProviderChargeRecord] = ()
    prepared: Sequence[PreparedTransactionRecord] = ()
    steps: Sequence[StepRecord] = ()
    listings: Sequence[ProductListingRecord] = ()
    catalogue: Sequence[ProductListingRecord] = ()
