"""Choreography rules of the shipping service: the checkout events that it consumes and publishes."""

from dockyard.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "shipping",
    (
        ChoreographyRule(
            on="PaymentCharged", effect="book-shipment", then="ShipmentBooked", on_rejection="ShipmentRejected"
        ),
        ChoreographyRule(on="CheckoutAborted", effect="cancel-booking", then="ShipmentCancelled"),
    ),
)
