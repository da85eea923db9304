"""What payment can be asked for, over whichever protocol: the list of its use cases."""

from libs.edge.page_tokens import decode_page_token, encode_page_token
from libs.kernel.field_constraints import validate_field
from libs.kernel.money import Money
from libs.participant.audit_trail import AuditTrail
from libs.participant.barrier import ExecutionMode
from libs.participant.command_dispatcher import CommandDispatcher
from libs.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from libs.participant.idempotency_keys import IdempotencyKeyStore
from libs.runtime.clock import Clock
from services.payment.commands import (
    BeginCommand,
    build_capture_command,
    build_charge_command,
    build_open_account_command,
    build_refund_command,
)
from services.payment.domain import CHARGE, Payment, PaymentStatus, new_payment
from services.payment.handlers import PaymentResult
from services.payment.ports import Account, Posting, Queries


class PaymentApplicationService:
    """`lease_ms` is how long money is set aside before we ask, unless the command says otherwise."""

    def __init__(
        self,
        dispatcher: CommandDispatcher[BeginCommand, PaymentResult],
        queries: Queries,
        idempotency_keys: IdempotencyKeyStore,
        clock: Clock,
        lease_ms: int,
    ) -> None:
        self.idempotency_keys = idempotency_keys
        self._dispatcher = dispatcher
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
        options: CommandOptions = DEFAULT_OPTIONS,
    ) -> PaymentResult:
        """By the `terms`, what is only held, or prepared, is authorised.

        `card` is the card processor's token, or seals it for this transaction. Raises Invalid, Refused, Unavailable or
        InDoubt, as the cashier does.
        """
        status = PaymentStatus.CHARGING if options.mode is ExecutionMode.IMMEDIATE else PaymentStatus.AUTHORISING
        payment = new_payment(transaction_id, account_id, amount, card, self._clock.now(), step=step, status=status)
        return await self._dispatcher.execute(
            build_charge_command(payment, options.mode, options.lease_ms or self._lease_ms), options
        )

    async def confirm(
        self, transaction_id: str, step: str = CHARGE, options: CommandOptions = DEFAULT_OPTIONS
    ) -> PaymentResult:
        """Captures what is authorised; what is prepared only in that mode."""
        return await self._dispatcher.execute(build_capture_command(transaction_id, step, options.mode), options)

    async def refund(
        self, transaction_id: str, step: str = CHARGE, options: CommandOptions = DEFAULT_OPTIONS
    ) -> PaymentResult:
        """Takes back what is there, however it was made; what is prepared only in that mode."""
        return await self._dispatcher.execute(build_refund_command(transaction_id, step, options.mode), options)

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What was done for a transaction."""
        return await self._queries.get_trail(validate_field("transaction_id", transaction_id))

    async def get_payment(self, payment_id: str) -> Payment:
        """Raises NotFound."""
        return await self._queries.get_payment(validate_field("payment_id", payment_id))

    async def open_account(self, key: str, account_id: str, name: str) -> Account:
        """The account under its name. Raises Invalid."""
        validate_field("account_id", account_id)
        validate_field("name", name)
        await self._dispatcher.execute(build_open_account_command(key, account_id, name))
        return await self._queries.get_account(account_id)

    async def get_account(self, account_id: str) -> Account:
        """Raises NotFound."""
        return await self._queries.get_account(validate_field("account_id", account_id))

    async def list_postings(self, account_id: str, page_token: str, limit: int) -> tuple[list[Posting], str]:
        """The account's statement, newest first, and the token of the next page. Raises NotFound."""
        validate_field("account_id", account_id)
        before = decode_page_token(page_token, "postings", account_id)
        postings, next_cursor = await self._queries.list_postings(account_id, before, limit)
        return postings, encode_page_token(next_cursor, "postings", account_id)
