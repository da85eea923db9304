"""The write side of CQRS: the commands that place and cancel an order, and the subscriber that marks it as shipped.

Each loads or creates an `Order`, and calls one of its methods. The events that the order records are stored when `tx`
commits. No rule is checked against the read model, which may lag. `read/projection.py` has the read side.

The APIs call the commands through `api/ordering.py`, which adds the limits and the idempotency key.
"""

import logging
from dataclasses import dataclass
from datetime import UTC

from opentelemetry import trace

from dockyard import InvalidRequestError, RejectedError, Transaction
from dockyard.telemetry import record_error
from order.checkout import modes
from order.checkout.cancellation import CANCELLATION, CancellationInput
from order.checkout.coordinator import sagas
from order.checkout.orchestrated import build_checkout
from order.domain import Order, OrderRequest
from order.limits.customers import admit_order, lock_customer
from order.products.catalogue import get_prices
from order.service import service
from shop.events.v1.events_pb2 import ShipmentDispatched
from shop.topics import SHIPMENTS

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NewOrder:
    """An order to store. `card` is the card token, encrypted for the payment service and bound to this order."""

    order_id: str
    request: OrderRequest
    card: str


@dataclass(frozen=True, slots=True)
class CancelRequest:
    order_id: str
    reason: str


@dataclass(frozen=True, slots=True)
class OrderVersion:
    """An order's version after a command. It is stored with the idempotency key, so it holds no personal data."""

    order_id: str
    version: int


# `refuse_concurrent` refuses a retry while its first request still runs. `group_commit` is for speed: see `tuning.py`.
@service.command(refuse_concurrent=True, group_commit=True)
async def place_order(tx: Transaction, new: NewOrder) -> OrderVersion:
    """Store an order and start its checkout, in one commit."""
    # A retry does not get here, so it finds its order even if the mode has been turned off since.
    _check_mode(new.request.coordination)

    prices = await get_prices(tx, [line.sku for line in new.request.lines])
    order = Order.place(new.order_id, new.request, prices, tx.now)
    await admit_order(tx, order)
    tx.add(order)

    if order.is_decided:
        # No checkout starts, so no step span would show the rejection.
        record_error(trace.get_current_span(), RejectedError(order.reason, code=order.reason))
    else:
        modes.start_checkout(tx, order, build_checkout(order, new.card))
    return OrderVersion(order.id, order.version)


def _check_mode(mode: str) -> None:
    allowed = service.settings.allowed_modes
    if mode not in allowed:
        requirement = f"must be one of {', '.join(sorted(allowed))}"
        message = f"coordination {requirement}: the order service's setting COORDINATION_MODES does not list {mode}"
        raise InvalidRequestError(
            message, code="coordination-not-allowed", fields={"coordination": requirement}
        )


# With `ordering_key`, the requests to cancel one order take turns, and so do not conflict.
@service.command(ordering_key=lambda request: request.order_id, refuse_concurrent=True)
async def cancel_order(tx: Transaction, request: CancelRequest) -> OrderVersion:
    """Start a cancellation saga for a confirmed order. A pending order's checkout compensates itself."""
    order = await modes.load_to_cancel(tx, request.order_id)
    if order.request_cancel(request.reason, tx.now):
        if order.is_decided:
            customer = await lock_customer(tx, order.customer_id)
            customer.add_unfinished(tx, order)

            # A customer may ask again after a rejected cancellation, so the version is part of the saga's id.
            saga_id = f"{order.id}/cancel/{order.version}"
            sagas.start(tx, CANCELLATION, saga_id, CancellationInput())
        else:
            await modes.abort_checkout(tx, order, request.reason)

    return OrderVersion(order.id, order.version)


@service.subscribe(SHIPMENTS, ShipmentDispatched)
async def mark_shipped(tx: Transaction, event: ShipmentDispatched) -> None:
    order = await tx.load(Order, event.order_id)
    try:
        order.ship(event.shipment_id, event.at.ToDatetime(tzinfo=UTC))
    except RejectedError as error:
        extra = {"order_id": order.id, "code": error.code}
        log.warning("shipment dispatched for an order that is not confirmed", extra=extra)
