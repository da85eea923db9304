"""The hooks that update a payment's status and the ledger, in a transaction before and after each provider call.

A free order has no payment, so the hooks record nothing for it.
"""

import json

from dockyard import ExecutionMode, PendingError, RejectedError, Transaction
from dockyard.grpc import to_message
from payment import domain
from payment.checkout_step import capture, charge, refund, void, void_in_doubt
from payment.domain import PaymentStatus, derive_payment_id, is_free
from payment.models import Payment, Posting
from shop.expired_keys import refuse_expired_key
from shop.fields import CARD, CUSTOMER_ID, invalid_field_error
from shop.money import Money
from shop.payment.v1.payment_pb2 import ChargeCard, Charged


@charge.before
async def add_payment(tx: Transaction, request: ChargeCard) -> None:
    amount = Money(request.amount.minor_units, request.amount.currency)
    if is_free(request):
        return

    if amount.minor_units < 0:
        raise invalid_field_error(
            "amount.minor_units", f"must be 0 or more, not {amount.minor_units}"
        )
    CARD.check("card", request.card)
    await refuse_expired_key(tx, Payment.transaction_id)

    is_final = tx.mode is ExecutionMode.IMMEDIATE
    payment = Payment(
        payment_id=derive_payment_id(tx.id, tx.step),
        transaction_id=tx.id,
        step=tx.step,
        account_id=CUSTOMER_ID.check("account_id", request.account_id),
        amount_minor=amount.minor_units,
        currency=amount.currency,
        status=PaymentStatus.CHARGING if is_final else PaymentStatus.AUTHORISING,
        created_at=tx.now,
    )
    tx.session.add(payment)


@charge.on_pending
async def record_unconfirmed(tx: Transaction, _: PendingError) -> None:
    await _set_status(tx, PaymentStatus.UNCONFIRMED)


@charge.after
async def record_verdict(tx: Transaction, outcome: Charged | RejectedError) -> None:
    if await _has_no_payment(tx, outcome):
        return

    if isinstance(outcome, RejectedError):
        is_voided = outcome.code in domain.VOIDED_CODES
        status = PaymentStatus.VOIDED if is_voided else PaymentStatus.DECLINED
        payment = await _set_status(tx, status)
        payment.decline_code = outcome.code
    else:
        is_final = tx.mode is ExecutionMode.IMMEDIATE
        status = PaymentStatus.CHARGED if is_final else PaymentStatus.AUTHORISED
        payment = await _set_status(tx, status)
        payment.provider_reference = outcome.provider_reference
        _check_result(payment, outcome)


@capture.before
async def start_capture(tx: Transaction, charged: Charged) -> None:
    if not is_free(charged):
        await _set_status(tx, PaymentStatus.CAPTURING)


@capture.after
async def record_capture(tx: Transaction, charged: Charged) -> None:
    if not is_free(charged):
        await _set_status(tx, PaymentStatus.CHARGED)


@void.before
@void_in_doubt.before
async def start_void(tx: Transaction, authorisation: ChargeCard | Charged) -> None:
    if not is_free(authorisation):
        await _set_status(tx, PaymentStatus.VOIDING)


@void.after
@void_in_doubt.after
async def record_void(tx: Transaction, authorisation: ChargeCard | Charged) -> None:
    if not is_free(authorisation):
        await _set_status(tx, PaymentStatus.VOIDED)


@refund.before
async def start_refund(tx: Transaction, charged: Charged) -> None:
    if not is_free(charged):
        await _set_status(tx, PaymentStatus.REFUNDING)


@refund.after
async def record_refund(tx: Transaction, charged: Charged) -> None:
    if not is_free(charged):
        await _set_status(tx, PaymentStatus.REFUNDED)


@charge.find
async def find_charge(tx: Transaction) -> Charged | None:
    """Find the charge of an order that is cancelled after the framework has purged the charge's result."""
    payment = await tx.session.get(Payment, derive_payment_id(tx.id, tx.step))
    if payment is None or payment.status != PaymentStatus.CHARGED:
        return None
    return to_message(Charged, payment)


async def _has_no_payment(tx: Transaction, outcome: Charged | RejectedError) -> bool:
    """Return whether an outcome is that of a free order.

    The outcome alone does not tell: a rejection has no amount, and an operator may omit the amount of a real charge.
    """
    if isinstance(outcome, Charged) and not is_free(outcome):
        return False
    return await tx.session.get(Payment, derive_payment_id(tx.id, tx.step)) is None


async def _set_status(tx: Transaction, status: PaymentStatus) -> Payment:
    """Change the status of the step's payment, and post a ledger entry if money has moved."""
    payment = await tx.session.get_one(Payment, derive_payment_id(tx.id, tx.step))
    entry = domain.transition(PaymentStatus(payment.status), status, payment.account_id)
    payment.status = status

    if entry is not None:
        tx.session.add_all(
            Posting(
                entry_id=f"{payment.payment_id}/{entry.memo}",
                account=account,
                amount_minor=sign * payment.amount_minor,
                currency=payment.currency,
                memo=entry.memo,
                payment_id=payment.payment_id,
            )
            for account, sign in ((entry.debit, 1), (entry.credit, -1))
        )
    return payment


def _check_result(payment: Payment, charged: Charged) -> None:
    """Refuse a result that an operator has mistyped. A later capture or refund would use it."""
    expected = payment.payment_id, payment.account_id, payment.amount_minor, payment.currency
    given = (
        charged.payment_id,
        charged.account_id,
        charged.amount.minor_units,
        charged.amount.currency,
    )

    if given != expected or not charged.provider_reference:
        amount = {"minor_units": payment.amount_minor, "currency": payment.currency}
        result = {
            "payment_id": payment.payment_id,
            "account_id": payment.account_id,
            "amount": amount,
        }
        example = json.dumps(result | {"provider_reference": ""})
        raise invalid_field_error(
            "result", f"must be {example}, with the provider's id of the charge filled in"
        )
