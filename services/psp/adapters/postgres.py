"""PostgreSQL storage of the simulated payment provider. Charges are committed before the response is sent."""

from collections.abc import Mapping, Sequence

from sqlalchemy import TextClause, text

from dockyard.db.batch_sql import bigint_arrays, boolean_arrays, text_arrays
from dockyard.db.connection import Rows
from dockyard.db.database import Database
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from dockyard.runtime.clock import IdGenerator
from psp.domain import (
    CaptureOrVoidRequest,
    Charge,
    ChargeRequest,
    ChargeStatus,
    Refund,
    RefundRequest,
    VoidByKeyRequest,
    capture_or_void_outcome,
    charge_outcome,
    refund_outcome,
    reversal_outcome,
)

_COLUMNS = "charge_id, key, reference, amount_minor, currency, refunded_minor, capture, status"

# All statements lock charges in key order to prevent deadlocks.

# Charges or authorises once per idempotency key. For a duplicate key, returns the existing charge.
INSERT_CHARGES = text(
    f"""
    INSERT INTO charges (charge_id, key, reference, amount_minor, currency, capture, status)
    SELECT charge_id, key, reference, amount_minor, currency, capture,
           CASE WHEN capture THEN 'captured' ELSE 'authorised' END
      FROM unnest(:charge_ids, :keys, :references, :amounts, :currencies, :captures)
           AS new (charge_id, key, reference, amount_minor, currency, capture)
    ORDER BY key COLLATE "C"
    ON CONFLICT (key) DO UPDATE SET key = excluded.key
    RETURNING {_COLUMNS}
    """  # noqa: S608  (the columns are a constant)
).bindparams(
    *text_arrays("charge_ids", "keys", "references", "currencies"),
    *bigint_arrays("amounts"),
    *boolean_arrays("captures"),
)

# Voids the authorisation under each key. If there is none yet, inserts a voided charge to block a late one.
VOID_BY_KEY = text(
    f"""
    INSERT INTO charges (charge_id, key, reference, amount_minor, currency, capture, status)
    SELECT charge_id, key, reference, amount_minor, currency, false, 'voided'
      FROM unnest(:charge_ids, :keys, :references, :amounts, :currencies)
           AS new (charge_id, key, reference, amount_minor, currency)
    ORDER BY key COLLATE "C"
    ON CONFLICT (key) DO UPDATE SET status = CASE
        WHEN charges.status = 'authorised'
         AND (charges.reference, charges.amount_minor, charges.currency)
           = (excluded.reference, excluded.amount_minor, excluded.currency)
        THEN 'voided' ELSE charges.status END
    RETURNING {_COLUMNS}
    """  # noqa: S608
).bindparams(*text_arrays("charge_ids", "keys", "references", "currencies"), *bigint_arrays("amounts"))

# Captures or voids authorised charges and returns them. Charges in any other status are unchanged.
CAPTURE_OR_VOID = text(
    f"""
    WITH requested AS (
        SELECT * FROM unnest(:charge_ids, :statuses) AS requested (requested_id, requested_status)
    ), locked AS (
        SELECT charge_id AS locked_id FROM charges WHERE charge_id = ANY(:charge_ids) ORDER BY key FOR UPDATE
    )
    UPDATE charges SET status = requested_status
      FROM requested JOIN locked ON locked_id = requested_id
     WHERE charge_id = requested_id AND status = 'authorised'
    RETURNING {_COLUMNS}
    """  # noqa: S608
).bindparams(*text_arrays("charge_ids", "statuses"))

# Refunds once per idempotency key, if enough of the charge is left. Returns only the new refunds.
INSERT_REFUNDS = text(
    """
    WITH requested AS (
        SELECT * FROM unnest(:keys, :charge_ids, :amounts) AS requested (key, charge_id, amount_minor)
    ), locked AS (
        SELECT charge_id, amount_minor - refunded_minor AS left_minor FROM charges
         WHERE charge_id = ANY(:charge_ids) AND status = 'captured' ORDER BY key FOR UPDATE
    ), added AS (
        INSERT INTO refunds (key, charge_id, amount_minor)
        SELECT requested.key, requested.charge_id, requested.amount_minor
          FROM requested JOIN locked USING (charge_id)
         WHERE requested.amount_minor <= locked.left_minor
        ON CONFLICT DO NOTHING
        RETURNING key, charge_id, amount_minor
    )
    UPDATE charges SET refunded_minor = refunded_minor + added.amount_minor
      FROM added WHERE charges.charge_id = added.charge_id
    RETURNING added.key, added.charge_id, added.amount_minor
    """
).bindparams(*text_arrays("keys", "charge_ids"), *bigint_arrays("amounts"))

SELECT_REFUNDS = text("SELECT key, charge_id, amount_minor FROM refunds WHERE key = ANY(:keys)").bindparams(
    *text_arrays("keys")
)
SELECT_CHARGE_IDS = text("SELECT charge_id FROM charges WHERE charge_id = ANY(:charge_ids)").bindparams(
    *text_arrays("charge_ids")
)
SELECT_BY_ID = text(f"SELECT {_COLUMNS} FROM charges WHERE charge_id = ANY(:charge_ids)").bindparams(  # noqa: S608
    *text_arrays("charge_ids")
)
SELECT_PAGE = text(f"SELECT {_COLUMNS} FROM charges WHERE charge_id > :after ORDER BY charge_id LIMIT :limit")  # noqa: S608
SELECT_BY_REFERENCE = text(
    f"SELECT {_COLUMNS} FROM charges WHERE reference = :reference AND charge_id > :after"  # noqa: S608
    " ORDER BY charge_id LIMIT :limit"
)
SELECT_BY_KEY = text(f"SELECT {_COLUMNS} FROM charges WHERE key = :key")  # noqa: S608


