"""PostgreSQL unit of work of the payment service: accounts, payments, the ledger and deferred events."""

from collections.abc import Collection, Mapping, Sequence

from sqlalchemy import text

from dockyard.db.batch_sql import (
    RowLockingQuery,
    bigint_arrays,
    boolean_arrays,
    integer_arrays,
    text_arrays,
    timestamp_arrays,
)
from dockyard.db.connection import Connection
from dockyard.participant.barrier import IdempotencyBarrier
from dockyard.participant.unit_of_work import PostgresUnitOfWork
from dockyard.runtime.clock import Clock, IdGenerator
from payment.adapters.deferred_events import DeferredEventPublisher
from payment.adapters.row_mapping import COLUMNS, payment_from_row
from payment.domain import LedgerEntry, Payment
from payment.ports import NewPayment

# Locks the batch's payments until the transaction ends. Locking in key order prevents deadlocks between batches.
LOCK_PAYMENTS = RowLockingQuery(
    f"""
    SELECT {COLUMNS}
      FROM payments JOIN unnest(:transaction_ids, :steps) AS pair (transaction_id, step) USING (transaction_id, step)
     ORDER BY payment_id COLLATE "C"
    """,  # noqa: S608  (the columns are a constant)
    text_arrays("transaction_ids", "steps"),
    of="payments",
)

# Creates missing accounts, in key order to prevent deadlocks between batches.
INSERT_ACCOUNTS = text(
    """
    INSERT INTO accounts (account_id, name)
    SELECT account_id, account_id FROM unnest(:account_ids) AS new (account_id)
     GROUP BY account_id ORDER BY account_id COLLATE "C"
    ON CONFLICT DO NOTHING
    """
).bindparams(*text_arrays("account_ids"))

# The lease of an authorisation starts now, by the database's clock.
INSERT_PAYMENTS = text(
    """
    INSERT INTO payments (payment_id, transaction_id, step, account_id, amount_minor, currency, card_token, status,
                          created_at, publish_result, lease_until)
    SELECT payment_id, transaction_id, step, account_id, amount_minor, currency, card_token, status, created_at,
           publish_result, now() + lease_ms * interval '1 millisecond'
      FROM unnest(:payment_ids, :transaction_ids, :steps, :account_ids, :amounts, :currencies, :card_tokens, :statuses,
                  :created_at, :publish_result, :leases_ms)
           AS new (payment_id, transaction_id, step, account_id, amount_minor, currency, card_token, status, created_at,
                   publish_result, lease_ms)
    """
).bindparams(
    *text_arrays("payment_ids", "transaction_ids", "steps", "account_ids", "currencies", "card_tokens", "statuses"),
    *bigint_arrays("amounts"),
    *integer_arrays("leases_ms"),
    *boolean_arrays("publish_result"),
    *timestamp_arrays("created_at"),
)

# Stores the new status. The lease is retained only while a payment is authorising or authorised, and the card token
# only while the charge request may have to be sent again.
UPDATE_PAYMENTS = text(
    """
    UPDATE payments
       SET status = new.status, decline_code = new.decline_code, provider_reference = new.provider_reference,
           refund_requested = new.refund_requested, publish_result = new.publish_result,
           lease_until = CASE WHEN new.status IN ('authorising', 'authorised') THEN payments.lease_until END,
           card_token = CASE WHEN new.status IN ('charging', 'authorising') THEN payments.card_token ELSE '' END
      FROM unnest(:payment_ids, :statuses, :decline_codes, :references, :refunds_requested, :publish_result)
           AS new (payment_id, status, decline_code, provider_reference, refund_requested, publish_result)
     WHERE payments.payment_id = new.payment_id
    """
).bindparams(
    *text_arrays("payment_ids", "statuses", "decline_codes", "references"),
    *boolean_arrays("refunds_requested", "publish_result"),
)

# Both postings of an entry come from one row, so an entry cannot be out of balance.
INSERT_POSTINGS = text(
    """
    INSERT INTO postings (entry_id, account, amount_minor, currency, memo, payment_id)
    SELECT entry_id, CASE sign WHEN 1 THEN debit ELSE credit END, sign * amount_minor, currency, memo, payment_id
      FROM unnest(:entry_ids, :debits, :credits, :amounts, :currencies, :memos, :payment_ids)
           AS new (entry_id, debit, credit, amount_minor, currency, memo, payment_id),
           (VALUES (1), (-1)) AS side (sign)
    ON CONFLICT DO NOTHING
    """
).bindparams(
    *text_arrays("entry_ids", "debits", "credits", "currencies", "memos", "payment_ids"), *bigint_arrays("amounts")
)

