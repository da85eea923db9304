"""What payment's handlers and readers need from the world, in their own words.

Each has one adapter: on PostgreSQL, and over HTTP to the card processor. They are here so that rules can be read
without SQL, and SQL without the rules.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime
from typing import Protocol

import msgspec

from libs.choreography.events import RuleMatch
from libs.kernel.errors import InDoubtError, RejectedError
from libs.kernel.money import Money
from libs.participant.audit_trail import AuditTrail
from libs.participant.barrier import Barrier, BarrierKey
from services.payment.domain import LedgerEntry, Payment, ProviderVerdict


class ManualActionRequiredError(InDoubtError):
    """The provider rejected a request that must succeed or that may have moved money. An operator has to check."""


class PaymentProvider(Protocol):
    """The payment provider. Every call is idempotent under the payment's id.

    A call retries transient failures until the current request's deadline. It then raises `Unavailable` if no attempt
    had an effect, and `InDoubtError` if one may have. A rejection is `RejectedError`, or `ManualActionRequiredError` after an attempt in doubt.
    """

    async def charge(self, payment: Payment) -> ProviderVerdict:
        """Takes the payment's amount from its card, once; every repeat gives the same verdict."""
        ...

    async def authorise(self, payment: Payment) -> ProviderVerdict:
        """Sets the payment's amount aside on its card, once; after a void the verdict is GivenUp."""
        ...

    async def capture(self, payment: Payment) -> None:
        """Takes what was authorised, once; returns when the processor has done so."""
        ...

    async def void(self, payment: Payment) -> None:
        """Gives up an authorisation, also one that has not arrived and may arrive later; returns when that is sure."""
        ...

    async def refund(self, payment: Payment) -> None:
        """Gives back all of a charge, once; returns when the processor has done so."""
        ...


class NewPayment(msgspec.Struct, frozen=True):
    """One that is to be authorised asks what became of its transaction after `lease_ms`; every other has none."""

    payment: Payment
    lease_ms: int | None = None


class PaymentRepository(Protocol):
    async def lock(self, transactions: Collection[tuple[str, str]]) -> Mapping[tuple[str, str], Payment]:
        """The payments of these (transaction, step) pairs, held until the transaction ends."""
        ...

    async def add(self, new_payments: Sequence[NewPayment]) -> None:
        """Adds new payments, opening the accounts that do not exist yet."""
        ...

    async def save(self, payments: Sequence[Payment]) -> None: ...

    async def post_entries(self, entries: Sequence[LedgerEntry]) -> None:
        """Adds ledger entries; an entry that exists stays as it is."""
        ...

    async def upsert_accounts(self, names: Mapping[str, str]) -> None:
        """Gives accounts their names, opening those that do not exist yet."""
        ...


class EventPublisher(Protocol):
    async def publish_deferred(self, results: Sequence[tuple[BarrierKey, str | RejectedError]]) -> None:
        """Says what is owed of these effects, if anything is: the payment's id, or why there is none."""
        ...

    async def defer_events(self, deferred: Sequence[tuple[BarrierKey, RuleMatch]]) -> None:
        """Remembers what is to be said of each effect when it has ended."""
        ...

    async def publish(self, outcomes: Sequence[tuple[RuleMatch, str | RejectedError]]) -> None:
        """Says what came of each event: a payment's id, or a refusal. Raises UndoRefused."""
        ...


class UnitOfWork(Protocol):
    """The tables of one transaction."""

    @property
    def payments(self) -> PaymentRepository: ...
    @property
    def barrier(self) -> Barrier: ...
    @property
    def publisher(self) -> EventPublisher: ...


class UnfinishedPaymentQueries(Protocol):
    async def list_unfinished(self, before: datetime, after: Payment | None, limit: int) -> Sequence[Payment]:
        """Payments made `before` whose processor has not been heard of yet, oldest first, from the one `after` on."""
        ...


class Account(msgspec.Struct, frozen=True):
    """`charged`: what the customer has been charged on balance, in the currency of the first charge."""

    account_id: str
    name: str
    charged: Money


class Posting(msgspec.Struct, frozen=True):
    posting_id: int
    entry_id: str
    account: str
    amount: Money
    memo: str
    payment_id: str
    posted_at: datetime


class Queries(Protocol):
    async def get_account(self, account_id: str) -> Account:
        """Raises NotFound."""
        ...

    async def list_postings(self, account_id: str, before: str, limit: int) -> tuple[list[Posting], str]:
        """The account's statement, newest first, and the key of the next page; "" at the end. Raises NotFound."""
        ...

    async def get_payment(self, payment_id: str) -> Payment:
        """Raises NotFound."""
        ...

    async def get_trail(self, transaction_id: str) -> AuditTrail:
        """What payment did for a transaction; nothing for one it does not know."""
        ...
