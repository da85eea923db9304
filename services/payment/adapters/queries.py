"""Read-only queries on the payment database that run outside a unit of work."""

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.errors import InvalidRequestError, NotFoundError
from dockyard.participant.audit_trail import AuditTrailLabels
from dockyard.participant.barrier import ExecutionMode, Operation
from dockyard.participant.queries import AuditTrailAndHoldQueries, HoldLookupSql
from payment.adapters.row_mapping import COLUMNS, payment_from_row
from payment.domain import CHARGE, Payment
from payment.ports import Account, LedgerPosting
from shop.money import Money

# Audit trail labels. A prepared charge needs no label of its own, because its authorisation is already committed.
TRAIL_LABELS: Mapping[str, AuditTrailLabels] = {
    CHARGE: AuditTrailLabels(
        effects={
            (Operation.DO, ExecutionMode.IMMEDIATE): "card charged",
            (Operation.DO, ExecutionMode.RESERVE): "card authorised",
            (Operation.DO, ExecutionMode.PREPARE): "card authorised",
            (Operation.CONFIRM, ExecutionMode.IMMEDIATE): "charge captured",
            (Operation.UNDO, ExecutionMode.IMMEDIATE): "charge refunded",
            (Operation.UNDO, ExecutionMode.RESERVE): "authorisation voided",
            (Operation.UNDO, ExecutionMode.PREPARE): "authorisation voided",
        },
        holds={ExecutionMode.RESERVE: "funds held on the card", ExecutionMode.PREPARE: "funds held on the card"},
    )
}

# One page of unfinished payments, oldest first. The partial index `payments_unfinished` contains only these rows.
SELECT_UNFINISHED = text(
    f"""
    SELECT {COLUMNS} FROM payments
     WHERE status IN ('charging', 'authorising', 'capturing', 'voiding', 'refunding') AND created_at < :before
       AND (created_at, payment_id) > (:after_created_at, :after_payment_id)
     ORDER BY created_at, payment_id LIMIT :limit
    """  # noqa: S608  (the columns are a constant)
)
SELECT_PAYMENT = text(f"SELECT {COLUMNS} FROM payments WHERE payment_id = :payment_id")  # noqa: S608  (the columns are a constant)

# An account with its balance. Only postings in the currency of the first one are summed: currencies cannot be mixed.
SELECT_ACCOUNT = text(
    """
    SELECT accounts.name, coalesce(sum(postings.amount_minor), 0)::bigint, coalesce(first.currency, 'EUR')
      FROM accounts
      LEFT JOIN LATERAL (
               SELECT currency FROM postings WHERE account = 'customer:' || accounts.account_id
                ORDER BY posting_id LIMIT 1
           ) AS first ON true
      LEFT JOIN postings
        ON postings.account = 'customer:' || accounts.account_id AND postings.currency = first.currency
     WHERE accounts.account_id = :account_id GROUP BY accounts.name, first.currency
    """
)
SELECT_POSTINGS = text(
    """
    SELECT posting_id, entry_id, account, amount_minor, currency, memo, payment_id, posted_at FROM postings
     WHERE account = 'customer:' || :account_id AND posting_id < :before ORDER BY posting_id DESC LIMIT :limit
    """
)
HOLDS = HoldLookupSql("payments", held_condition="status = 'authorised'", coordinated_condition=f"step = '{CHARGE}'")
# Age and number of the payments that are waiting for a result from the payment provider.
UNFINISHED_BACKLOG = text(
    """
    SELECT 'payments', coalesce(extract(epoch FROM now() - min(created_at)), 0)::float8, count(*), 0
      FROM payments WHERE status IN ('charging', 'authorising', 'capturing', 'voiding', 'refunding')
    """
)
BACKLOG_QUERIES = (HOLDS.backlog, UNFINISHED_BACKLOG)
# The cursor of the first page: the largest bigint, which is above every `posting_id`.
POSTING_ID_MAX = 2**63 - 1
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class PostgresPaymentQueries(AuditTrailAndHoldQueries):
    """PostgreSQL queries for accounts, ledger postings, payments and audit trails."""

    def __init__(self, database: Database) -> None:
        super().__init__(database, TRAIL_LABELS, HOLDS, prepared=None)

    async def get_account(self, account_id: str) -> Account:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_ACCOUNT, {"account_id": account_id})).one_or_none()
        if row is None:
            raise NotFoundError(f"there is no account {account_id}")
        return Account(account_id, row[0], Money(row[1], row[2]))

    async def list_postings(self, account_id: str, before: str, limit: int) -> tuple[list[LedgerPosting], str]:
        values = {"account_id": account_id, "before": _parse_cursor(before), "limit": limit + 1}
        async with self._database.read() as connection:
            rows = await connection.execute(SELECT_POSTINGS, values)
        if not rows:
            await self.get_account(account_id)  # Raises NotFoundError if the account does not exist.
        postings = [
            LedgerPosting(posting_id, entry_id, account, Money(amount, currency), memo, payment_id, posted_at)
            for posting_id, entry_id, account, amount, currency, memo, payment_id, posted_at in rows
        ]
        return postings[:limit], str(postings[limit - 1].posting_id) if len(postings) > limit else ""

    async def get_payment(self, payment_id: str) -> Payment:
        async with self._database.read() as connection:
            row = (await connection.execute(SELECT_PAYMENT, {"payment_id": payment_id})).one_or_none()
        if row is None:
            raise NotFoundError(f"there is no payment {payment_id}")
        return payment_from_row(*row)

    async def list_unfinished(self, before: datetime, after: Payment | None, limit: int) -> Sequence[Payment]:
        values = {
            "before": before,
            "after_created_at": after.created_at if after else EPOCH,
            "after_payment_id": after.payment_id if after else "",
            "limit": limit,
        }
        async with self._database.read() as connection:
            return [payment_from_row(*row) for row in await connection.execute(SELECT_UNFINISHED, values)]


def _parse_cursor(cursor: str) -> int:
    """Convert a page cursor to the exclusive upper bound for the ids of the ledger postings on that page.

    Raises:
        InvalidRequestError: If the cursor is neither empty nor a posting id.
    """
    if not cursor:
        return POSTING_ID_MAX
    if not cursor.isdecimal() or int(cursor) > POSTING_ID_MAX:
        raise InvalidRequestError("page_token is invalid; use the token of a previous page", code="page-token-invalid")
    return int(cursor)
