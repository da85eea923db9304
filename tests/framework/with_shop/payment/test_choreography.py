"""A test of the payment service's step in a choreographed checkout, against the provider simulator."""

import httpx

from payment.checkout_step import charge
from payment.domain import derive_payment_id
from payment.main import service
from payment.service import MIGRATIONS
from shop.actions import CHARGE
from shop.choreography import CHOREOGRAPHED_CHECKOUT, PaymentRefunded
from shop.money import Money
from tests.framework.with_shop.payment.api_harness import serve_payment
from tests.framework.with_shop.payment.api_requests import provider_net_amounts
from tests.support.checkout_event_helpers import make_checkout
from tests.support.event_delivery import deliver, read_outbox
from tests.support.temp_databases import DatabaseFactory

CHECKOUTS = CHOREOGRAPHED_CHECKOUT.topic
(STEP,) = (step for step in CHOREOGRAPHED_CHECKOUT.steps if step.action is CHARGE)


def trigger(order_id: str, card: str, minor_units: int = 4900) -> tuple[str, object]:
    checkout = make_checkout(amount=Money(minor_units, "EUR"), card=card)
    return order_id, CHOREOGRAPHED_CHECKOUT.action_trigger(STEP)(checkout)


async def test_checkout_events_charge_and_refund(
    make_database: DatabaseFactory, psp: httpx.AsyncClient
) -> None:
    async with serve_payment(
        await make_database("payment", MIGRATIONS), str(psp.base_url), recovery_min_age_seconds=0
    ):
        negative = trigger("o3", "tok_ok", minor_units=-1)
        await deliver(
            service, CHECKOUTS, trigger("o1", "tok_ok"), trigger("o2", "tok_declined"), negative
        )
        await charge.recover()
        events = dict(await read_outbox(service, CHECKOUTS))
        assert (events["o1"].payment_id, events["o1"].checkout.card) == (
            derive_payment_id("o1", "charge"),
            "",
        )
        assert (events["o2"].code, events["o3"].code) == ("card-declined", "invalid-request")
        assert await provider_net_amounts(psp) == [4900]

        rejected, _ = CHOREOGRAPHED_CHECKOUT.compensation_triggers(STEP)
        await deliver(service, CHECKOUTS, ("o1", rejected(code="no-capacity", message="")))
        await charge.recover()
        _, refunded = (await read_outbox(service, CHECKOUTS))[-1]
        assert (type(refunded), refunded.code) == (PaymentRefunded, "no-capacity")
        assert await provider_net_amounts(psp) == [0]
