"""Mutants of the services' domain rules."""

from tests.mutants.bug import Bug

BUGS = (
    Bug(
        "stock is oversold",
        "services/inventory/domain.py",
        "if product.on_hand < line.quantity:",
        "if product.received < line.quantity:",
        ("tests/unit/inventory/test_domain.py::test_what_is_held_cannot_be_taken",),
    ),
    Bug(
        "a confirmation deducts restocked items",
        "services/inventory/domain.py",
        "Status.RESTOCKED: Status.RESTOCKED,\n}",
        "Status.RESTOCKED: Status.DEDUCTED,\n}",
        ("tests/unit/inventory/test_domain.py::test_a_confirmation_makes_final_what_is_held_and_changes_nothing_else",),
    ),
    Bug(
        "a dispatched shipment is cancelled",
        "services/shipping/domain.py",
        "    Status.RELEASED: Status.CANCELLED,\n    Status.CANCELLED",
        "    Status.RELEASED: Status.CANCELLED,\n    Status.DISPATCHED: Status.CANCELLED,\n    Status.CANCELLED",
        ("tests/unit/shipping/test_domain.py::test_what_has_left_cannot_be_cancelled",),
    ),
    Bug(
        "a refund requested during a charge is lost",
        "services/payment/domain.py",
        "return Decision(replace(payment, refund_requested=True))",
        "return Decision(payment)",
        ("tests/unit/payment/test_refund_wanted.py::test_money_wanted_back_too_early_goes_straight_on_to_its_refund",),
    ),
    Bug(
        "a declined payment is confirmed",
        "services/payment/domain.py",
        "if payment is None or payment.status is Status.DECLINED:",
        "if payment is None:",
        ("tests/unit/payment/test_domain.py::test_what_holds_no_money_cannot_be_confirmed",),
    ),
    Bug(
        "recovery ignores a requested refund",
        "services/payment/domain.py",
        "if payment.refund_requested or payment.status in {Status.REFUNDING, Status.VOIDING}:",
        "if payment.status in {Status.REFUNDING, Status.VOIDING}:",
        (
            "tests/integration/payment/test_cashier.py::test_money_wanted_back_while_it_was_being_taken_is_given_back_though_nobody_asks_again",
        ),
    ),
    Bug(
        "a withdrawn order is confirmed",
        "services/order/domain.py",
        "    if order.withdrawn:\n        raise Refused",
        "    if order.withdrawn and order.decided:\n        raise Refused",
        (
            "tests/integration/order/test_resolve.py::test_an_undecided_order_is_withdrawn_before_the_answer_and_never_confirmed",
        ),
    ),
    Bug(
        "an order is confirmed after a cancel request",
        "services/order/domain.py",
        "    if order.cancel_requested:\n        raise Refused",
        "    if order.cancel_requested and order.decided:\n        raise Refused",
        ("tests/unit/order/test_domain.py::test_an_order_its_customer_wants_cancelled_is_not_confirmed",),
    ),
    Bug(
        "a cancelled order is recorded as rejected",
        "services/order/domain.py",
        "    if order.cancel_requested:\n        return OrderCancelled(order.cancel_requested, at)\n",
        "",
        (
            "tests/unit/order/test_domain.py::test_an_undone_checkout_rejects_the_order_or_cancels_it_when_that_was_asked",
        ),
    ),
    Bug(
        "the checkout charges the wrong amount",
        "services/order/saga.py",
        "        amount=order.total,\n",
        "        amount=order.lines[0].unit_price or order.total,\n",
        ("tests/unit/order/test_checkout.py",),
    ),
)
