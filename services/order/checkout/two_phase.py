"""The checkout as a two-phase commit: each participant keeps its transaction prepared until the order is decided."""

from order.checkout.orchestrated import CHECKOUT

CHECKOUT_TWO_PHASE = CHECKOUT.as_two_phase()
