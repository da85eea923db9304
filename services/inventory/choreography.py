"""Inventory's part of the choreographed checkout."""

from libs.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "inventory",
    (
        ChoreographyRule(on="OrderPlaced", effect="deduct-stock", then="StockDeducted", on_rejection="StockRejected"),
        ChoreographyRule(on="PaymentRejected", effect="restock", then="StockReturned"),
        ChoreographyRule(on="PaymentRefunded", effect="restock", then="StockReturned"),
    ),
)
