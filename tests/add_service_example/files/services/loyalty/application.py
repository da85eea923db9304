"""What loyalty can be asked for, over whichever protocol: the list of its use cases."""

from libs.kernel.field_constraints import validate_field
from libs.kernel.money import Money
from libs.participant.audit_trail import AuditTrail
from libs.participant.barrier import Operation
from libs.participant.command_dispatcher import CommandDispatcher
from libs.participant.command_options import CommandOptions
from libs.participant.commands import Command
from services.loyalty.handlers import (
    AwardPoints,
    LoyaltyAction,
    LoyaltyResult,
    build_award_command,
    build_completion_command,
)
from services.loyalty.ports import Queries


class LoyaltyApplicationService:
    """`lease_ms` is how long points are held before we ask, unless the command says otherwise."""

    def __init__(
        self, dispatcher: CommandDispatcher[Command[LoyaltyAction], LoyaltyResult], queries: Queries, lease_ms: int
    ) -> None:
        self._dispatcher = dispatcher
        self._queries = queries
        self._lease_ms = lease_ms

    async def award(
        self, transaction_id: str, customer_id: str, amount: Money, options: CommandOptions
    ) -> LoyaltyResult:
        action = AwardPoints(validate_field("customer_id", customer_id), amount, options.lease_ms or self._lease_ms)
        return await self._dispatcher.execute(build_award_command(transaction_id, action, options.mode), options)

    async def confirm_or_undo(
        self, transaction_id: str, operation: Operation, options: CommandOptions
    ) -> LoyaltyResult:
        """Makes final what is held or prepared, or takes back what is there."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, operation, options.mode), options
        )

    async def get_balance(self, customer_id: str) -> int:
        """The customer's points; what is only held is none yet."""
        return await self._queries.balance(validate_field("customer_id", customer_id))

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What was done for a transaction."""
        return await self._queries.trail(validate_field("transaction_id", transaction_id))
