"""Two-phase commit: each participant keeps its database transaction open until the order is decided.

The steps and their handlers are those of the orchestrated saga: deduct stock, charge the card, book a shipment.

1. Prepare. Inventory and shipping run their action, and end it with PostgreSQL's `PREPARE TRANSACTION` instead of
   `COMMIT`. The change is durable but invisible, and keeps its row locks. The payment provider cannot prepare, so
   payment authorises the card. A rejection is a vote against the order.
2. Decide. If all have prepared, the order service commits `confirm_order` together with the decision in its log.
3. Finish. Each participant runs `COMMIT PREPARED`, or else `ROLLBACK PREPARED`. Payment captures or voids the amount.

A failed checkout needs no compensation. The price is the locks: other orders for the same product or shipping zone
wait, also while the provider is slow or the order service is down, and are rejected if that lasts too long. A
participant never decides by itself. After 30 seconds it asks the order service for the outcome.
See docs/explanation/coordination.md.
"""

from order.checkout.orchestrated import CHECKOUT

# The participants prepare one at a time and always in the same order, so two checkouts cannot deadlock.
CHECKOUT_TWO_PHASE = CHECKOUT.as_two_phase()
