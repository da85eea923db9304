"""An order's progress in the customer's words, from its status and its timeline."""

from dataclasses import dataclass
from typing import Any

HEADINGS = {
    "pending": "We are working on your order",
    "confirmed": "Your order is confirmed",
    "shipped": "Your order is on its way",
    "rejected": "We could not complete your order",
    "cancelled": "Your order is cancelled",
}
REASONS = {
    "card-declined": "Your bank declined the card.",
    "confirmation-declined": "The payment was declined on your bank's page.",
    "confirmation-required": "This card needs your confirmation, which this order could not wait for.",
    "insufficient-funds": "Your card has insufficient funds.",
    "mixed-currencies": "The products have different currencies. Please order them separately.",
    "no-capacity": "Our carriers are fully booked.",
    "out-of-stock": "We do not have enough of a product in stock.",
    "total-too-large": "The total is too large for one order.",
    "unknown-card": "The payment provider does not know this card.",
    "unknown-product": "We no longer sell one of the products.",
    "zone-not-served": "We cannot deliver to this country.",
}
OTHER_REASON = "A step could not be completed. Please try again."

# The order's events, and the words of each participant's `labels.py`. A customer sees no other entries.
STEPS = {
    "OrderPlaced": "We received your order",
    "stock deducted": "We set your items aside",
    "stock held": "We reserved your items",
    "deduction prepared": "We reserved your items",
    "PaymentConfirmationRequested": "Your bank asked you to confirm the payment",
    "card authorised": "We reserved the amount on your card",
    "card charged": "We charged your card",
    "charge captured": "We charged your card",
    "shipping slot held": "We reserved a delivery",
    "shipment prepared": "We reserved a delivery",
    "shipment booked": "We booked the delivery",
    "booking confirmed": "We booked the delivery",
    "OrderConfirmed": "We confirmed your order",
    "OrderShipped": "The carrier has your parcel",
}
SETBACKS = {
    "CancelRequested": "A cancellation was requested",
    "CancelRejected": "It was too late to cancel",
    "booking cancelled": "We cancelled the delivery",
    "shipping slot hold cancelled": "We cancelled the delivery",
    "charge refunded": "We refunded your payment",
    "authorisation voided": "We released the amount on your card",
    "stock returned": "We put the items back on the shelf",
    "stock hold cancelled": "We put the items back on the shelf",
}


@dataclass(frozen=True)
class Step:
    at: str
    text: str
    is_setback: bool


@dataclass(frozen=True)
class Progress:
    """The live part of an order's page. `refresh_seconds` is 0 once nothing more can happen."""

    heading: str
    reason: str
    steps: list[Step]
    is_complete: bool
    can_cancel: bool
    refresh_seconds: int


def describe_progress(order: Any, timeline: Any) -> Progress:
    """Describe an order. `timeline` is None if it cannot be read at present."""
    status = order["status"]
    entries = timeline["entries"] if timeline else []
    is_complete = bool(timeline) and all(entry["kind"] != "unavailable" for entry in entries)

    is_open = status in {"pending", "confirmed"}
    names = [entry["description"] for entry in entries]
    is_cancelling = is_open and names.count("CancelRequested") > names.count("CancelRejected")

    refresh_seconds = 0
    if status == "pending" or is_cancelling or (timeline and timeline["waits_for"]):
        refresh_seconds = 1
    elif is_open or not is_complete:
        refresh_seconds = 5

    # The participant for payments reports its step for a free order too, although no money moves.
    if not order["total"]["minor_units"]:
        entries = [entry for entry in entries if entry["service"] != "payment"]

    return Progress(
        heading="We are cancelling your order" if is_cancelling else HEADINGS[status],
        reason=REASONS.get(order["reason"], OTHER_REASON) if status == "rejected" else "",
        steps=[step for entry in entries if (step := _to_step(entry))],
        is_complete=is_complete,
        can_cancel=is_open and not is_cancelling,
        refresh_seconds=refresh_seconds,
    )


def _to_step(entry: Any) -> Step | None:
    name = entry["description"].removeprefix("published ")
    if name in STEPS:
        return Step(entry["at"], STEPS[name], is_setback=False)

    _, _, code = name.partition(" rejected: ")
    text = SETBACKS.get(name) or REASONS.get(code, "").removesuffix(".")
    return Step(entry["at"], text, is_setback=True) if text else None
