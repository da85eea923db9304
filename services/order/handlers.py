"""The write side: placing, cancelling and shipping orders. The REST and gRPC APIs call `place` and `cancel`."""

import logging
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from datetime import UTC
from typing import NamedTuple

from opentelemetry import trace
from sqlalchemy import select

from dockyard import (
    ConflictError,
    IdempotencyKeyReusedError,
    InDoubtError,
    InvalidRequestError,
    RejectedError,
    Transaction,
)
from dockyard.auth import current_caller
from dockyard.participant import CommandResult
from dockyard.telemetry import record_error
from order import choreography, naive
from order.admission import order_rate, slots
from order.catalogue import catalogue, get_prices, load_products
from order.choreography import checkouts
from order.customers import CustomerLimitError, lock_customer, lock_customers
from order.domain import (
    CANCEL_REQUESTED,
    CHOREOGRAPHED,
    NAIVE,
    ORDER_ID_PREFIX,
    TWO_PHASE,
    Order,
    OrderRequest,
    OrderStatus,
)
from order.models import OrderRow, Product
from order.ownership import get_accessible_order
from order.saga import CANCELLATION, CHECKOUT_SAGAS, CancellationInput, CheckoutInput, sagas
from order.service import orders, service
from shop import span_attributes
from shop.envelope_encryption import EnvelopeEncryptor
from shop.events.v1.events_pb2 import ShipmentDispatched
from shop.topics import SHIPMENTS

log = logging.getLogger(__name__)

card_encryptor = service.resource(
    lambda context: EnvelopeEncryptor(service.settings.card_public_key, context.clock.monotonic)
)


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


class Placement(NamedTuple):
    """A placed order. `is_replay` is true if an earlier request with the same idempotency key has placed it."""

    order: Order
    is_replay: bool


def use_order_quota(key: str) -> AbstractAsyncContextManager[Mapping[str, str]]:
    """Count the order that a block places against the caller's rate limit. A retry does not count as an order."""
    return service.rate_limited(order_rate(), current_caller().id, is_replay=lambda: place_order.find_result(key))


async def place(request: OrderRequest, card_token: str, key: str, wait_seconds: float) -> Placement:
    """Store a new order, wait up to `wait_seconds` for its checkout to end, and return its latest state.

    An order that waits for its customer is returned at once. A retry with the same idempotency key returns the original
    order.

    Raises:
        InvalidRequestError: If the order uses a coordination mode that is disabled.
        ConflictError: If the customer is being erased.
        IdempotencyKeyReusedError: If the key was used for another order. `details` has its id once it is stored.
        OverloadedError: If admission control or one of the customer's limits rejects the request. Nothing was stored.
    """
    _check_coordination(request.coordination)
    deadline = service.context.clock.monotonic() + wait_seconds
    await catalogue().ensure_loaded([line.sku for line in request.lines])
    order_id = service.context.ids.new(ORDER_ID_PREFIX)
    new = NewOrder(order_id, request, card_encryptor().encrypt(card_token, order_id))
    result = await _admit_and_store(new, key, fingerprint=(request, card_token))
    order = await _wait_for_outcome(result, lambda order: not (order.is_in_progress and wait_seconds), deadline)
    return Placement(order, result.replayed)


def _check_coordination(coordination: str) -> None:
    if coordination == NAIVE and not service.settings.allow_naive:
        raise InvalidRequestError(
            "naive checkouts lose money and are not allowed here: "
            "`dockyard up --set order.allow_naive=true` or the setting ALLOW_NAIVE allows them",
            code="naive-not-allowed",
        )
    if coordination == TWO_PHASE and not service.settings.is_two_phase_allowed:
        raise InvalidRequestError(
            "two-phase checkouts lock products and are not allowed here: the setting ALLOW_TWO_PHASE allows them",
            code="twophase-not-allowed",
        )


async def _admit_and_store(new: NewOrder, key: str, fingerprint: object) -> CommandResult[OrderVersion]:
    """Store an order under an admission slot. A duplicate, failed or cancelled request frees the slot at once."""
    holds_slot = False
    await service.admission.acquire(new.order_id, is_replay=lambda: place_order.find_result(key))
    try:
        result = await place_order.execute(new, key=key, fingerprint=fingerprint)
        holds_slot = not result.replayed
        return result
    except IdempotencyKeyReusedError as error:
        if (original := await place_order.find_result(key)) is None:
            raise
        raise IdempotencyKeyReusedError(error.message, details={"order_id": original.value.order_id}) from error
    except CustomerLimitError as error:
        raise error.refusal from None
    except InDoubtError:
        # The order may have been stored. If it was not, the slot expires.
        holds_slot = True
        raise
    finally:
        if not holds_slot:
            service.admission.release(new.order_id)


