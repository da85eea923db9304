"""Application layer of the loyalty service: the use cases shared by the REST and gRPC APIs."""

from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import Operation
from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.commands import ParticipantCommand
from dockyard.validation import TRANSACTION_ID
from loyalty.handlers import (
    AwardPoints,
    LoyaltyAction,
    LoyaltyResult,
    build_award_command,
    build_completion_command,
)
from loyalty.ports import Queries
from shop.fields import ID
from shop.money import Money


class LoyaltyApplicationService:
    """Use cases of the loyalty service: award, confirm or revoke points, and read balances.

    `lease_ms` is the default lease of a hold. When a lease expires, the service queries the coordinator for the
    transaction's outcome. A command can set its own lease.
    """

    def __init__(
        self,
        dispatcher: CommandDispatcher[ParticipantCommand[LoyaltyAction], LoyaltyResult],
        queries: Queries,
        lease_ms: int,
    ) -> None:
        self._dispatcher = dispatcher
        self._queries = queries
        self._lease_ms = lease_ms

    async def award(
        self, transaction_id: str, customer_id: str, amount: Money, options: CommandOptions
    ) -> LoyaltyResult:
        """Award loyalty points for a checkout: at once, as a hold or as a prepared transaction, per `options.mode`."""
        action = AwardPoints(ID.check("customer_id", customer_id), amount, options.lease_ms or self._lease_ms)
        return await self._dispatcher.execute(build_award_command(transaction_id, action, options.mode), options)

    async def confirm(self, transaction_id: str, options: CommandOptions) -> LoyaltyResult:
        """Make a checkout's held loyalty points final. A prepared (two-phase commit) award needs prepare mode."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.CONFIRM, options.mode), options
        )

    async def revoke(self, transaction_id: str, options: CommandOptions) -> LoyaltyResult:
        """Revoke a checkout's awarded or held loyalty points. A two-phase commit award needs prepare mode."""
        return await self._dispatcher.execute(
            build_completion_command(transaction_id, Operation.UNDO, options.mode), options
        )

    async def get_balance(self, customer_id: str) -> int:
        """Return a customer's loyalty points, not counting those that are only held."""
        return await self._queries.get_balance(ID.check("customer_id", customer_id))

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the history of what the loyalty service did for one checkout, such as holding or awarding points."""
        return await self._queries.get_trail(TRANSACTION_ID.check("transaction_id", transaction_id))
