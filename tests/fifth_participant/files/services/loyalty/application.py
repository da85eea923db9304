"""What loyalty can be asked for, over whichever protocol: the list of its use cases."""

from libs.kernel.fields import check
from libs.kernel.money import Money
from libs.participant.barrier import Operation
from libs.participant.commands import Command
from libs.participant.role import Role
from libs.participant.terms import Terms
from libs.participant.trail import Trail
from services.loyalty.handlers import Done, Effect, Give, ending, giving
from services.loyalty.ports import Queries


class Application:
    """`lease_ms` is how long points are held before we ask, unless the command says otherwise."""

    def __init__(self, role: Role[Command[Effect], Done], queries: Queries, lease_ms: int) -> None:
        self._role = role
        self._queries = queries
        self._lease_ms = lease_ms

    async def award(self, transaction_id: str, customer_id: str, amount: Money, terms: Terms) -> Done:
        give = Give(check("customer_id", customer_id), amount, terms.lease_ms or self._lease_ms)
        return await self._role.execute(giving(transaction_id, give, terms.mode), terms)

    async def end(self, transaction_id: str, operation: Operation, terms: Terms) -> Done:
        """Makes final what is held or prepared, or takes back what is there."""
        return await self._role.execute(ending(transaction_id, operation, terms.mode), terms)

    async def balance(self, customer_id: str) -> int:
        """The customer's points; what is only held is none yet."""
        return await self._queries.balance(check("customer_id", customer_id))

    async def trail(self, transaction_id: str) -> Trail:
        """What was done for a transaction."""
        return await self._queries.trail(check("transaction_id", transaction_id))
