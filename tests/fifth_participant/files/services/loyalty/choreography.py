"""Loyalty's part of the choreographed checkout: between payment and shipping."""

from libs.choreography.rules import Part, Rule

PART = Part(
    "loyalty",
    (
        Rule(on="PaymentCharged", effect="award-points", then="PointsAwarded", refused="PointsRejected"),
        Rule(on="ShipmentRejected", effect="take-back-points", then="PointsTakenBack"),
        Rule(on="ShipmentCancelled", effect="take-back-points", then="PointsTakenBack"),
    ),
)
