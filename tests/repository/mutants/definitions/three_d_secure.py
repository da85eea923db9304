"""Deliberate bugs in the shop's handling of 3-D Secure, for mutation testing."""

from tests.repository.mutants.mutant import Mutant

TESTS = "tests/framework/guarantees/checkout/contract/test_three_d_secure.py"
MODELS = "tests/framework/guarantees/unit/checkout_model_checking"

MUTANTS = (
    Mutant(
        "a webhook needs no valid signature",
        "services/payment/webhooks.py",
        "Webhook(secret).verify(body, dict(request.headers), json_parse=False)",
        "pass",
        (f"{TESTS}::test_a_forged_or_old_webhook_is_refused",),
    ),
    Mutant(
        "a charge that the customer has confirmed counts as unconfirmed",
        "services/payment/three_d_secure.py",
        "if not await provider().is_confirmed(charged):",
        "if True:",
        (f"{TESTS}::test_each_path_has_its_outcome",),
    ),
    Mutant(
        "a waiting order keeps its admission slot",
        "services/order/limits/slots.py",
        "lambda order: not order.is_in_progress",
        "lambda order: order.is_decided",
        (f"{TESTS}::test_waiting_orders_do_not_close_the_shop",),
    ),
    Mutant(
        "the customer is asked to pay for an aborted order",
        "services/order/domain.py",
        "self.cancel_requested or self.abort_code or self.has_waited",
        "self.cancel_requested or self.has_waited",
        (
            f"{MODELS}/modes/test_pending_charge.py::test_money_is_kept_if_and_only_if_the_order_is_confirmed",
        ),
    ),
)
