"""Inventory's part of the choreographed checkout."""

from libs.choreography.rules import Part, Rule

PART = Part(
    "inventory",
    (
        Rule(on="OrderPlaced", effect="deduct-stock", then="StockDeducted", refused="StockRejected"),
        Rule(on="PaymentRejected", effect="restock", then="StockReturned"),
        Rule(on="PaymentRefunded", effect="restock", then="StockReturned"),
    ),
)
