"""The writes of the payment service: its step of a checkout, and opening an account.

Each function with an `ExternalCall` calls the payment provider, outside any transaction. Its `before` and `after` hooks
keep the payment's status and the ledger in step with it.
"""

import json
import math
from collections.abc import Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from datetime import timedelta

from opentelemetry.trace import Span
from sqlalchemy import delete, select
from sqlalchemy.dialects.postgresql import insert

from dockyard import (
    ActionLabels,
    ExecutionMode,
    ExternalCall,
    InvalidRequestError,
    PendingError,
    RejectedError,
    Transaction,
)
from dockyard.erasure import ErasureRequest
from dockyard.grpc import to_message
from dockyard.participant import ManualActionRequiredError
from dockyard.telemetry import child_span
from payment import domain
from payment.domain import PaymentStatus, derive_payment_id
from payment.models import Account, Payment, Posting
from payment.provider import ConfirmationRequiredError
from payment.service import card_decryptor, card_encryptor, provider, service
from shop import span_attributes
from shop.actions import CHARGE, CONFIRMATION_URL
from shop.envelope_encryption import DecryptionError, is_encrypted
from shop.expired_keys import refuse_expired_key
from shop.fields import CARD, CUSTOMER_ID, TEXT
from shop.money import Money
from shop.payment.v1.payment_pb2 import ChargeCard, Charged

LABELS = ActionLabels(
    done="card charged",
    compensated="charge refunded",
    held="card authorised",
    prepared="card authorised",
    confirmed="charge captured",
    cancelled="authorisation voided",
    while_held="funds held on the card",
    while_prepared="funds held on the card",
)


@service.external_action(CHARGE, labels=LABELS, group_commit=True, concurrent_attempts=True, http_client_only=True)
async def charge(call: ExternalCall, request: ChargeCard) -> Charged:
    with _provider_span("charge", call):
        return await _request_charge(call, request, capture=True)


@charge.try_
async def authorise(call: ExternalCall, request: ChargeCard) -> Charged:
    with _provider_span("authorise", call):
        return await _request_charge(call, request, capture=False)


@charge.confirm
async def capture(call: ExternalCall, charged: Charged) -> None:
    with _provider_span("capture", call):
        await provider().capture(charged)


@charge.cancel
async def void(call: ExternalCall, charged: Charged) -> None:
    with _provider_span("void", call):
        await provider().void(charged)


@charge.cancel_in_doubt
async def void_in_doubt(call: ExternalCall, request: ChargeCard) -> None:
    with _provider_span("void", call):
        await provider().void(_describe_charge(call, request))


@charge.compensate
async def refund(call: ExternalCall, charged: Charged) -> None:
    with _provider_span("refund", call):
        await provider().refund(charged)


@charge.poll
async def check_confirmation(call: ExternalCall, request: ChargeCard) -> Charged:
    charged = _describe_charge(call, request)
    with _provider_span("poll", call):
        if not await provider().is_confirmed(charged):
            raise _awaiting_confirmation(call.reference)
    return charged


@charge.cancel_pending
async def cancel_unconfirmed(call: ExternalCall, request: ChargeCard) -> None:
    """Cancel the charge. The framework then polls, and runs `refund` if the customer was faster."""
    with _provider_span("cancel", call):
        await provider().cancel(_describe_charge(call, request))


async def _request_charge(call: ExternalCall, request: ChargeCard, *, capture: bool) -> Charged:
    charged, token = _describe_charge(call, request), _decrypt_card(call, request.card)
    may_ask_customer = capture and bool(call.coordinator) and not request.cannot_wait
    try:
        charged.provider_reference = await provider().charge(
            charged, token, capture=capture, may_ask_customer=may_ask_customer, is_retry=call.is_retry
        )
    except ConfirmationRequiredError as required:
        raise _awaiting_confirmation(required.charge_id, required.within_seconds, required.url) from None
    return charged


def _awaiting_confirmation(charge_id: str, within_seconds: float = math.inf, url: str = "") -> PendingError:
    return PendingError(
        "the customer's confirmation of the payment",
        timeout=timedelta(seconds=min(service.settings.confirmation_timeout_seconds, within_seconds)),
        reference=charge_id,
        details={CONFIRMATION_URL: url} if url else {},
        retry_after_seconds=service.settings.confirmation_poll_seconds,
    )


async def charge_directly(request: ChargeCard, *, transaction_id: str | None, key: str | None = None) -> Charged:
    """Charge a plain card token outside a checkout. The stored request has only the encrypted token."""
    owner_id = charge.transaction_id_for(key) if transaction_id is None and key is not None else transaction_id
    card = card_encryptor().encrypt(request.card, owner_id or "")
    encrypted = ChargeCard(account_id=request.account_id, amount=request.amount, card=card)
    # Each encryption gives another text, so a retry is recognised by the plain request.
    return await charge(encrypted, transaction_id=transaction_id, key=key, fingerprint=request)


def _describe_charge(call: ExternalCall, request: ChargeCard) -> Charged:
    payment_id = derive_payment_id(call.transaction_id, call.step)
    return Charged(
        payment_id=payment_id, amount=request.amount, account_id=request.account_id, provider_reference=call.reference
    )


