"""Mapping from checkout events to inventory commands in the choreographed checkout."""

from libs.choreography.event_handler import CommandBuilders
from libs.choreography.event_mapping import RuleMatch
from libs.participant.barrier import Operation
from libs.participant.commands import ParticipantCommand
from services.inventory.domain import DeductionLine
from services.inventory.handlers import InventoryAction, build_completion_command, build_deduct_command


def _deduct_stock(rule_match: RuleMatch) -> ParticipantCommand[InventoryAction]:
    return build_deduct_command(
        rule_match.order_id, [DeductionLine(line.sku, line.quantity) for line in rule_match.event.lines]
    )


def _restock(rule_match: RuleMatch) -> ParticipantCommand[InventoryAction]:
    return build_completion_command(rule_match.order_id, Operation.UNDO)


COMMAND_BUILDERS: CommandBuilders[ParticipantCommand[InventoryAction]] = {
    "deduct-stock": _deduct_stock,
    "restock": _restock,
}
