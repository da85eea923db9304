"""Payment's part of the choreographed checkout."""

from libs.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "payment",
    (
        ChoreographyRule(
            on="StockDeducted",
            effect="charge",
            then="PaymentCharged",
            on_rejection="PaymentRejected",
            redacted_fields=("card",),
        ),
        ChoreographyRule(on="ShipmentRejected", effect="refund", then="PaymentRefunded"),
        ChoreographyRule(on="ShipmentCancelled", effect="refund", then="PaymentRefunded"),
    ),
)
