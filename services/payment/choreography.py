"""Payment's part of the choreographed checkout."""

from libs.choreography.rules import Part, Rule

PART = Part(
    "payment",
    (
        Rule(
            on="StockDeducted",
            effect="charge",
            then="PaymentCharged",
            refused="PaymentRejected",
            forgets=("card",),
        ),
        Rule(on="ShipmentRejected", effect="refund", then="PaymentRefunded"),
        Rule(on="ShipmentCancelled", effect="refund", then="PaymentRefunded"),
    ),
)
