"""The coordinator's side of try-confirm-cancel (TCC). `inventory/checkout_step.py` shows a participant's side.

The steps are those of the orchestrated saga, but each one only places a hold. `confirm_order` is the decision: if it
commits, every hold is confirmed. If it or a try is rejected, every hold is cancelled.

                 try                   confirm               cancel
    inventory    reserve the units     sell them             put them back on sale
    payment      authorise the card    capture the amount    void the authorisation
    shipping     hold a slot           book it               free it
"""

from order.checkout.orchestrated import CHECKOUT

# No try needs the result of another, so all are sent at once.
CHECKOUT_TCC = CHECKOUT.as_tcc(parallel=True)
