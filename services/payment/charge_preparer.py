"""Charges that are prepared: authorised by the card processor first, then on their way to be captured."""

from libs.kernel.errors import InDoubtError, UnavailableError
from libs.participant.command_options import CommandOptions
from libs.participant.prepare_manager import PrepareManager
from libs.resilience.deadline import Deadline
from services.payment.commands import BeginCommand
from services.payment.handlers import PaymentResult
from services.payment.payment_flow import PaymentFlow


class ChargePreparer:
    """The processor is never asked inside the transaction that is prepared."""

    def __init__(self, flow: PaymentFlow, prepare_manager: PrepareManager[BeginCommand, PaymentResult]) -> None:
        self._flow = flow
        self._prepare_manager = prepare_manager
        self.commit = prepare_manager.commit
        self.roll_back = prepare_manager.roll_back

    async def prepare(self, command: BeginCommand, deadline_at: float) -> PaymentResult:
        """Votes yes with an answer. Raises Refused, and Unavailable or InDoubt when the same may be asked again."""
        # A rejected step is not compensated, so it must be rejected before the card is authorised.
        await self._prepare_manager.require_support()
        await self._flow.execute(command, CommandOptions(deadline=Deadline(deadline_at)))
        try:
            return await self._prepare_manager.prepare(command, deadline_at)
        except UnavailableError as error:
            # The money is set aside by now: it is not true that nothing happened.
            raise InDoubtError(error.message, code=error.code, retry_after_seconds=error.retry_after_seconds) from error
