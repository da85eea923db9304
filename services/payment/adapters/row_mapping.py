"""Conversion of a row of the `payments` table to a `Payment`.

The `card_token` column holds either a plain or an encrypted token.
"""

from datetime import datetime

from payment.domain import Payment, PaymentStatus
from shop.money import Money

COLUMNS = """
    payment_id, transaction_id, step, account_id, amount_minor, currency, card_token, status, created_at,
    decline_code, provider_reference, refund_requested, publish_result
"""


def payment_from_row(  # noqa: PLR0913, PLR0917  (one for each column)
    payment_id: str,
    transaction_id: str,
    step: str,
    account_id: str,
    amount_minor: int,
    currency: str,
    card: str,
    status: str,
    created_at: datetime,
    decline_code: str,
    provider_reference: str,
    refund_requested: bool,
    publish_result: bool,
) -> Payment:
    return Payment(
        payment_id,
        transaction_id,
        step,
        account_id,
        Money(amount_minor, currency),
        card,
        PaymentStatus(status),
        created_at,
        decline_code,
        provider_reference,
        refund_requested,
        publish_result,
    )
