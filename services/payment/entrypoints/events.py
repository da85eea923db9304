"""What payment does when it hears of a checkout: begins to charge on one event, and to take back on another.

What came of it is said by the transaction that settles it, or by this one where nothing has to be asked.
"""

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from libs.choreography.events import Reaction, concerns, reactions
from libs.choreography.reactor import Effects, commands_of
from libs.choreography.rounds import rounds
from libs.kernel.errors import DockyardError, Refused
from libs.kernel.money import Money
from libs.messaging.event import Delivery
from libs.messaging.stragglers import AfterCommit
from libs.participant.barrier import Key
from libs.participant.unit_of_work import UnitsOfWork
from libs.runtime.clock import Clock
from services.payment.background import BegunPayment
from services.payment.choreography import PART
from services.payment.commands import Begin, charging, taking_back
from services.payment.domain import new_payment
from services.payment.handlers import Ask, Done, begin
from services.payment.ports import UnitOfWork


def effects(clock: Clock) -> Effects[Begin]:
    """The effects that the rules of payment's part name."""

    def charge(reaction: Reaction) -> Begin:
        checkout = reaction.event.checkout
        amount = Money(checkout.total.minor_units, checkout.total.currency)
        payment = new_payment(
            reaction.order_id, checkout.customer_id, amount, checkout.card, clock.now(), publish_result=True
        )
        return charging(payment)

    def refund(reaction: Reaction) -> Begin:
        return taking_back(reaction.order_id, publish_result=True)

    return {"charge": charge, "refund": refund}


class CheckoutReactor:
    """Begins what the events of checkouts call for; the processor is asked after the commit, from the `background`."""

    group = "payment-checkouts"

    def __init__(
        self,
        units: UnitsOfWork[Any],
        effects: Effects[Begin],
        background: Callable[[Sequence[BegunPayment]], None],
        publish: Callable[[], None],
    ) -> None:
        self.concerns = partial(concerns, PART)
        self._units = units
        self._background = background
        self._publish = publish
        self._effects = effects

    async def apply(self, connection: Any, deliveries: Sequence[Delivery]) -> AfterCommit:
        """Raises UndoRefused, DecodeError, and what the database says when the same may be tried again."""
        unit = self._units.joining(connection)
        begun = [one for together in rounds(deliveries) for one in await self._react(unit, reactions(PART, together))]
        return partial(self._carry_on, begun)

    def _carry_on(self, begun: Sequence[BegunPayment]) -> None:
        self._background(begun)
        self._publish()

    async def _react(self, unit: UnitOfWork, asked: Sequence[Reaction]) -> list[BegunPayment]:
        """What was begun, and is to be carried on once it is committed."""
        commands = commands_of(self._effects, asked)
        outcomes = iter(await begin(unit, [one for one in commands if not isinstance(one, Refused)]))
        answered: list[tuple[Reaction, str | Refused]] = []
        owed: list[tuple[Key, Reaction]] = []
        begun: list[BegunPayment] = []
        for reaction, command in zip(asked, commands, strict=True):
            if isinstance(command, Refused):
                answered.append((reaction, command))
                continue
            match next(outcomes):
                case Ask(payment=payment):
                    owed.append((command.entry.key, reaction))
                    begun.append(BegunPayment(payment, reaction.traceparent))
                case Done(payment_id=payment_id):
                    answered.append((reaction, payment_id))
                case Refused() as refusal:
                    answered.append((reaction, refusal))
                case DockyardError() as error:
                    raise error
        await unit.announcements.owe(owed)
        await unit.announcements.announce(answered)
        return begun
