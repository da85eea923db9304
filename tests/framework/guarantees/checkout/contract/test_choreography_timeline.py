"""Tests of a choreography's timeline. They name the shop's participants, so they are not part of the contract suite."""

from tests.framework.guarantees.checkout.harness import CoordinationHarness
from tests.framework.with_shop.order.modes.choreography_harness import EXPIRE_DEADLINES
from tests.support.platform_client import UNSERVED_ADDRESS


def test_choreography_credits_each_reaction_to_its_service_in_causal_order(
    harness: CoordinationHarness,
) -> None:
    order_id = harness.place(harness.make_request("choreographed", ship_to=UNSERVED_ADDRESS))
    harness.wait_for_status(order_id, "rejected")
    # The order service can consume an event after the next participant has reacted to it, or not yet at all.
    events = "dockyard.choreography_events"
    harness.rows("order", f"UPDATE {events} SET at = now() WHERE transaction_id = $1", order_id)  # noqa: S608
    harness.rows(
        "order",
        f"DELETE FROM {events} WHERE transaction_id = $1 AND event ~ 'Charged'",  # noqa: S608
        order_id,
    )

    assert [
        f"{entry['service']}: {entry['description']}"
        for entry in harness.timeline(order_id)["entries"]
    ] == [
        "order: published OrderPlaced",
        "inventory: stock deducted",
        "inventory: reacted to OrderPlaced, published StockDeducted",
        "payment: card charged",
        "payment: reacted to StockDeducted, published PaymentCharged",
        "shipping: book-shipment rejected: zone-not-served",
        "shipping: reacted to PaymentCharged, published ShipmentRejected",
        "payment: charge refunded",
        "payment: reacted to ShipmentRejected, published PaymentRefunded",
        "inventory: stock returned",
        "inventory: reacted to PaymentRefunded, published StockReturned",
        "order: OrderRejected",
    ]


def test_choreography_that_times_out_before_payment_reports_no_refund(
    harness: CoordinationHarness,
) -> None:
    with harness.paused("inventory"):
        order_id = harness.place(harness.make_request("choreographed"))
        harness.rows("order", EXPIRE_DEADLINES, [order_id])
        passed_on = "SELECT FROM dockyard.choreography_events WHERE transaction_id = $1 AND event = 'PaymentRefunded'"
        harness.wait_for_rows("order", passed_on, order_id)
    harness.wait_for_status(order_id, "rejected")

    harness.check("choreographed", order_id)
    descriptions = [entry["description"] for entry in harness.timeline(order_id)["entries"]]
    assert "reacted to shipping's event, passed the compensation on" in descriptions
    assert not [text for text in descriptions if "refund" in text.lower()]
