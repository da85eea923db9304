"""Audit rules for guarantees G1 to G4 and G15: orders finish, and their effects are applied once or compensated.

Money is checked against the payment provider's records, which are independent of the payment service's. Distributed
transactions that no order started are checked only within their own service. See docs/explanation/guarantees.md.
"""

from collections.abc import Iterator

from shop.money import Money
from shop_cli.audit.records import AuditRecords, OrderRecord
from shop_cli.audit.transaction_index import (
    ACTIVE_SHIPMENT_STATUSES,
    AUTHORISED,
    FAILED_ORDER_STATUSES,
    HELD,
    IN_FLIGHT_CHECKOUT_STATUSES,
    NAIVE,
    ORDER_ID_PREFIX,
    SUCCESSFUL_ORDER_STATUSES,
    UNCONFIRMED,
    VOIDED,
    WAITING,
    GuaranteeViolation,
    TransactionIndex,
)

# The statuses in which a payment or a charge can still take money.
OPEN_STATUSES = frozenset({AUTHORISED, UNCONFIRMED})
# Both limits leave a wide margin. Overdue choreographies are polled for about once per second, and a prepared
# transaction is resolved after about 30 seconds.
MAX_CHOREOGRAPHY_OVERDUE_SECONDS = 15.0
MAX_PREPARED_AGE_SECONDS = 60.0
# A wait ends within a few seconds of its deadline.
MAX_WAIT_OVERDUE_SECONDS = 30.0


