"""The hook that makes the checkout's step faster under load. The step is correct without it."""

from collections.abc import Sequence

from sqlalchemy import select

from dockyard import Transaction
from payment.checkout_step import charge
from payment.domain import derive_payment_id
from payment.models import Payment


@charge.prefetch
async def load_payments(tx: Transaction, steps: Sequence[tuple[str, str]]) -> Sequence[Payment]:
    """Lock and load, with one query, the payments of all `bookkeeping` hooks that share a transaction."""
    payment_ids = [derive_payment_id(transaction_id, step) for transaction_id, step in steps]
    query = (
        select(Payment)
        .where(Payment.payment_id.in_(payment_ids))
        .order_by(Payment.payment_id)
        .with_for_update()
    )
    payments = await tx.session.scalars(query)
    return payments.all()
