"""Mapping from checkout events to loyalty commands in the choreographed checkout."""

from dockyard.choreography.event_handler import CommandBuilders
from dockyard.choreography.event_mapping import RuleMatch
from dockyard.participant.barrier import Operation
from dockyard.participant.commands import ParticipantCommand
from loyalty.handlers import AwardPoints, LoyaltyAction, build_award_command, build_completion_command
from shop.money import Money


def _award_points(rule_match: RuleMatch) -> ParticipantCommand[LoyaltyAction]:
    checkout = rule_match.event.checkout
    amount = Money(checkout.total.minor_units, checkout.total.currency)
    return build_award_command(rule_match.order_id, AwardPoints(checkout.customer_id, amount))


def _revoke_points(rule_match: RuleMatch) -> ParticipantCommand[LoyaltyAction]:
    return build_completion_command(rule_match.order_id, Operation.UNDO)


COMMAND_BUILDERS: CommandBuilders[ParticipantCommand[LoyaltyAction]] = {
    "award-points": _award_points,
    "revoke-points": _revoke_points,
}
