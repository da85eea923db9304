"""Ports of the payment service: the interfaces to its database and to the payment provider.

Each port has one adapter. The ports separate the business rules from SQL and HTTP.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Protocol

import msgspec

from dockyard.choreography.event_mapping import RuleMatch
from dockyard.errors import InDoubtError, RejectedError
from dockyard.participant.audit_trail import AuditTrail
from dockyard.participant.barrier import BarrierKey, IdempotencyBarrier
from payment.domain import LedgerEntry, Payment, ProviderVerdict
from shop.money import Money


class ManualActionRequiredError(InDoubtError):
    """Exception raised when the payment provider rejects a request and an operator must check the payment.

    The request was a capture, void or refund, which is not expected to fail, or it may already have moved money.
    """


class PaymentProvider(Protocol):
    """Interface to the payment provider. Every call is idempotent for a given payment id.

    A call retries transient failures until the current request's deadline. It then raises `UnavailableError` if no
    attempt had an effect, and `InDoubtError` if one may have. A rejection raises `RejectedError`, or
    `ManualActionRequiredError` after an attempt in doubt.
    """

    async def charge(self, payment: Payment) -> ProviderVerdict:
        """Charge the payment's amount to its card. A retry returns the same verdict."""
        ...

    async def authorise(self, payment: Payment) -> ProviderVerdict:
        """Authorise the payment's amount on its card. After a void, return `AlreadyVoidedVerdict`."""
        ...

    async def capture(self, payment: Payment) -> None:
        """Capture an authorised payment, and return once the provider has confirmed it."""
        ...

    async def void(self, payment: Payment) -> None:
        """Void an authorisation, even one that has not reached the provider yet."""
        ...

    async def refund(self, payment: Payment) -> None:
        """Refund a charge in full, and return once the provider has confirmed it."""
        ...


class NewPayment(msgspec.Struct, frozen=True):
    """A payment to insert, with the duration of its lease if it is an authorisation.

    When the lease expires, the service queries the coordinator for the transaction's outcome.
    """

    payment: Payment
    lease_ms: int | None = None


class PaymentRepository(Protocol):
    """Storage of payments, accounts and ledger entries within one database transaction."""

    async def lock(self, transactions: Collection[tuple[str, str]]) -> Mapping[tuple[str, str], Payment]:
        """Return payments by (transaction id, step) pair, locking their rows until the database transaction ends."""
        ...

    async def add(self, new_payments: Sequence[NewPayment]) -> None:
        """Insert new payments, creating any accounts that do not exist yet."""
        ...

    async def save(self, payments: Sequence[Payment]) -> None: ...

    async def post_entries(self, entries: Sequence[LedgerEntry]) -> None:
        """Insert ledger entries, ignoring those that already exist."""
        ...

    async def upsert_accounts(self, names: Mapping[str, str]) -> None:
        """Create or rename accounts, given a mapping from account id to name."""
        ...


class EventPublisher(Protocol):
    """Interface for publishing payment results as checkout events, at once or after the provider has responded."""

    async def publish_deferred(self, results: Sequence[tuple[BarrierKey, str | RejectedError]]) -> None:
        """Publish the checkout events that were waiting for the results of payment commands, and delete their rows.

        Each result is a payment id or a rejection. A command without a waiting event is ignored.
        """
        ...

    async def defer_events(self, deferred: Sequence[tuple[BarrierKey, RuleMatch]]) -> None:
        """Store the checkout event that triggered each payment command, to publish its result when it is known."""
        ...

    async def publish(self, outcomes: Sequence[tuple[RuleMatch, str | RejectedError]]) -> None:
        """Publish the payment result event, such as `PaymentCharged`, that responds to each consumed checkout event.

        Each outcome is a payment id or a rejection.

        Raises:
            CompensationRejectedError: If a refund was rejected.
        """
        ...


class UnitOfWork(Protocol):
    """Interface to the payment repository, idempotency records and event publisher of one database transaction."""

    @property
    def payments(self) -> PaymentRepository: ...
    @property
    def barrier(self) -> IdempotencyBarrier: ...
    @property
    def publisher(self) -> EventPublisher: ...


class UnfinishedPaymentQueries(Protocol):
    async def list_unfinished(self, before: datetime, after: Payment | None, limit: int) -> Sequence[Payment]:
        """Return unfinished payments created before `before`, oldest first, starting after the payment `after`."""
        ...


class Account(msgspec.Struct, frozen=True):
    """A customer account. `charged` is its charges minus refunds, in the currency of its first charge."""

    account_id: str
    name: str
    charged: Money


class LedgerPosting(msgspec.Struct, frozen=True):
    """One side of a ledger entry. The amount is positive for a debit and negative for a credit."""

    posting_id: int
    entry_id: str
    account: str
    amount: Money
    memo: str
    payment_id: str
    posted_at: datetime


class Queries(Protocol):
    async def get_account(self, account_id: str) -> Account:
        """Return a customer account with its balance, or raise `NotFoundError`."""
        ...

    async def list_postings(self, account_id: str, before: str, limit: int) -> tuple[list[LedgerPosting], str]:
        """Return a page of an account's ledger postings, newest first, and the next cursor ("" on the last page).

        Raises:
            NotFoundError: If the account does not exist.
        """
        ...

    async def get_payment(self, payment_id: str) -> Payment:
        """Look up a payment by its id, or raise `NotFoundError`."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """Return the payment audit trail of a transaction, which is empty if the transaction is unknown."""
        ...
