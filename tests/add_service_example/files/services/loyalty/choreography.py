"""Choreography rules of the loyalty service: the checkout events that it consumes and publishes."""

from dockyard.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "loyalty",
    (
        ChoreographyRule(
            on="PaymentCharged", effect="award-points", then="PointsAwarded", on_rejection="PointsRejected"
        ),
        ChoreographyRule(on="ShipmentRejected", effect="revoke-points", then="PointsRevoked"),
        ChoreographyRule(on="ShipmentCancelled", effect="revoke-points", then="PointsRevoked"),
    ),
)
