"""Application layer of the payment service: the use cases shared by the REST and gRPC APIs."""

from dockyard.http.page_tokens import decode_page_token, encode_page_token
from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import ExecutionMode
from dockyard.participant.command_dispatcher import CommandDispatcher
from dockyard.participant.command_options import DEFAULT_OPTIONS, CommandOptions
from dockyard.participant.idempotency_keys import IdempotencyKeyStore
from dockyard.runtime.clock import Clock
from dockyard.validation import TRANSACTION_ID
from payment.commands import (
    BeginCommand,
    build_capture_command,
    build_charge_command,
    build_open_account_command,
    build_refund_command,
)
from payment.domain import CHARGE, Payment, PaymentStatus, new_payment
from payment.handlers import PaymentCommandResult
from payment.ports import Account, LedgerPosting, Queries
from shop.fields import ID, TEXT
from shop.money import Money


class PaymentApplicationService:
    """Application service with the payment use cases: charge, capture, refund and account management.

    `lease_ms` is how long an authorisation is held by default before the service asks the coordinator for the
    transaction's outcome. A command can set its own lease.
    """

    def __init__(
        self,
        dispatcher: CommandDispatcher[BeginCommand, PaymentCommandResult],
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
    ) -> PaymentCommandResult:
        """Charge a card, or only authorise the amount if `options.mode` is reserve or prepare.

        `card` is the provider's card token, either plain or encrypted for this transaction.

        Raises:
            InvalidRequestError: If the amount, account id or card is invalid.
            RejectedError: If the card is declined or the transaction is already compensated.
            UnavailableError: If nothing was charged. The caller may retry.
            InDoubtError: If the card may have been charged. Retry with the same transaction id.
        """
        status = PaymentStatus.CHARGING if options.mode is ExecutionMode.IMMEDIATE else PaymentStatus.AUTHORISING
        payment = new_payment(transaction_id, account_id, amount, card, self._clock.now(), step=step, status=status)
        return await self._dispatcher.execute(
            build_charge_command(payment, options.mode, options.hold_timeout_ms or self._lease_ms), options
        )

    async def confirm(
        self, transaction_id: str, step: str = CHARGE, options: CommandOptions = DEFAULT_OPTIONS
    ) -> PaymentCommandResult:
        """Capture the payment that was authorised for a transaction, such as a checkout.

        A charge that was prepared for two-phase commit must be confirmed with `options.mode` set to prepare.
        """
        return await self._dispatcher.execute(build_capture_command(transaction_id, step, options.mode), options)

    async def refund(
        self, transaction_id: str, step: str = CHARGE, options: CommandOptions = DEFAULT_OPTIONS
    ) -> PaymentCommandResult:
        """Refund the card charge of a transaction, such as a checkout, or void its authorisation.

        A charge that was prepared for two-phase commit must be undone with `options.mode` set to prepare.
        """
        return await self._dispatcher.execute(build_refund_command(transaction_id, step, options.mode), options)

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the audit trail of what the payment service did for a transaction, such as a charge and a refund."""
        return await self._queries.get_trail(TRANSACTION_ID.check("transaction_id", transaction_id))

    async def get_payment(self, payment_id: str) -> Payment:
        """Look up a payment by its id, or raise `NotFoundError`."""
        return await self._queries.get_payment(ID.check("payment_id", payment_id))

    async def open_account(self, key: str, account_id: str, name: str) -> Account:
        """Create or rename a customer account, once per idempotency key, and return it."""
        ID.check("account_id", account_id)
        TEXT.check("name", name)
        await self._dispatcher.execute(build_open_account_command(key, account_id, name))
        return await self._queries.get_account(account_id)

    async def get_account(self, account_id: str) -> Account:
        """Return a customer account with its balance, or raise `NotFoundError`."""
        return await self._queries.get_account(ID.check("account_id", account_id))

    async def list_postings(self, account_id: str, page_token: str, limit: int) -> tuple[list[LedgerPosting], str]:
        """Return one page of an account's ledger postings, newest first, and the next page token.

        Raises:
            NotFoundError: If the account does not exist.
        """
        ID.check("account_id", account_id)
        before = decode_page_token(page_token, "postings", account_id)
        postings, next_cursor = await self._queries.list_postings(account_id, before, limit)
        return postings, encode_page_token(next_cursor, "postings", account_id)