def _decrypt_card(call: ExternalCall, card: str) -> str:
    """Return the plain card token. This is the only place where one is decrypted."""
    try:
        return card_decryptor().decrypt(card, call.transaction_id) if is_encrypted(card) else card
    except DecryptionError as error:
        # An earlier attempt may have had a key that has since been removed.
        error_class = ManualActionRequiredError if call.is_retry else RejectedError
        raise error_class(f"cannot decrypt the card token: {error}", code="card-decryption-failed") from error


def _provider_span(operation: str, call: ExternalCall) -> AbstractContextManager[Span]:
    """Open one tracing span for a call to the payment provider, including its retries."""
    return child_span(f"psp {operation}", attributes={span_attributes.TRANSACTION_ID: call.transaction_id})


@charge.before
async def add_payment(tx: Transaction, request: ChargeCard) -> None:
    amount = Money(request.amount.minor_units, request.amount.currency)
    if amount.minor_units <= 0:
        raise InvalidRequestError(f"amount must be positive, not {amount.minor_units}")
    CARD.check("card", request.card)
    await refuse_expired_key(tx, Payment.transaction_id)
    payment = Payment(
        payment_id=derive_payment_id(tx.id, tx.step),
        transaction_id=tx.id,
        step=tx.step,
        account_id=CUSTOMER_ID.check("account_id", request.account_id),
        amount_minor=amount.minor_units,
        currency=amount.currency,
        status=PaymentStatus.CHARGING if tx.mode is ExecutionMode.IMMEDIATE else PaymentStatus.AUTHORISING,
        created_at=tx.now,
    )
    tx.session.add(payment)


@charge.on_pending
async def record_unconfirmed(tx: Transaction, _: PendingError) -> None:
    await _set_status(tx, PaymentStatus.UNCONFIRMED)


@charge.after
async def record_verdict(tx: Transaction, outcome: Charged | RejectedError) -> None:
    if isinstance(outcome, RejectedError):
        is_voided = outcome.code in domain.VOIDED_CODES
        payment = await _set_status(tx, PaymentStatus.VOIDED if is_voided else PaymentStatus.DECLINED)
        payment.decline_code = outcome.code
    else:
        is_final = tx.mode is ExecutionMode.IMMEDIATE
        payment = await _set_status(tx, PaymentStatus.CHARGED if is_final else PaymentStatus.AUTHORISED)
        payment.provider_reference = outcome.provider_reference
        _check_result(payment, outcome)


def _check_result(payment: Payment, charged: Charged) -> None:
    """Refuse a result that an operator has mistyped. A later capture or refund would use it."""
    expected = payment.payment_id, payment.account_id, payment.amount_minor, payment.currency
    given = charged.payment_id, charged.account_id, charged.amount.minor_units, charged.amount.currency
    if given != expected or not charged.provider_reference:
        amount = {"minor_units": payment.amount_minor, "currency": payment.currency}
        result = {"payment_id": payment.payment_id, "account_id": payment.account_id, "amount": amount}
        example = json.dumps(result | {"provider_reference": ""})
        raise InvalidRequestError(f"the result must be {example}, with the provider's id of the charge filled in")


@capture.before
async def start_capture(tx: Transaction, _: Charged) -> None:
    await _set_status(tx, PaymentStatus.CAPTURING)


@capture.after
async def record_capture(tx: Transaction, _: Charged) -> None:
    await _set_status(tx, PaymentStatus.CHARGED)


@void.before
@void_in_doubt.before
async def start_void(tx: Transaction, _: object) -> None:
    await _set_status(tx, PaymentStatus.VOIDING)


@void.after
@void_in_doubt.after
async def record_void(tx: Transaction, _: object) -> None:
    await _set_status(tx, PaymentStatus.VOIDED)


@refund.before
async def start_refund(tx: Transaction, _: Charged) -> None:
    await _set_status(tx, PaymentStatus.REFUNDING)


@refund.after
async def record_refund(tx: Transaction, _: Charged) -> None:
    await _set_status(tx, PaymentStatus.REFUNDED)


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


@charge.prefetch
async def load_payments(tx: Transaction, steps: Sequence[tuple[str, str]]) -> Sequence[Payment]:
    payment_ids = [derive_payment_id(transaction_id, step) for transaction_id, step in steps]
    query = select(Payment).where(Payment.payment_id.in_(payment_ids)).order_by(Payment.payment_id).with_for_update()
    return (await tx.session.scalars(query)).all()


@charge.find
async def find_charge(tx: Transaction) -> Charged | None:
    """Find the charge of an order that is cancelled after the framework has purged the charge's result."""
    payment = await tx.session.get(Payment, derive_payment_id(tx.id, tx.step))
    return to_message(Charged, payment) if payment is not None and payment.status == PaymentStatus.CHARGED else None


@dataclass(frozen=True)
class OpenAccount:
    account_id: str
    name: str


@service.command()
async def open_account(tx: Transaction, request: OpenAccount) -> None:
    """Create or rename a customer's account."""
    await tx.session.execute(
        insert(Account)
        .values(account_id=CUSTOMER_ID.check("account_id", request.account_id), name=TEXT.check("name", request.name))
        .on_conflict_do_update(index_elements=[Account.account_id], set_={"name": request.name})
    )


@service.erasure()
async def erase_account_name(tx: Transaction, request: ErasureRequest) -> None:
    """Erase the name of a customer's account. The payments and the ledger have only its id, and are kept."""
    await tx.session.execute(delete(Account).filter_by(account_id=request.subject))