class PostgresChargeRepository:
    """PostgreSQL repository for the simulated provider's charges and refunds, written in batches.

    A batch must not contain the same key or charge twice. The batchers' key functions ensure this.
    """

    def __init__(self, database: Database, ids: IdGenerator) -> None:
        self._database = database
        self._ids = ids

    async def charge(self, requests: Sequence[ChargeRequest]) -> Sequence[Charge | DockyardError]:
        """Store a card charge or authorisation once per idempotency key. A reused or voided key gives an error."""
        values = self._request_columns(requests) | {"captures": [request.capture for request in requests]}
        charges = await self._write_charges(INSERT_CHARGES, values)
        return [charge_outcome(request, charges[request.key]) for request in requests]

    async def reverse(self, requests: Sequence[VoidByKeyRequest]) -> Sequence[Charge | DockyardError]:
        """Void card authorisations by idempotency key, and block any of them that has not arrived yet.

        A request for a captured charge is rejected.
        """
        charges = await self._write_charges(VOID_BY_KEY, self._request_columns(requests))
        return [reversal_outcome(request, charges[request.key]) for request in requests]

    def _request_columns(self, requests: Sequence[ChargeRequest | VoidByKeyRequest]) -> dict[str, Sequence[object]]:
        return {
            "charge_ids": [self._ids.new("ch") for _ in requests],
            "keys": [request.key for request in requests],
            "references": [request.reference for request in requests],
            "amounts": [request.amount_minor for request in requests],
            "currencies": [request.currency for request in requests],
        }

    async def _write_charges(self, statement: TextClause, values: Mapping[str, object]) -> Mapping[str, Charge]:
        """Execute an SQL statement that writes card charges, and return the written charges by idempotency key."""
        return {
            charge.key: charge
            for charge in (_charge_from_row(*row) for row in await self._database.execute_write(statement, values))
        }

    async def capture_or_void(self, requests: Sequence[CaptureOrVoidRequest]) -> Sequence[Charge | DockyardError]:
        """Capture or void card authorisations. Capturing a voided one, or voiding a captured one, is rejected."""
        values = {
            "charge_ids": [request.charge_id for request in requests],
            "statuses": [request.status.value for request in requests],
        }
        charges = {charge.charge_id: charge for charge in (await self._write_charges(CAPTURE_OR_VOID, values)).values()}
        if remaining := [request.charge_id for request in requests if request.charge_id not in charges]:
            rows = await self._read_after_write(SELECT_BY_ID, {"charge_ids": remaining})
            charges |= {charge.charge_id: charge for charge in (_charge_from_row(*row) for row in rows)}
        return [capture_or_void_outcome(request, charges.get(request.charge_id)) for request in requests]

    async def refund(self, requests: Sequence[RefundRequest]) -> Sequence[Refund | DockyardError]:
        """Refund charges once per idempotency key. A refund above the charge's remaining amount is rejected."""
        values = {
            "keys": [request.key for request in requests],
            "charge_ids": [request.charge_id for request in requests],
            "amounts": [request.amount_minor for request in requests],
        }
        refunds = {
            refund.key: refund
            for refund in (Refund(*row) for row in await self._database.execute_write(INSERT_REFUNDS, values))
        }
        existing_ids = {refund.charge_id for refund in refunds.values()}
        if remaining := [request for request in requests if request.key not in refunds]:
            rows = await self._read_after_write(SELECT_REFUNDS, {"keys": [request.key for request in remaining]})
            id_rows = await self._read_after_write(
                SELECT_CHARGE_IDS, {"charge_ids": [request.charge_id for request in remaining]}
            )
            refunds |= {refund.key: refund for refund in (Refund(*row) for row in rows)}
            existing_ids.update(id_rows.column())
        return [
            refund_outcome(request, refunds.get(request.key), request.charge_id in existing_ids) for request in requests
        ]

    async def _read_after_write(self, statement: TextClause, values: Mapping[str, object]) -> Rows:
        """Run a query after a batch's write has committed, raising `InDoubtError` if the database is unavailable.

        The write may have moved money, so the caller must not conclude that nothing happened.
        """
        try:
            async with self._database.read() as connection:
                return await connection.execute(statement, values)
        except UnavailableError as error:
            raise InDoubtError(error.message, retry_after_seconds=error.retry_after_seconds) from error

    async def list_charges(self, reference: str, after: str, limit: int) -> tuple[list[Charge], str]:
        values: dict[str, str | int] = {"after": after, "limit": limit + 1}
        statement = SELECT_BY_REFERENCE if reference else SELECT_PAGE
        async with self._database.read() as connection:
            rows = await connection.execute(statement, values | ({"reference": reference} if reference else {}))
            charges = [_charge_from_row(*row) for row in rows]
        return charges[:limit], charges[limit - 1].charge_id if len(charges) > limit else ""

    async def find_by_key(self, key: str) -> list[Charge]:
        async with self._database.read() as connection:
            return [_charge_from_row(*row) for row in await connection.execute(SELECT_BY_KEY, {"key": key})]


def _charge_from_row(
    charge_id: str,
    key: str,
    reference: str,
    amount_minor: int,
    currency: str,
    refunded_minor: int,
    capture: bool,
    status: str,
) -> Charge:
    return Charge(charge_id, key, reference, amount_minor, currency, refunded_minor, capture, ChargeStatus(status))
