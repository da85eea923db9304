"""A charge that waits for its customer's confirmation (3-D Secure). `webhooks` ends the wait early."""

from dockyard import ExternalCall
from payment.checkout_step import awaiting_confirmation, charge, describe_charge
from payment.service import provider
from payment.tracing import provider_span
from shop.payment.v1.payment_pb2 import ChargeCard, Charged


@charge.poll
async def check_confirmation(call: ExternalCall, request: ChargeCard) -> Charged:
    charged = describe_charge(call, request)
    with provider_span("poll", call):
        if not await provider().is_confirmed(charged):
            raise awaiting_confirmation(call.reference)
    return charged


@charge.cancel_pending
async def cancel_unconfirmed(call: ExternalCall, request: ChargeCard) -> None:
    """Cancel the charge. The framework then polls, and runs `refund` if the customer was faster."""
    with provider_span("cancel", call):
        await provider().cancel(describe_charge(call, request))
