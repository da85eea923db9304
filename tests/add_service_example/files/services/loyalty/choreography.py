"""Loyalty's part of the choreographed checkout: between payment and shipping."""

from libs.choreography.rules import ChoreographyRule, ServiceRules

RULES = ServiceRules(
    "loyalty",
    (
        ChoreographyRule(
            on="PaymentCharged", effect="award-points", then="PointsAwarded", on_rejection="PointsRejected"
        ),
        ChoreographyRule(on="ShipmentRejected", effect="take-back-points", then="PointsTakenBack"),
        ChoreographyRule(on="ShipmentCancelled", effect="take-back-points", then="PointsTakenBack"),
    ),
)
