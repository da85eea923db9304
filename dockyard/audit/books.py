"""G5 recomputed: money, stock and capacity add up."""

from collections.abc import Iterator

from dockyard.audit.evidence import MOVING_PAYMENT, Evidence, Violation
from dockyard.audit.records import Records
from libs.kernel.money import Money


def g5_ledger_balances(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """Each entry sums to zero, and the ledger, the payments and the processor tell the same story."""
    for entry in records.entries:
        if entry.sum_minor != 0:
            yield Violation(
                "G5", "entry-unbalanced", (entry.entry_id,), f"sums to {Money(entry.sum_minor, entry.currency)}"
            )
    ledger = {balance.payment_id: balance.charged_minor for balance in records.balances}
    kept = {charge.reference: charge.kept_minor for charge in records.charges}
    for payment in records.payments:
        if payment.status in MOVING_PAYMENT:
            continue
        expected = payment.amount_minor if payment.status == "charged" else 0
        if ledger.get(payment.payment_id, 0) != expected:
            said = Money(ledger.get(payment.payment_id, 0), payment.currency)
            message = f"payment is {payment.status}, the ledger says {said}"
            yield Violation("G5", "ledger-mismatch", (payment.payment_id,), message)
        if kept.get(payment.payment_id, 0) != expected:
            said = Money(kept.get(payment.payment_id, 0), payment.currency)
            message = f"payment is {payment.status}, the processor kept {said}"
            yield Violation("G5", "provider-mismatch", (payment.payment_id,), message)


def g5_stock_adds_up(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """On hand, reserved and sold make up what was received; sold was taken by orders, reserved is held for them."""
    taken, held = evidence.sums.taken, evidence.sums.held
    for product in records.products:
        parts = (product.on_hand, product.reserved, product.sold)
        if sum(parts) != product.received or min(parts) < 0:
            message = f"{parts[0]} on hand + {parts[1]} reserved + {parts[2]} sold, {product.received} received"
            yield Violation("G5", "stock-lost", (product.sku,), message)
        if product.sold != taken[product.sku]:
            message = f"{product.sold} sold, deductions took {taken[product.sku]}"
            yield Violation("G5", "sold-mismatch", (product.sku,), message)
        if product.reserved != held[product.sku]:
            message = f"{product.reserved} reserved, {held[product.sku]} held"
            yield Violation("G5", "reserved-mismatch", (product.sku,), message)


def g5_capacity_is_not_oversold(records: Records, evidence: Evidence) -> Iterator[Violation]:
    """No day carries more parcels than its carrier can, and the counters match the held and the live shipments."""
    live = dict(evidence.sums.parcels)
    for day in records.capacities:
        ids = (day.carrier_id, day.zone, day.ship_date)
        booked = live.pop(ids, 0)
        if day.booked > day.parcels_per_day:
            yield Violation("G5", "capacity-oversold", ids, f"{day.booked} of {day.parcels_per_day} booked")
        if day.booked != booked:
            yield Violation("G5", "capacity-mismatch", ids, f"{day.booked} counted, {booked} held or live")
    for ids, booked in live.items():
        yield Violation("G5", "capacity-mismatch", ids, f"none counted, {booked} held or live")


# What all transactions together add up to: to be judged when every one has been read.
SUMMED = (g5_stock_adds_up, g5_capacity_is_not_oversold)