def check_g1_no_abandoned_orders(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that every pending order has a checkout that is running, or parked for an operator with a reason.

    Orders of the uncoordinated (naive) mode have no checkout, so a pending one is always a violation.
    """
    for order in records.orders:
        if order.status != "pending":
            continue

        checkout = index.get_checkout(order)
        if index.is_abandoned(order):
            message = _describe_abandoned(order, has_checkout=checkout is not None)
            yield GuaranteeViolation("G1", "abandoned", (order.order_id,), message)
        elif checkout is not None and checkout.status == "parked" and not checkout.parked_reason:
            message = "parked, but no reason is recorded"
            yield GuaranteeViolation("G1", "parked-without-reason", (order.order_id,), message)


def _describe_abandoned(order: OrderRecord, *, has_checkout: bool) -> str:
    if order.coordination == NAIVE:
        return "pending forever: its calls were interrupted, and naive mode records no progress to resume from"
    if has_checkout:
        return "pending, but its checkout has finished"
    return "pending, but it has no checkout"


def check_g1_choreography_deadlines(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that no choreographed (event-driven) checkout is still in flight long after its deadline.

    A checkout must be aborted at its first deadline, and parked for an operator at its second.
    """
    for choreography in records.choreographies:
        if (
            choreography.status in IN_FLIGHT_CHECKOUT_STATUSES
            and choreography.overdue_seconds > MAX_CHOREOGRAPHY_OVERDUE_SECONDS
        ):
            message = f"still {choreography.status} {choreography.overdue_seconds:.0f} s after its deadline"
            yield GuaranteeViolation(
                "G1", "choreography-overdue", (choreography.transaction_id,), message
            )


def check_g1_choreographies_finished(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that a choreographed checkout has finished once its order is no longer pending."""
    for order in records.orders:
        choreography = index.choreographies.get(order.order_id)
        if (
            choreography is not None
            and order.status != "pending"
            and choreography.status != "ended"
        ):
            message = f"the order is {order.status}, but its checkout is {choreography.status}"
            yield GuaranteeViolation("G1", "choreography-unfinished", (order.order_id,), message)


def check_g15_waiting_orders(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that a checkout that waits for its customer is not overdue, keeps its stock, and has an open charge."""
    for order in records.orders:
        checkout = index.get_checkout(order)
        ids = (order.order_id,)
        if checkout is None or checkout.status != WAITING:
            continue

        if checkout.overdue_seconds > MAX_WAIT_OVERDUE_SECONDS:
            message = f"still waiting {checkout.overdue_seconds:.0f} s after its deadline"
            yield GuaranteeViolation("G15", "wait-overdue", ids, message)
        if order.status != "pending":
            message = f"{order.status}, but its checkout waits"
            yield GuaranteeViolation("G15", "decided-but-waiting", ids, message)

        yield from _check_stock_deducted(order, index)

        charges = index.charges.get(order.order_id, ())
        amounts = [(charge.amount_minor, charge.currency) for charge in charges]
        if amounts != [(order.total_minor, order.currency)]:
            message = "waiting, but not for one charge of its total"
            yield GuaranteeViolation("G15", "nothing-to-confirm", ids, message)

        payments = index.payments.get(order.order_id, ())
        is_unpaid = all(payment.status == UNCONFIRMED for payment in payments)
        if is_unpaid and index.shipments.get(order.order_id):
            message = "waiting, but it has a shipment"
            yield GuaranteeViolation("G15", "booked-before-payment", ids, message)


def check_g2_no_duplicate_effects(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that no distributed transaction has a duplicate charge, deduction or shipment, or an excess refund."""
    for transaction_id, all_charges in index.charges.items():
        charges = [charge for charge in all_charges if charge.status != VOIDED]
        if transaction_id.startswith(ORDER_ID_PREFIX) and len(charges) > 1:
            ids = (transaction_id, *(charge.charge_id for charge in charges))
            message = f"the provider charged {len(charges)} times"
            yield GuaranteeViolation("G2", "charged-twice", ids, message)

    for transaction_id, deductions in index.deductions.items():
        if len(deductions) > 1:
            message = f"{len(deductions)} deductions"
            yield GuaranteeViolation("G2", "deducted-twice", (transaction_id,), message)

    for transaction_id, shipments in index.shipments.items():
        if transaction_id.startswith(ORDER_ID_PREFIX) and len(shipments) > 1:
            ids = (transaction_id, *(shipment.shipment_id for shipment in shipments))
            yield GuaranteeViolation("G2", "shipped-twice", ids, f"{len(shipments)} shipments")

    for charge in records.charges:
        if not 0 <= charge.refunded_minor <= charge.captured_minor:
            refunded = Money(charge.refunded_minor, charge.currency)
            captured = Money(charge.captured_minor, charge.currency)
            message = f"refunded {refunded} of {captured}"
            yield GuaranteeViolation("G2", "refunded-too-much", (charge.charge_id,), message)


def check_g3_confirmed_orders_fulfilled(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that each confirmed order has one unrefunded charge, one stock deduction and one active shipment.

    The charge must equal the order's total, and the deduction must match its lines. A free order must have no charge.
    An order whose cancellation is parked is left out: some of its steps are already undone, and the audit reports the
    parked saga.
    """
    for order in records.orders:
        if (
            order.status in SUCCESSFUL_ORDER_STATUSES
            and order.order_id not in records.parked_cancellations
        ):
            yield from _check_charged(order, index)
            yield from _check_stock_deducted(order, index)
            yield from _check_shipment_booked(order, index)


def _check_charged(order: OrderRecord, index: TransactionIndex) -> Iterator[GuaranteeViolation]:
    charges = index.charges.get(order.order_id, ())
    if order.total_minor == 0:
        for charge in charges:
            message = f"free, but the provider has a charge of {Money(charge.amount_minor, charge.currency)}"
            ids = (order.order_id, charge.charge_id)
            yield GuaranteeViolation("G3", "free-order-charged", ids, message)
        return

    unrefunded = [
        charge for charge in charges if charge.captured_minor and charge.refunded_minor == 0
    ]
    if len(unrefunded) != 1:
        message = f"{len(unrefunded)} unrefunded charges, expected 1"
        yield GuaranteeViolation("G3", "not-paid-once", (order.order_id,), message)
        return

    charge = unrefunded[0]
    if (charge.amount_minor, charge.currency) != (order.total_minor, order.currency):
        charged = Money(charge.amount_minor, charge.currency)
        total = Money(order.total_minor, order.currency)
        message = f"charged {charged}, total is {total}"
        yield GuaranteeViolation("G3", "wrong-amount", (order.order_id, charge.charge_id), message)


def _check_stock_deducted(
    order: OrderRecord, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    all_deductions = index.deductions.get(order.order_id, ())
    deductions = [item for item in all_deductions if item.status == "deducted"]

    if len(deductions) != 1:
        message = f"{len(deductions)} deductions, expected 1"
        yield GuaranteeViolation("G3", "stock-not-deducted", (order.order_id,), message)
    elif dict(deductions[0].lines) != dict(order.lines):
        message = f"deducted {dict(deductions[0].lines)}, ordered {dict(order.lines)}"
        yield GuaranteeViolation("G3", "wrong-stock", (order.order_id,), message)


def _check_shipment_booked(
    order: OrderRecord, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    shipments = index.shipments.get(order.order_id, ())
    active = [item for item in shipments if item.status in ACTIVE_SHIPMENT_STATUSES]

    if len(active) != 1:
        message = f"{len(active)} active shipments, expected 1"
        yield GuaranteeViolation("G3", "no-live-shipment", (order.order_id,), message)


def check_g4_rejections_compensated(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that rejected, cancelled and abandoned orders have no remaining charge, stock deduction or shipment.

    An order is abandoned if it is pending and no checkout is left to finish it.
    """
    for order in records.orders:
        if order.status in FAILED_ORDER_STATUSES or index.is_abandoned(order):
            yield from _check_compensated(order, index)


def _check_compensated(order: OrderRecord, index: TransactionIndex) -> Iterator[GuaranteeViolation]:
    for charge in index.charges.get(order.order_id, ()):
        if charge.net_minor:
            amount = Money(charge.net_minor, charge.currency)
            message = f"{order.status}, but {amount} was not refunded"
            yield GuaranteeViolation(
                "G4", "charge-not-refunded", (order.order_id, charge.charge_id), message
            )

    for deduction in index.deductions.get(order.order_id, ()):
        if deduction.status == "deducted":
            message = f"{order.status}, but {dict(deduction.lines)} was not restocked"
            yield GuaranteeViolation("G4", "stock-not-released", (order.order_id,), message)

    for shipment in index.shipments.get(order.order_id, ()):
        if shipment.status in ACTIVE_SHIPMENT_STATUSES:
            message = f"{order.status}, but its shipment is {shipment.status}"
            yield GuaranteeViolation(
                "G4", "shipment-not-cancelled", (order.order_id, shipment.shipment_id), message
            )


def check_g4_holds_released(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that finished and abandoned orders have no remaining holds on stock, money or shipping capacity.

    A hold violates G3 if the order was confirmed, and G4 otherwise.
    """
    for order in records.orders:
        if order.status != "pending" or index.is_abandoned(order):
            guarantee = "G3" if order.status in SUCCESSFUL_ORDER_STATUSES else "G4"
            for description, *ids in _find_holds(order, index):
                message = f"the order is {order.status}, but {description}"
                yield GuaranteeViolation(
                    guarantee, "hold-not-released", (order.order_id, *ids), message
                )


def _find_holds(order: OrderRecord, index: TransactionIndex) -> Iterator[tuple[str, ...]]:
    """Yield each reservation of stock, money or carrier capacity that an order still holds.

    Each item is a description followed by the ids of related records.
    """
    for deduction in index.deductions.get(order.order_id, ()):
        if deduction.status == HELD:
            yield (f"its stock is held: {dict(deduction.lines)}",)

    for payment in index.payments.get(order.order_id, ()):
        if payment.status in OPEN_STATUSES:
            amount = Money(payment.amount_minor, payment.currency)
            yield f"its payment of {amount} is {payment.status}", payment.payment_id

    for charge in index.charges.get(order.order_id, ()):
        if charge.status in OPEN_STATUSES:
            amount = Money(charge.amount_minor, charge.currency)
            yield f"{amount} is {charge.status} at the provider", charge.charge_id

    for shipment in index.shipments.get(order.order_id, ()):
        if shipment.status == HELD:
            yield "its carrier capacity is held", shipment.shipment_id


def check_g4_steps_follow_their_order(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that an added participant's step is compensated for a rejected order, and final for a confirmed one.

    A confirmed order may lack the step: the order may be older than the participant, or the record may be purged.
    """
    for step in records.steps:
        order = index.orders.get(step.transaction_id)
        if order is None or order.order_id in records.parked_cancellations:
            continue

        message = f"the order is {order.status}, but {step.step} is {step.status} in {step.service}"
        has_failed = order.status in FAILED_ORDER_STATUSES or index.is_abandoned(order)
        if order.status in SUCCESSFUL_ORDER_STATUSES and step.status != "applied":
            yield GuaranteeViolation("G3", "step-not-applied", (order.order_id,), message)
        elif has_failed and step.status != "compensated":
            yield GuaranteeViolation("G4", "step-not-compensated", (order.order_id,), message)


def check_g4_prepared_transactions_resolved(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that no prepared (two-phase commit) transaction is too old or outlives its order's checkout.

    A prepared transaction keeps its rows locked until it is resolved.
    """
    for prepared in records.prepared:
        transaction_id = prepared.transaction_id
        ids = (transaction_id, prepared.gid) if transaction_id else (prepared.gid,)
        order = index.orders.get(transaction_id)

        if prepared.age_seconds > MAX_PREPARED_AGE_SECONDS:
            message = f"prepared in {prepared.service} for {prepared.age_seconds:.0f} s"
            yield GuaranteeViolation("G4", "prepared-not-resolved", ids, message)
        elif order is not None and (order.status != "pending" or index.is_abandoned(order)):
            message = f"prepared in {prepared.service}, but the order is {order.status}"
            guarantee = "G3" if order.status in SUCCESSFUL_ORDER_STATUSES else "G4"
            yield GuaranteeViolation(guarantee, "prepared-not-resolved", ids, message)


def check_g4_no_orphan_effects(
    records: AuditRecords, index: TransactionIndex
) -> Iterator[GuaranteeViolation]:
    """Check that no payment, deduction or shipment refers to a missing order, and no charge lacks a payment."""
    for kind, groups in (
        ("payment", index.payments),
        ("deduction", index.deductions),
        ("shipment", index.shipments),
    ):
        for transaction_id in groups:
            if transaction_id.startswith(ORDER_ID_PREFIX) and transaction_id not in index.orders:
                yield GuaranteeViolation("G4", f"orphan-{kind}", (transaction_id,), "no such order")

    for charge in index.charges.get("", ()):
        if charge.net_minor or charge.status in OPEN_STATUSES:
            message = f"{charge.status}, but it has no matching payment"
            yield GuaranteeViolation(
                "G4", "orphan-charge", (charge.charge_id, charge.reference), message
            )


ORDER_RULES = (
    check_g1_no_abandoned_orders,
    check_g1_choreography_deadlines,
    check_g1_choreographies_finished,
    check_g2_no_duplicate_effects,
    check_g3_confirmed_orders_fulfilled,
    check_g4_rejections_compensated,
    check_g4_holds_released,
    check_g4_prepared_transactions_resolved,
    check_g4_steps_follow_their_order,
    check_g4_no_orphan_effects,
    check_g15_waiting_orders,
)
