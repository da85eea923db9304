"""The default store for carts: one PostgreSQL row per cart."""

from collections.abc import AsyncGenerator, Callable
from datetime import timedelta

import msgspec
from sqlalchemy import delete, func, select, text
from sqlalchemy.dialects.postgresql import insert

from cart.domain import Cart
from cart.models import CartRow
from cart.service import service
from cart.store import SUMMARY_RETENTION_FACTOR, CartKey, Consistency, check_cart_count
from dockyard import Transaction

PURGE_BATCH_SIZE = 1000

# Keeps the fields of `Cart.summarise`.
EXPIRE_CARTS = text(
    """
    UPDATE carts
       SET is_expired = true, state = jsonb_build_object('version', state->'version', 'order_id', state->'order_id')
     WHERE (customer_id, cart_id) IN (
           SELECT customer_id, cart_id FROM carts WHERE NOT is_expired AND edited_at < :before
            LIMIT :limit FOR UPDATE SKIP LOCKED)
    """
)
DELETE_SUMMARIES = text(
    """
    DELETE FROM carts
     WHERE (customer_id, cart_id) IN (
           SELECT customer_id, cart_id FROM carts WHERE is_expired AND edited_at < :before
            LIMIT :limit FOR UPDATE SKIP LOCKED)
    """
)


class PostgresCartStore:
    """A `CartStore` that updates under a row lock. Every read returns the latest write, at any `consistency`."""

    is_replicated = False

    async def load(self, key: CartKey, consistency: Consistency) -> Cart:
        async with service.session() as session:
            row = await session.get(CartRow, key)
            return _to_cart(row) if row else Cart()

    async def update(
        self, key: CartKey, change: Callable[[Cart], Cart], consistency: Consistency
    ) -> Cart:
        # The update that changes nothing locks an existing row.
        upsert = insert(CartRow).values(**key._asdict(), state={})
        upsert = upsert.on_conflict_do_update(
            index_elements=key._fields, set_={"state": CartRow.state}
        )

        async with service.transaction() as tx:
            rows = await tx.session.scalars(upsert.returning(CartRow))
            row = rows.one()

            cart = change(_to_cart(row))
            if row.is_expired or not row.state:
                await _check_cart_count(tx, key)

            row.state = msgspec.to_builtins(cart)
            row.edited_at = tx.now
            row.is_expired = False
        return cart

    async def delete_customer(self, tx: Transaction, customer_id: str) -> None:
        await tx.session.execute(delete(CartRow).where(CartRow.customer_id == customer_id))


async def purge_carts() -> AsyncGenerator[int]:
    """Expire abandoned carts and delete old summaries, in batches. Yield the size of each batch."""
    retention = timedelta(days=service.settings.cart_retention_days)

    for statement, age in (
        (EXPIRE_CARTS, retention),
        (DELETE_SUMMARIES, SUMMARY_RETENTION_FACTOR * retention),
    ):
        count = PURGE_BATCH_SIZE
        while count == PURGE_BATCH_SIZE:
            async with service.transaction() as tx:
                params = {"before": tx.now - age, "limit": PURGE_BATCH_SIZE}
                count = await tx.connection.count(statement, params)
            yield count


async def _check_cart_count(tx: Transaction, key: CartKey) -> None:
    # With this lock, concurrent new carts of one customer count each other.
    lock_id = func.hashtextextended(key.customer_id, 0)
    await tx.session.execute(select(func.pg_advisory_xact_lock(lock_id)))

    others = select(func.count()).where(
        CartRow.customer_id == key.customer_id,
        CartRow.cart_id != key.cart_id,
        ~CartRow.is_expired,
        CartRow.state["order_id"].astext == "",
    )
    result = await tx.session.execute(others)
    check_cart_count(result.scalar_one(), service.settings.max_carts_per_customer)


def _to_cart(row: CartRow) -> Cart:
    cart = msgspec.convert(row.state, Cart)
    return cart.expire() if row.is_expired else cart
