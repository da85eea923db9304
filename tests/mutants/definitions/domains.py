"""Deliberate bugs in the services' domain rules, for mutation testing."""

from tests.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "stock is oversold",
        "services/inventory/domain.py",
        "if stock.on_hand < line.quantity:",
        "if stock.on_hand + stock.reserved < line.quantity:",
        ("tests/unit/inventory/test_domain.py::test_held_stock_cannot_be_deducted_or_held_again",),
    ),
    Mutant(
        "a late compensation returns stock twice",
        "services/inventory/deductions.py",
        'filter_by(transaction_id=tx.id, status="deducted")',
        "filter_by(transaction_id=tx.id)",
        (
            "tests/integration/inventory/test_deductions.py::test_stock_is_returned_once_after_the_idempotency_records_were_purged",
        ),
    ),
    Mutant(
        "a dispatched shipment is cancelled",
        "services/shipping/domain.py",
        "if status == ShipmentStatus.DISPATCHED:",
        "if False:",
        ("tests/unit/shipping/test_domain.py::test_dispatched_shipment_cannot_be_cancelled",),
    ),
    Mutant(
        "a refund requested during a charge is lost",
        "services/payment/domain.py",
        "return PaymentTransitionDecision(replace(payment, refund_requested=True))",
        "return PaymentTransitionDecision(payment)",
        ("tests/unit/payment/test_early_refund.py::test_refund_requested_while_charging_leads_to_refunding",),
    ),
    Mutant(
        "a declined payment is confirmed",
        "services/payment/domain.py",
        "if payment is None or payment.status is PaymentStatus.DECLINED:",
        "if payment is None:",
        ("tests/unit/payment/test_domain.py::test_missing_or_declined_payment_cannot_be_confirmed",),
    ),
    Mutant(
        "recovery ignores a requested refund",
        "services/payment/domain.py",
        "if payment.refund_requested or payment.status in {PaymentStatus.REFUNDING, PaymentStatus.VOIDING}:",
        "if payment.status in {PaymentStatus.REFUNDING, PaymentStatus.VOIDING}:",
        ("tests/integration/payment/test_payment_flow.py::test_recovery_completes_a_refund_requested_while_charging",),
    ),
    Mutant(
        "an aborted order is confirmed",
        "services/order/domain.py",
        "        if self.abort_code:\n",
        "        if self.abort_code and self.is_decided:\n",
        ("tests/unit/order/test_domain.py::test_an_aborted_or_cancelled_checkout_cannot_be_confirmed",),
    ),
    Mutant(
        "an order is confirmed after a cancel request",
        "services/order/domain.py",
        "        if self.cancel_requested:\n            raise RejectedError",
        "        if self.cancel_requested and self.is_decided:\n            raise RejectedError",
        ("tests/unit/order/test_domain.py::test_an_aborted_or_cancelled_checkout_cannot_be_confirmed",),
    ),
    Mutant(
        "a cancelled order is recorded as rejected",
        "services/order/domain.py",
        "        if self.cancel_requested:\n            self.record(",
        "        if self.abort_code:\n            self.record(",
        ("tests/unit/order/test_domain.py::test_compensated_checkout_rejects_the_order_once_or_cancels_it_on_request",),
    ),
    Mutant(
        "the checkout charges the wrong amount",
        "services/order/saga.py",
        "lines, order.total, ",
        "lines, order.lines[0].unit_price or order.total, ",
        ("tests/integration/order/test_checkout_start.py",),
    ),
    Mutant(
        "an upcaster also runs on new events",
        "libs/dockyard/eventsourcing/events.py",
        "in range(version, schema.version):",
        "in range(1, schema.version):",
        ("tests/integration/eventsourcing/test_aggregates.py::test_an_upcaster_runs_on_old_events_only",),
    ),
)
