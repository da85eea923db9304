"""Choreography rules of the payment service: the checkout events that it consumes and publishes."""

from dockyard.choreography.rules import ChoreographyRule, ServiceRules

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
