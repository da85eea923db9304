"""Shipping's part of the choreographed checkout."""

from libs.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "shipping",
    (
        ChoreographyRule(
            on="PaymentCharged", effect="book-shipment", then="ShipmentBooked", on_rejection="ShipmentRejected"
        ),
        ChoreographyRule(on="CheckoutAborted", effect="cancel-booking", then="ShipmentCancelled"),
    ),
)
