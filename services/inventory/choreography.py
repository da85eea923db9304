"""Choreography rules of the inventory service: the checkout events that it consumes and publishes."""

from dockyard.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "inventory",
    (
        ChoreographyRule(on="OrderPlaced", effect="deduct-stock", then="StockDeducted", on_rejection="StockRejected"),
        ChoreographyRule(on="PaymentRejected", effect="restock", then="StockReturned"),
        ChoreographyRule(on="PaymentRefunded", effect="restock", then="StockReturned"),
    ),
)
