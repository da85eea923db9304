"""Index of audit records by transaction id, and the `GuaranteeViolation` type that audit rules yield."""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from shop_cli.audit.records import AuditRecords, CheckoutRecord, OrderRecord

SUCCESSFUL_ORDER_STATUSES = frozenset({"confirmed", "shipped"})
FAILED_ORDER_STATUSES = frozenset({"rejected", "cancelled"})
HELD = "held"
AUTHORISED = "authorised"
UNCONFIRMED = "unconfirmed"
VOIDED = "voided"
WAITING = "waiting"
ACTIVE_SHIPMENT_STATUSES = frozenset({"booked", "released", "dispatched"})
# In these statuses, a call to the payment provider is in flight, so the two records may legitimately differ.
IN_FLIGHT_PAYMENT_STATUSES = frozenset(
    {"authorising", "charging", "capturing", "voiding", "refunding"}
)
CHOREOGRAPHED = "choreographed"
NAIVE = "naive"
IN_FLIGHT_CHECKOUT_STATUSES = frozenset({"running", "compensating", "aborted"})
ORDER_ID_PREFIX = "ord_"


@dataclass(frozen=True, slots=True, order=True)
class GuaranteeViolation:
    """Audit finding that the stored data violates one of the platform's guarantees, such as a double charge.

    Attributes:
        ids: Ids of the affected records.
        coordination: Coordination mode of the affected order. Empty if no specific order is affected, as when a
            product's stock does not add up.
    """

    guarantee: str
    rule: str
    ids: tuple[str, ...]
    message: str
    coordination: str = ""


@dataclass(frozen=True, slots=True)
class StockAndParcelTotals:
    """The audit's totals over many orders: deducted and held stock by SKU, and parcels by carrier, zone and date."""

    deducted: Counter[str] = field(default_factory=Counter)
    held: Counter[str] = field(default_factory=Counter)
    parcels: Counter[tuple[str, str, str]] = field(default_factory=Counter)

    def add(self, other: StockAndParcelTotals) -> None:
        self.deducted.update(other.deducted)
        self.held.update(other.held)
        self.parcels.update(other.parcels)


class TransactionIndex:
    """Audit lookup from an order or transaction id to its checkout, payments, stock deductions and shipments."""

    def __init__(self, records: AuditRecords) -> None:
        transaction_ids = {
            payment.payment_id: payment.transaction_id for payment in records.payments
        }

        self.orders = {order.order_id: order for order in records.orders}
        self.charges = _group_by(
            records.charges, lambda charge: transaction_ids.get(charge.reference, "")
        )
        self.payments = _group_by(records.payments, lambda payment: payment.transaction_id)
        self.deductions = _group_by(records.deductions, lambda deduction: deduction.transaction_id)
        self.shipments = _group_by(records.shipments, lambda shipment: shipment.transaction_id)

        self.sagas = {saga.transaction_id: saga for saga in records.sagas}
        self.choreographies = {
            choreography.transaction_id: choreography for choreography in records.choreographies
        }
        self.totals = _compute_totals(records)

    def get_checkout(self, order: OrderRecord) -> CheckoutRecord | None:
        """Return the saga or choreography that is responsible for finishing an order, if there is one."""
        if order.coordination == CHOREOGRAPHED:
            return self.choreographies.get(order.order_id)
        return self.sagas.get(order.order_id)

    def is_waiting(self, order: OrderRecord) -> bool:
        """Return whether an order's checkout waits for the customer to confirm the payment, and is not due yet."""
        checkout = self.get_checkout(order)
        return checkout is not None and checkout.status == WAITING and checkout.overdue_seconds < 0

    def is_abandoned(self, order: OrderRecord) -> bool:
        """Return whether an order is pending although no running or parked checkout exists to finish it."""
        checkout = self.get_checkout(order)
        return order.status == "pending" and (checkout is None or checkout.status == "ended")


def map_ids_to_coordination(records: AuditRecords) -> Mapping[str, str]:
    """Map the ids of orders, payments, charges and ledger entries to their order's coordination mode."""
    coordination_by_id = {order.order_id: order.coordination for order in records.orders}

    for payment in records.payments:
        coordination_by_id[payment.payment_id] = coordination_by_id.get(payment.transaction_id, "")
    for charge in records.charges:
        coordination_by_id[charge.charge_id] = coordination_by_id.get(charge.reference, "")
    for entry in records.entries:
        payment_id = entry.entry_id.partition("/")[0]
        coordination_by_id[entry.entry_id] = coordination_by_id.get(payment_id, "")

    return coordination_by_id


def _compute_totals(records: AuditRecords) -> StockAndParcelTotals:
    totals = StockAndParcelTotals()
    for deduction in records.deductions:
        if deduction.status == "deducted":
            totals.deducted.update(deduction.lines)
        elif deduction.status == HELD:
            totals.held.update(deduction.lines)

    for shipment in records.shipments:
        if shipment.status in ACTIVE_SHIPMENT_STATUSES or shipment.status == HELD:
            day = (shipment.carrier_id, shipment.zone, shipment.ship_date)
            totals.parcels[day] += shipment.parcels
    return totals


def _group_by[T](items: Iterable[T], key: Callable[[T], str]) -> Mapping[str, Sequence[T]]:
    groups: dict[str, list[T]] = defaultdict(list)
    for item in items:
        groups[key(item)].append(item)
    return groups
