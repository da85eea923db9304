"""Mapping from checkout events to inventory commands in the choreographed checkout."""

from dockyard.choreography.event_handler import CommandBuilders
from dockyard.choreography.event_mapping import RuleMatch
from dockyard.choreography.rules import ChoreographyRule, ServiceRules
from dockyard.participant.barrier import Operation
from dockyard.participant.commands import ParticipantCommand
from inventory.domain import DeductionLine
from inventory.handlers import InventoryAction, build_completion_command, build_deduct_command

RULES = ServiceRules(
    "inventory",
    (
        ChoreographyRule(on="OrderPlaced", effect="deduct-stock", then="StockDeducted", on_rejection="StockRejected"),
        ChoreographyRule(on="PaymentRejected", effect="restock", then="StockReturned"),
        ChoreographyRule(on="PaymentRefunded", effect="restock", then="StockReturned"),
    ),
)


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
