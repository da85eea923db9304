"""Charges that are prepared: authorised by the card processor first, then on their way to be captured."""

from libs.kernel.errors import InDoubt, Unavailable
from libs.participant.preparations import Preparations
from libs.participant.terms import Terms
from libs.resilience.deadline import Deadline
from services.payment.cashier import Cashier
from services.payment.commands import Begin
from services.payment.handlers import Done


class ChargePreparations:
    """The processor is never asked inside the transaction that is prepared."""

    def __init__(self, cashier: Cashier, captures: Preparations[Begin, Done]) -> None:
        self._cashier = cashier
        self._captures = captures
        self.commit = captures.commit
        self.roll_back = captures.roll_back

    async def prepare(self, command: Begin, until: float) -> Done:
        """Votes yes with an answer. Raises Refused, and Unavailable or InDoubt when the same may be asked again."""
        # A rejected step is not compensated, so it must be rejected before the card is authorised.
        await self._captures.require_support()
        await self._cashier.execute(command, Terms(deadline=Deadline(until)))
        try:
            return await self._captures.prepare(command, until)
        except Unavailable as error:
            # The money is set aside by now: it is not true that nothing happened.
            raise InDoubt(error.message, code=error.code, retry_after_seconds=error.retry_after_seconds) from error
