"""The checkout as try-confirm-cancel (TCC). Each participant's `checkout_step.py` has the three phases."""

from order.checkout.orchestrated import CHECKOUT

# TCC reserves at all participants at once. The effects that a customer sees happen only after the decision.
CHECKOUT_TCC = CHECKOUT.as_tcc(parallel=True)