# Creates or renames accounts, in key order to prevent deadlocks between batches.
UPSERT_ACCOUNTS = text(
    """
    INSERT INTO accounts (account_id, name)
    SELECT * FROM unnest(:account_ids, :names) AS new (account_id) ORDER BY account_id COLLATE "C"
    ON CONFLICT (account_id) DO UPDATE SET name = excluded.name
    """
).bindparams(*text_arrays("account_ids", "names"))


class PostgresPaymentRepository:
    """PostgreSQL repository that stores payments, accounts and ledger entries in the caller's transaction."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    async def lock(self, transactions: Collection[tuple[str, str]]) -> Mapping[tuple[str, str], Payment]:
        if not transactions:
            return {}
        pairs = list(transactions)
        values = {"transaction_ids": [pair[0] for pair in pairs], "steps": [pair[1] for pair in pairs]}
        rows, _ = await LOCK_PAYMENTS.lock_rows(self._connection, values, wait_for_locks=True)
        payments = [payment_from_row(*row) for row in rows]
        return {(payment.transaction_id, payment.step): payment for payment in payments}

    async def add(self, new_payments: Sequence[NewPayment]) -> None:
        if not new_payments:
            return
        payments = [item.payment for item in new_payments]
        await self._connection.execute(INSERT_ACCOUNTS, {"account_ids": [payment.account_id for payment in payments]})
        await self._connection.execute(
            INSERT_PAYMENTS,
            {
                "payment_ids": [payment.payment_id for payment in payments],
                "transaction_ids": [payment.transaction_id for payment in payments],
                "steps": [payment.step for payment in payments],
                "account_ids": [payment.account_id for payment in payments],
                "amounts": [payment.amount.minor_units for payment in payments],
                "currencies": [payment.amount.currency for payment in payments],
                "card_tokens": [payment.card for payment in payments],
                "statuses": [payment.status.value for payment in payments],
                "created_at": [payment.created_at for payment in payments],
                "publish_result": [payment.publish_result for payment in payments],
                "leases_ms": [item.lease_ms for item in new_payments],
            },
        )

    async def save(self, payments: Sequence[Payment]) -> None:
        if payments:
            await self._connection.execute(
                UPDATE_PAYMENTS,
                {
                    "payment_ids": [payment.payment_id for payment in payments],
                    "statuses": [payment.status.value for payment in payments],
                    "decline_codes": [payment.decline_code for payment in payments],
                    "references": [payment.provider_reference for payment in payments],
                    "refunds_requested": [payment.refund_requested for payment in payments],
                    "publish_result": [payment.publish_result for payment in payments],
                },
            )

    async def post_entries(self, entries: Sequence[LedgerEntry]) -> None:
        if entries:
            await self._connection.execute(
                INSERT_POSTINGS,
                {
                    "entry_ids": [entry.entry_id for entry in entries],
                    "debits": [entry.debit for entry in entries],
                    "credits": [entry.credit for entry in entries],
                    "amounts": [entry.amount.minor_units for entry in entries],
                    "currencies": [entry.amount.currency for entry in entries],
                    "memos": [entry.memo for entry in entries],
                    "payment_ids": [entry.payment_id for entry in entries],
                },
            )

    async def upsert_accounts(self, names: Mapping[str, str]) -> None:
        if names:
            await self._connection.execute(UPSERT_ACCOUNTS, {"account_ids": list(names), "names": list(names.values())})


class PaymentUnitOfWork(PostgresUnitOfWork):
    """Unit of work for the payment database.

    It never skips locked rows. If a row lock is not granted within the connection's lock timeout, the whole transaction
    fails with `LockTimeoutError`.
    """

    def __init__(
        self, connection: Connection, barrier: IdempotencyBarrier, _: bool, clock: Clock, ids: IdGenerator
    ) -> None:
        super().__init__(connection, barrier)
        self.payments = PostgresPaymentRepository(connection)
        self.publisher = DeferredEventPublisher(connection, self.outbox, clock, ids)
