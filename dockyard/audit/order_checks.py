"""G1 to G4 recomputed: each order ends, its effects happen once, and it keeps what it must and nothing else.

The card processor's memory is the outside witness: money is judged by what it took, not by what payment believes.
Transactions of people (not started by an order) are held to the rules of their own service only.
"""

from collections.abc import Iterator

from dockyard.audit.records import AuditRecords, OrderRecord
from dockyard.audit.transaction_index import (
    ACTIVE_SHIPMENT_STATUSES,
    AUTHORISED,
    FAILED_ORDER_STATUSES,
    HELD,
    IN_FLIGHT_CHOREOGRAPHY_STATUSES,
    NAIVE,
    ORDER_ID_PREFIX,
    SUCCESSFUL_ORDER_STATUSES,
    VOIDED,
    TransactionIndex,
    Violation,
)
from libs.kernel.money import Money

# A choreography is withdrawn or parked by a query that looks every second or so; a prepared transaction is asked about
# after half a minute, and then ended. Whoever is later than this by so much was forgotten.
CHOREOGRAPHY_OVERDUE_SECONDS_MAX = 15.0
PREPARED_AGE_SECONDS_MAX = 60.0


def check_g1_no_abandoned_orders(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """A pending order has somebody at work on it, or is parked with a reason; calls in a row have nobody."""
    for order in records.orders:
        if order.status != "pending":
            continue
        checkout = index.get_checkout(order)
        if index.is_abandoned(order):
            yield Violation(
                "G1", "abandoned", (order.order_id,), _describe_abandoned(order, has_checkout=checkout is not None)
            )
        elif checkout is not None and checkout.status == "parked" and not checkout.parked_reason:
            yield Violation("G1", "parked-without-reason", (order.order_id,), "parked, and nobody says why")


def _describe_abandoned(order: OrderRecord, *, has_checkout: bool) -> str:
    if order.coordination == NAIVE:
        return "pending for ever: whoever made its calls is gone, and nothing remembers how far they were"
    return "pending, and its checkout has ended" if has_checkout else "pending, and no checkout knows it"


def check_g1_choreography_deadlines(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """A choreographed checkout that does not end is withdrawn at its deadline, and parked at its next one."""
    for choreography in records.choreographies:
        if (
            choreography.status in IN_FLIGHT_CHOREOGRAPHY_STATUSES
            and choreography.overdue_seconds > CHOREOGRAPHY_OVERDUE_SECONDS_MAX
        ):
            message = f"{choreography.status}, and its deadline passed {choreography.overdue_seconds:.0f} s ago"
            yield Violation("G1", "choreography-overdue", (choreography.order_id,), message)


def check_g1_choreographies_finished(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """Who owns the clock of a checkout lets go of it when its order is decided, and not before."""
    for order in records.orders:
        choreography = index.choreographies.get(order.order_id)
        if choreography is not None and order.status != "pending" and choreography.status != "ended":
            message = f"the order is {order.status}, and its checkout is {choreography.status}"
            yield Violation("G1", "choreography-unfinished", (order.order_id,), message)


def check_g2_no_duplicate_effects(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """No transaction was charged, deducted or shipped twice."""
    for transaction_id, all_charges in index.charges.items():
        charges = [charge for charge in all_charges if charge.status != VOIDED]
        if transaction_id.startswith(ORDER_ID_PREFIX) and len(charges) > 1:
            ids = (transaction_id, *(charge.charge_id for charge in charges))
            yield Violation("G2", "charged-twice", ids, f"the processor charged {len(charges)} times")
    for transaction_id, deductions in index.deductions.items():
        if len(deductions) > 1:
            yield Violation("G2", "deducted-twice", (transaction_id,), f"{len(deductions)} deductions")
    for transaction_id, shipments in index.shipments.items():
        if transaction_id.startswith(ORDER_ID_PREFIX) and len(shipments) > 1:
            ids = (transaction_id, *(shipment.shipment_id for shipment in shipments))
            yield Violation("G2", "shipped-twice", ids, f"{len(shipments)} shipments")
    for charge in records.charges:
        if not 0 <= charge.refunded_minor <= charge.captured_minor:
            refunded, captured = (
                Money(amount, charge.currency) for amount in (charge.refunded_minor, charge.captured_minor)
            )
            message = f"refunded {refunded} of {captured}"
            yield Violation("G2", "refunded-too-much", (charge.charge_id,), message)


def check_g3_confirmed_orders_fulfilled(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """Confirmed means one unrefunded charge for the total, the stock gone, one live shipment."""
    for order in records.orders:
        if order.status in SUCCESSFUL_ORDER_STATUSES:
            yield from _check_charged(order, index)
            yield from _check_stock_deducted(order, index)
            yield from _check_shipment_booked(order, index)


def _check_charged(order: OrderRecord, index: TransactionIndex) -> Iterator[Violation]:
    charges = index.charges.get(order.order_id, ())
    unrefunded = [charge for charge in charges if charge.captured_minor and charge.refunded_minor == 0]
    if len(unrefunded) != 1:
        yield Violation("G3", "not-paid-once", (order.order_id,), f"{len(unrefunded)} unrefunded charges, expected 1")
    elif (unrefunded[0].amount_minor, unrefunded[0].currency) != (order.total_minor, order.currency):
        charged, total = (
            Money(unrefunded[0].amount_minor, unrefunded[0].currency),
            Money(order.total_minor, order.currency),
        )
        message = f"charged {charged}, total is {total}"
        yield Violation("G3", "wrong-amount", (order.order_id, unrefunded[0].charge_id), message)


def _check_stock_deducted(order: OrderRecord, index: TransactionIndex) -> Iterator[Violation]:
    deductions = [item for item in index.deductions.get(order.order_id, ()) if item.status == "deducted"]
    if len(deductions) != 1:
        yield Violation("G3", "stock-not-deducted", (order.order_id,), f"{len(deductions)} deductions, expected 1")
    elif dict(deductions[0].lines) != dict(order.lines):
        message = f"took {dict(deductions[0].lines)}, ordered {dict(order.lines)}"
        yield Violation("G3", "wrong-stock", (order.order_id,), message)


def _check_shipment_booked(order: OrderRecord, index: TransactionIndex) -> Iterator[Violation]:
    active = [item for item in index.shipments.get(order.order_id, ()) if item.status in ACTIVE_SHIPMENT_STATUSES]
    if len(active) != 1:
        yield Violation("G3", "no-live-shipment", (order.order_id,), f"{len(active)} live shipments, expected 1")


def check_g4_failed_orders_compensated(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """An order that ended without being confirmed, or that nobody will ever end, keeps no money, stock or shipment."""
    for order in records.orders:
        if order.status in FAILED_ORDER_STATUSES or index.is_abandoned(order):
            yield from _check_compensated(order, index)


def _check_compensated(order: OrderRecord, index: TransactionIndex) -> Iterator[Violation]:
    for charge in index.charges.get(order.order_id, ()):
        if charge.net_minor:
            message = f"{order.status}, and kept {Money(charge.net_minor, charge.currency)}"
            yield Violation("G4", "charge-not-refunded", (order.order_id, charge.charge_id), message)
    for deduction in index.deductions.get(order.order_id, ()):
        if deduction.status == "deducted":
            message = f"{order.status}, and kept {dict(deduction.lines)}"
            yield Violation("G4", "stock-not-released", (order.order_id,), message)
    for shipment in index.shipments.get(order.order_id, ()):
        if shipment.status in ACTIVE_SHIPMENT_STATUSES:
            message = f"{order.status}, and its shipment is {shipment.status}"
            yield Violation("G4", "shipment-not-cancelled", (order.order_id, shipment.shipment_id), message)


def check_g4_holds_released(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """What was held for an order is used or let go by the time it has ended; of a confirmed one it is G3 that broke."""
    for order in records.orders:
        if order.status != "pending" or index.is_abandoned(order):
            guarantee = "G3" if order.status in SUCCESSFUL_ORDER_STATUSES else "G4"
            for description, *ids in _find_holds(order, index):
                message = f"the order is {order.status}, and {description}"
                yield Violation(guarantee, "hold-not-released", (order.order_id, *ids), message)


def _find_holds(order: OrderRecord, index: TransactionIndex) -> Iterator[tuple[str, ...]]:
    """What is kept from others for this order and is not final: in words, and the ids beside the order's."""
    for deduction in index.deductions.get(order.order_id, ()):
        if deduction.status == HELD:
            yield (f"its stock is held: {dict(deduction.lines)}",)
    for payment in index.payments.get(order.order_id, ()):
        if payment.status == AUTHORISED:
            yield f"its payment of {Money(payment.amount_minor, payment.currency)} is authorised", payment.payment_id
    for charge in index.charges.get(order.order_id, ()):
        if charge.status == AUTHORISED:
            yield f"the processor keeps {Money(charge.amount_minor, charge.currency)} authorised", charge.charge_id
    for shipment in index.shipments.get(order.order_id, ()):
        if shipment.status == HELD:
            yield "its place with the carrier is held", shipment.shipment_id


def check_g4_prepared_transactions_resolved(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """A prepared transaction ends with its order, and before its bound: what it locked is locked for everybody."""
    orders = {order.order_id: order for order in records.orders}
    for prepared in records.prepared:
        ids = (prepared.transaction_id, prepared.gid) if prepared.transaction_id else (prepared.gid,)
        order = orders.get(prepared.transaction_id)
        if prepared.age_seconds > PREPARED_AGE_SECONDS_MAX:
            message = f"prepared in {prepared.service} for {prepared.age_seconds:.0f} s"
            yield Violation("G4", "prepared-not-resolved", ids, message)
        elif order is not None and (order.status != "pending" or index.is_abandoned(order)):
            message = f"prepared in {prepared.service}, and the order is {order.status}"
            yield Violation(
                "G3" if order.status in SUCCESSFUL_ORDER_STATUSES else "G4", "prepared-not-resolved", ids, message
            )


def check_g4_no_orphan_effects(records: AuditRecords, index: TransactionIndex) -> Iterator[Violation]:
    """An effect in an order's name has an order; a charge has a payment."""
    order_ids = {order.order_id for order in records.orders}
    for kind, groups in (
        ("payment", index.payments),
        ("deduction", index.deductions),
        ("shipment", index.shipments),
    ):
        for transaction_id in groups:
            if transaction_id.startswith(ORDER_ID_PREFIX) and transaction_id not in order_ids:
                yield Violation("G4", f"orphan-{kind}", (transaction_id,), "no such order")
    for charge in index.charges.get("", ()):
        if charge.net_minor or charge.status == AUTHORISED:
            message = f"{charge.status}, and no payment knows it"
            yield Violation("G4", "orphan-charge", (charge.charge_id, charge.reference), message)
