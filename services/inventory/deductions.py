"""The action that deducts stock for a checkout.

Every order runs it and many orders want the same products, so it uses the whole-batch form: a few statements for
a batch of any size. Copy the shipping service's simpler form unless a profile shows that you need this one.
"""

from collections.abc import Collection, Sequence

import msgspec
from sqlalchemy import select, text

from dockyard import DockyardError, InvalidRequestError, Transaction
from dockyard.db import Connection, RowLockingQuery, bigint_arrays, text_arrays
from dockyard.errors import LockTimeoutError
from dockyard.participant import ActionBatch, ActionLabels, BatchItem, Phase
from inventory import domain
from inventory.domain import Stock
from inventory.models import Deduction
from inventory.service import service
from shop.actions import DEDUCT_STOCK
from shop.inventory.v1.inventory_pb2 import DeductStock, StockDeducted
from shop.kernel.v1.kernel_pb2 import Line

Item = BatchItem[DeductStock, StockDeducted]
Outcome = StockDeducted | DockyardError | None

LABELS = ActionLabels(
    done="stock deducted",
    compensated="stock returned",
    held="stock held",
    prepared="deduction prepared",
    confirmed="deduction confirmed",
)
# How each phase moves the stock, and the status of the deduction afterwards.
TRANSITIONS = {
    Phase.ACT: (domain.DEDUCT, "deducted"),
    Phase.TRY: (domain.HOLD, "held"),
    Phase.CONFIRM: (domain.SELL, "deducted"),
    Phase.CANCEL: (domain.RELEASE, "restocked"),
    Phase.COMPENSATE: (domain.RESTOCK, "restocked"),
}

# Locking in SKU order prevents deadlocks between batches.
LOCK_STOCK = RowLockingQuery(
    "SELECT sku, on_hand, reserved, sold FROM products WHERE sku = ANY(:skus) ORDER BY sku",
    text_arrays("skus"),
    of="products",
)
UPDATE_STOCK = text(
    """
    UPDATE products SET on_hand = new.on_hand, reserved = new.reserved, sold = new.sold
      FROM unnest(:skus, :on_hand, :reserved, :sold) AS new (sku, on_hand, reserved, sold)
     WHERE products.sku = new.sku
    """
).bindparams(*text_arrays("skus"), *bigint_arrays("on_hand", "reserved", "sold"))
INSERT_DEDUCTIONS = text(
    """
    INSERT INTO deductions (transaction_id, status, lines)
    SELECT transaction_id, status, lines::jsonb
      FROM unnest(:transaction_ids, :statuses, :lines) AS new (transaction_id, status, lines)
    """
).bindparams(*text_arrays("transaction_ids", "statuses", "lines"))
UPDATE_DEDUCTIONS = text(
    """
    UPDATE deductions SET status = new.status
      FROM unnest(:transaction_ids, :statuses) AS new (transaction_id, status)
     WHERE deductions.transaction_id = new.transaction_id
    """
).bindparams(*text_arrays("transaction_ids", "statuses"))


@service.batch_action(DEDUCT_STOCK, labels=LABELS)
async def deduct_stock(batch: ActionBatch[DeductStock, StockDeducted]) -> list[Outcome]:
    """Lock the batch's products, move their stock in memory for each command in turn, and write all changes."""
    skus = {line.sku for item in batch.items for line in _lines(item)}
    rows, contended = await LOCK_STOCK.lock_rows(
        batch.connection, {"skus": list(skus)}, wait_for_locks=batch.wait_for_locks
    )
    before = {sku: Stock(*counters) for sku, *counters in rows}

    stock, applied = dict(before), []
    outcomes: list[Outcome] = []
    for item in batch.items:
        try:
            stock |= _move_stock(item, stock, contended)
        except DockyardError as error:
            outcomes.append(error)
        else:
            applied.append(item)
            outcomes.append(StockDeducted(lines=item.request.lines) if item.has_request else None)

    await _save_stock(batch.connection, {sku: new for sku, new in stock.items() if new != before[sku]})
    await _save_deductions(batch.connection, applied)
    return outcomes


@deduct_stock.find
async def find_deduction(tx: Transaction) -> StockDeducted | None:
    """Return what a transaction has deducted and not returned, once its idempotency record has been purged."""
    lines = await tx.session.scalar(
        select(Deduction.lines).filter_by(transaction_id=tx.id, status="deducted").with_for_update()
    )
    if lines is None or tx.step != DEDUCT_STOCK.name:
        return None
    return StockDeducted(lines=[Line(**line) for line in lines])


def _lines(item: Item) -> Sequence[Line]:
    return item.request.lines if item.has_request else item.result.lines


def _move_stock(item: Item, stock: dict[str, Stock], contended: Collection[str]) -> dict[str, Stock]:
    """Return the counters that one command changes. `contended` has the SKUs that other transactions have locked."""
    lines = _lines(item)
    if item.has_request:
        domain.validate_lines(lines)
        if item.tx.step != DEDUCT_STOCK.name:
            raise InvalidRequestError(f"a transaction deducts stock once, so its step must be {DEDUCT_STOCK.name}")
    for line in lines:
        if line.sku in contended:
            raise LockTimeoutError.for_row(line.sku)
    movement, _ = TRANSITIONS[item.phase]
    return domain.move(stock, lines, movement)


async def _save_stock(connection: Connection, changed: dict[str, Stock]) -> None:
    if changed:
        on_hand, reserved, sold = zip(*changed.values(), strict=True)
        values = {"skus": list(changed), "on_hand": on_hand, "reserved": reserved, "sold": sold}
        await connection.execute(UPDATE_STOCK, values)


async def _save_deductions(connection: Connection, items: Sequence[Item]) -> None:
    if new := [item for item in items if item.has_request]:
        lines = [_to_json(item.request.lines) for item in new]
        await connection.execute(INSERT_DEDUCTIONS, {**_status_columns(new), "lines": lines})
    if existing := [item for item in items if not item.has_request]:
        await connection.execute(UPDATE_DEDUCTIONS, _status_columns(existing))


def _status_columns(items: Sequence[Item]) -> dict[str, list[str]]:
    return {
        "transaction_ids": [item.tx.id for item in items],
        "statuses": [TRANSITIONS[item.phase][1] for item in items],
    }


def _to_json(lines: Sequence[Line]) -> str:
    return msgspec.json.encode([{"sku": line.sku, "quantity": line.quantity} for line in lines]).decode()
