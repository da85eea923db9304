"""What payment can be asked for, over whichever protocol: the list of its use cases."""

from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.fields import check
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode
from libs.participant.request_keys import RequestKeys
from libs.participant.role import Role
from libs.participant.terms import AT_ONCE, Terms
from libs.participant.trail import Trail
from libs.runtime.clock import Clock
from services.payment.commands import Begin, capturing, charging, opening, taking_back
from services.payment.domain import CHARGE, Payment, Status, new_payment
from services.payment.handlers import Done
from services.payment.ports import Account, Posting, Queries


class Application:
    """`lease_ms` is how long money is set aside before we ask, unless the command says otherwise."""

    def __init__(
        self, role: Role[Begin, Done], queries: Queries, keys: RequestKeys, clock: Clock, lease_ms: int
    ) -> None:
        self.keys = keys
        self._role = role
        self._queries = queries
        self._clock = clock
        self._lease_ms = lease_ms

    async def charge(
        self,
        transaction_id: str,
        account_id: str,
        amount: Money,
        card: str,
        step: str = CHARGE,
        terms: Terms = AT_ONCE,
    ) -> Done:
        """By the `terms`, what is only held, or prepared, is authorised.

        `card` is the card processor's token, or seals it for this transaction. Raises Invalid, Refused, Unavailable or
        InDoubt, as the cashier does.
        """
        status = Status.CHARGING if terms.mode is ExecutionMode.IMMEDIATE else Status.AUTHORISING
        payment = new_payment(transaction_id, account_id, amount, card, self._clock.now(), step=step, status=status)
        return await self._role.execute(charging(payment, terms.mode, terms.lease_ms or self._lease_ms), terms)

    async def confirm(self, transaction_id: str, step: str = CHARGE, terms: Terms = AT_ONCE) -> Done:
        """Captures what is authorised; what is prepared only in that mode."""
        return await self._role.execute(capturing(transaction_id, step, terms.mode), terms)

    async def refund(self, transaction_id: str, step: str = CHARGE, terms: Terms = AT_ONCE) -> Done:
        """Takes back what is there, however it was made; what is prepared only in that mode."""
        return await self._role.execute(taking_back(transaction_id, step, terms.mode), terms)

    async def trail(self, transaction_id: str) -> Trail:
        """What was done for a transaction."""
        return await self._queries.trail(check("transaction_id", transaction_id))

    async def payment(self, payment_id: str) -> Payment:
        """Raises NotFound."""
        return await self._queries.payment(check("payment_id", payment_id))

    async def open_account(self, key: str, account_id: str, name: str) -> Account:
        """The account under its name. Raises Invalid."""
        check("account_id", account_id)
        check("name", name)
        await self._role.execute(opening(key, account_id, name))
        return await self._queries.account(account_id)

    async def account(self, account_id: str) -> Account:
        """Raises NotFound."""
        return await self._queries.account(check("account_id", account_id))

    async def postings(self, account_id: str, token: str, limit: int) -> tuple[list[Posting], str]:
        """The account's statement, newest first, and the token of the next page. Raises NotFound."""
        check("account_id", account_id)
        before = decode_page_token(token, "postings", account_id)
        found, following = await self._queries.postings(account_id, before, limit)
        return found, encode_page_token(following, "postings", account_id)
