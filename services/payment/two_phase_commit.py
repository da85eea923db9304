"""Two-phase commit for card charges: authorise with the provider, then prepare the capture locally.

See docs/coordination.md.
"""

from dockyard.errors import InDoubtError, UnavailableError
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.prepare_manager import TwoPhasePrepareManager
from dockyard.resilience.deadline import Deadline
from payment.commands import BeginCommand
from payment.handlers import PaymentCommandResult
from payment.payment_flow import PaymentCommandExecutor


class TwoPhaseChargeParticipant:
    """Two-phase commit resource that authorises a card and then prepares the database transaction to capture it.

    The payment provider is never called inside the prepared transaction.
    """

    def __init__(
        self, flow: PaymentCommandExecutor, prepare_manager: TwoPhasePrepareManager[BeginCommand, PaymentCommandResult]
    ) -> None:
        self._flow = flow
        self._prepare_manager = prepare_manager
        self.commit = prepare_manager.commit
        self.roll_back = prepare_manager.roll_back

    async def prepare(self, command: BeginCommand, deadline_at: float) -> PaymentCommandResult:
        """Authorise the card and prepare the capture. Returning a result is a yes vote in two-phase commit.

        Raises:
            RejectedError: To vote no, for example if the card is declined.
            UnavailableError: If nothing happened. The caller may retry.
            InDoubtError: If the card may have been authorised. Retry the same command.
        """
        # A rejected step is not compensated, so it must be rejected before the card is authorised.
        await self._prepare_manager.require_support()
        await self._flow.execute(command, CommandOptions(deadline=Deadline(deadline_at)))
        try:
            return await self._prepare_manager.prepare(command, deadline_at)
        except UnavailableError as error:
            # The card is already authorised, and UnavailableError would mean that nothing happened.
            raise InDoubtError(error.message, code=error.code, retry_after_seconds=error.retry_after_seconds) from error
