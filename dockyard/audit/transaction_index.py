"""What rules look at and what they find: each order with its leftovers in the other services, and a broken promise."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeVar

from dockyard.audit.records import (
    AuditRecords,
    ChargeRecord,
    ChoreographyRecord,
    OrderRecord,
    PaymentRecord,
    SagaRecord,
    ShipmentRecord,
    StockDeductionRecord,
)

T = TypeVar("T")

SUCCESSFUL_ORDER_STATUSES = frozenset({"confirmed", "shipped"})
FAILED_ORDER_STATUSES = frozenset({"rejected", "cancelled"})
HELD = "held"
AUTHORISED, VOIDED = "authorised", "voided"
ACTIVE_SHIPMENT_STATUSES = frozenset({"booked", "released", "dispatched"})
# Between these a payment may rightly differ from the processor: the answer is still on its way.
IN_FLIGHT_PAYMENT_STATUSES = frozenset({"authorising", "charging", "capturing", "voiding", "refunding"})
CHOREOGRAPHED, NAIVE = "choreographed", "naive"
IN_FLIGHT_CHOREOGRAPHY_STATUSES = frozenset({"running", "aborted"})
ORDER_ID_PREFIX = "ord_"


@dataclass(frozen=True, slots=True, order=True)
class Violation:
    """A broken promise: which guarantee, about what (ids), what was found, and how that order was coordinated.

    `coordination` is "" for what is about no order in particular, as a product whose stock does not add up.
    """

    guarantee: str
    rule: str
    ids: tuple[str, ...]
    message: str
    coordination: str = ""


@dataclass(frozen=True, slots=True)
class StockAndParcelTotals:
    """What all transactions together took and hold of each product, and how many parcels each day has to carry."""

    deducted: Counter[str] = field(default_factory=Counter)
    held: Counter[str] = field(default_factory=Counter)
    parcels: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def add(self, other: "StockAndParcelTotals") -> None:
        self.deducted.update(other.deducted)
        self.held.update(other.held)
        self.parcels.update(other.parcels)


@dataclass(frozen=True, slots=True)
class TransactionIndex:
    """What each order's transaction left behind in the other services, and who works on it."""

    charges: Mapping[str, Sequence[ChargeRecord]]
    payments: Mapping[str, Sequence[PaymentRecord]]
    deductions: Mapping[str, Sequence[StockDeductionRecord]]
    shipments: Mapping[str, Sequence[ShipmentRecord]]
    sagas: Mapping[str, SagaRecord]
    choreographies: Mapping[str, ChoreographyRecord]
    totals: StockAndParcelTotals

    def get_checkout(self, order: OrderRecord) -> SagaRecord | ChoreographyRecord | None:
        """Whose work it is to end the order."""
        if order.coordination == CHOREOGRAPHED:
            return self.choreographies.get(order.order_id)
        return self.sagas.get(order.order_id)

    def is_abandoned(self, order: OrderRecord) -> bool:
        """Pending, and nobody will ever end it: neither at work on it nor parked until an operator decides."""
        checkout = self.get_checkout(order)
        return order.status == "pending" and (checkout is None or checkout.status == "ended")


def build_index(records: AuditRecords) -> TransactionIndex:
    transaction_ids = {payment.payment_id: payment.transaction_id for payment in records.payments}
    return TransactionIndex(
        charges=_group_by(records.charges, lambda charge: transaction_ids.get(charge.reference, "")),
        payments=_group_by(records.payments, lambda payment: payment.transaction_id),
        deductions=_group_by(records.deductions, lambda deduction: deduction.transaction_id),
        shipments=_group_by(records.shipments, lambda shipment: shipment.transaction_id),
        sagas={saga.saga_id: saga for saga in records.sagas},
        choreographies={choreography.order_id: choreography for choreography in records.choreographies},
        totals=_compute_totals(records),
    )


def _compute_totals(records: AuditRecords) -> StockAndParcelTotals:
    totals = StockAndParcelTotals()
    for deduction in records.deductions:
        if deduction.status == "deducted":
            totals.deducted.update(deduction.lines)
        elif deduction.status == HELD:
            totals.held.update(deduction.lines)
    for shipment in records.shipments:
        if shipment.status in ACTIVE_SHIPMENT_STATUSES or shipment.status == HELD:
            totals.parcels[shipment.carrier_id, shipment.zone, shipment.ship_date] += shipment.parcels
    return totals


def _group_by(items: Iterable[T], key: Callable[[T], str]) -> Mapping[str, Sequence[T]]:
    groups: dict[str, list[T]] = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups


def map_ids_to_coordination(records: AuditRecords) -> Mapping[str, str]:
    """How the order was coordinated that an id belongs to: an order's, a payment's, a ledger entry's, a charge's."""
    coordination_by_id = {order.order_id: order.coordination for order in records.orders}
    for payment in records.payments:
        coordination_by_id[payment.payment_id] = coordination_by_id.get(payment.transaction_id, "")
    for charge in records.charges:
        coordination_by_id[charge.charge_id] = coordination_by_id.get(charge.reference, "")
    for entry in records.entries:
        coordination_by_id[entry.entry_id] = coordination_by_id.get(entry.entry_id.partition("/")[0], "")
    return coordination_by_id