@service.command(reject_concurrent=True, group_commit=True)
async def place_order(tx: Transaction, new: NewOrder) -> OrderVersion:
    """Store an order and start its checkout, in one commit."""
    customer = await lock_customer(tx, new.request.customer_id)
    if customer.erasure_id:
        raise ConflictError("your data is being erased; order again afterwards", code="erasure-in-progress")
    customer.check_limits(tx.now)
    prices = await get_prices(tx, [line.sku for line in new.request.lines])
    order = Order.place(new.order_id, new.request, prices, tx.now)
    tx.add(order)
    tx.after_commit(lambda: slots().release_when_settled(order.id))
    if order.is_decided:
        # No checkout starts, so no step span would show the rejection.
        record_error(trace.get_current_span(), RejectedError(order.reason, code=order.reason))
    else:
        customer.add_unfinished(tx, order)
        _start_checkout(tx, order, new.card)
    return OrderVersion(order.id, order.version)


def _start_checkout(tx: Transaction, order: Order, card: str) -> None:
    if order.coordination == CHOREOGRAPHED:
        choreography.start_checkout(tx, order, card)
    elif order.coordination == NAIVE:
        naive.start_checkout(tx, order, card)
    else:
        sagas.start(tx, CHECKOUT_SAGAS[order.coordination], order.id, CheckoutInput.of(order, card))


@place_order.prefetch
async def load_customers_and_products(tx: Transaction, group: Sequence[NewOrder]) -> Sequence[Product]:
    await lock_customers(tx, [new.request.customer_id for new in group])
    return await load_products(tx, {line.sku for new in group for line in new.request.lines})


@place_order.keep_keys
async def are_pending(tx: Transaction, placed: Sequence[OrderVersion]) -> list[bool]:
    """Keep an order's key until the read model shows it as decided, so that a late retry places no second order."""
    order_ids = [order.order_id for order in placed]
    query = select(OrderRow.order_id).where(
        OrderRow.order_id.in_(order_ids), OrderRow.status != OrderStatus.PENDING.value
    )
    decided = set(await tx.session.scalars(query))
    return [order_id not in decided for order_id in order_ids]


async def cancel(order_id: str, reason: str, key: str, wait_seconds: float) -> Order:
    """Record a request to cancel an order, wait up to `wait_seconds` for its outcome, and return the order.

    Raises:
        NotFoundError: If the order is missing or the caller may not access it.
    """

    def is_resolved(order: Order) -> bool:
        return order.status is OrderStatus.CANCELLED or (order.is_decided and not order.cancel_requested)

    deadline = service.context.clock.monotonic() + wait_seconds
    # An order's customer never changes, so the check can come before the command, which locks the order.
    caller = current_caller().subject
    if (await get_accessible_order(order_id)).customer_id != caller:
        log.info("cancellation requested by staff", extra={"order_id": order_id, "caller": caller})
    result = await cancel_order.execute(CancelRequest(order_id, reason), key=key)
    return await _wait_for_outcome(result, lambda order: is_resolved(order) or not wait_seconds, deadline)


@service.command(ordering_key=lambda request: request.order_id, reject_concurrent=True)
async def cancel_order(tx: Transaction, request: CancelRequest) -> OrderVersion:
    """Start a cancellation saga for a confirmed order. A pending order's checkout compensates itself."""
    await checkouts.lock(tx, request.order_id)
    order = await tx.load(Order, request.order_id)
    if order.request_cancel(request.reason, tx.now):
        if order.is_decided:
            (await lock_customer(tx, order.customer_id)).add_unfinished(tx, order)
            # A customer may ask again after a rejected cancellation, so the version is part of the saga's id.
            sagas.start(tx, CANCELLATION, f"{order.id}/cancel/{order.version}", CancellationInput())
        elif order.coordination in CHECKOUT_SAGAS:
            await sagas.abort(tx, order.id, CANCEL_REQUESTED, request.reason)
        elif order.coordination == CHOREOGRAPHED:
            await checkouts.abort(tx, order.id, CANCEL_REQUESTED, request.reason)
    return OrderVersion(order.id, order.version)


async def _wait_for_outcome(
    result: CommandResult[OrderVersion], until: Callable[[Order], bool], deadline: float
) -> Order:
    """Return a command's order once it satisfies `until`, or its current state at the monotonic `deadline`."""
    order_id = result.value.order_id
    # The order may have changed since the original request, also on another replica.
    version = (await orders.get(order_id)).version if result.replayed else result.value.version
    order = await orders.wait_for(
        order_id, lambda order: order.version >= version and until(order), deadline - service.context.clock.monotonic()
    )
    trace.get_current_span().set_attributes(
        {
            span_attributes.ORDER_ID: order.id,
            span_attributes.COORDINATION: order.coordination,
            span_attributes.ORDER_STATUS: order.status.value,
        }
    )
    return order


@service.subscribe_batch(SHIPMENTS, ShipmentDispatched)
async def mark_shipped(batch: Sequence[tuple[Transaction, ShipmentDispatched]]) -> None:
    await orders.prefetch(batch[0][0], [event.order_id for _, event in batch])
    for tx, event in batch:
        order = await tx.load(Order, event.order_id)
        try:
            order.ship(event.shipment_id, event.at.ToDatetime(tzinfo=UTC))
        except RejectedError as error:
            extra = {"order_id": order.id, "code": error.code}
            log.warning("shipment dispatched for an order that is not confirmed", extra=extra)
