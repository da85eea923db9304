"""The payment service's step of a checkout: the charge and its refund, and then try, confirm and cancel.

Each function calls the payment provider, outside any transaction. `bookkeeping` records what they do.
For a free order, each function succeeds without a call, so no coordination mode has to skip the step.
"""

import math
from datetime import timedelta

from dockyard import ExternalCall, PendingError, RejectedError
from dockyard.participant import ManualActionRequiredError
from payment.domain import derive_payment_id, is_free
from payment.labels import LABELS
from payment.provider import ConfirmationRequiredError
from payment.service import card_decryptor, provider, service
from payment.tracing import provider_span
from shop.actions import CHARGE, CONFIRMATION_URL
from shop.envelope_encryption import DecryptionError, is_encrypted
from shop.payment.v1.payment_pb2 import ChargeCard, Charged


@service.external_action(
    CHARGE,
    labels=LABELS,
    # For speed, the bookkeeping of the charges that arrive together shares a transaction.
    group_commit=True,
    # The provider recognises a key that is still in progress, so a retry after a crash need not wait.
    concurrent_attempts=True,
    # Every call goes through the service's HTTP client, so an abort can drop a charge that was never sent.
    service_clients_only=True,
)
async def charge(call: ExternalCall, request: ChargeCard) -> Charged:
    if is_free(request):
        return Charged(amount=request.amount, account_id=request.account_id)

    with provider_span("charge", call):
        return await _request_charge(call, request, capture=True)


@charge.compensate
async def refund(call: ExternalCall, charged: Charged) -> None:
    if is_free(charged):
        return

    with provider_span("refund", call):
        await provider().refund(charged)


@charge.try_
async def authorise(call: ExternalCall, request: ChargeCard) -> Charged:
    if is_free(request):
        return Charged(amount=request.amount, account_id=request.account_id)

    with provider_span("authorise", call):
        return await _request_charge(call, request, capture=False)


@charge.confirm
async def capture(call: ExternalCall, charged: Charged) -> None:
    if is_free(charged):
        return

    with provider_span("capture", call):
        await provider().capture(charged)


@charge.cancel
async def void(call: ExternalCall, charged: Charged) -> None:
    if is_free(charged):
        return

    with provider_span("void", call):
        await provider().void(charged)


@charge.cancel_in_doubt
async def void_in_doubt(call: ExternalCall, request: ChargeCard) -> None:
    if is_free(request):
        return

    with provider_span("void", call):
        await provider().void(describe_charge(call, request))


async def _request_charge(call: ExternalCall, request: ChargeCard, *, capture: bool) -> Charged:
    charged = describe_charge(call, request)
    token = _decrypt_card(call, request.card)
    may_ask_customer = capture and bool(call.coordinator) and not request.cannot_wait

    try:
        charged.provider_reference = await provider().charge(
            charged,
            token,
            capture=capture,
            may_ask_customer=may_ask_customer,
            is_retry=call.is_retry,
        )
    except ConfirmationRequiredError as required:
        raise awaiting_confirmation(
            required.charge_id, required.within_seconds, required.url
        ) from None
    return charged


def awaiting_confirmation(
    charge_id: str, within_seconds: float = math.inf, url: str = ""
) -> PendingError:
    timeout_seconds = min(service.settings.confirmation_timeout_seconds, within_seconds)
    return PendingError(
        "the customer's confirmation of the payment",
        timeout=timedelta(seconds=timeout_seconds),
        reference=charge_id,
        details={CONFIRMATION_URL: url} if url else {},
        retry_after_seconds=service.settings.confirmation_poll_seconds,
    )


def describe_charge(call: ExternalCall, request: ChargeCard) -> Charged:
    payment_id = derive_payment_id(call.transaction_id, call.step)
    return Charged(
        payment_id=payment_id,
        amount=request.amount,
        account_id=request.account_id,
        provider_reference=call.reference,
    )


def _decrypt_card(call: ExternalCall, card: str) -> str:
    """Return the plain card token. This is the only place where one is decrypted."""
    if not is_encrypted(card):
        return card

    try:
        return card_decryptor().decrypt(card, call.transaction_id)
    except DecryptionError as error:
        # An earlier attempt may have had a key that has since been removed.
        error_class = ManualActionRequiredError if call.is_retry else RejectedError
        raise error_class(
            f"cannot decrypt the card token: {error}", code="card-decryption-failed"
        ) from error
