"""The code that the REST and gRPC APIs share around the commands: admission and waiting."""

import logging
from collections.abc import Callable
from typing import NamedTuple

from opentelemetry import trace

from dockyard import InDoubtError
from dockyard.auth import current_caller
from dockyard.commands import CommandResult
from dockyard.resilience import WorkOutcome
from order.domain import ORDER_ID_PREFIX, Order, OrderRequest, OrderStatus
from order.limits.backpressure import acquire_slot
from order.limits.customers import CustomerLimitError
from order.limits.slots import slot_releaser
from order.products.catalogue import catalogue
from order.read.ownership import get_accessible_order
from order.service import orders, service
from order.write.commands import CancelRequest, NewOrder, OrderVersion, cancel_order
from order.write.idempotency import find_placed_order, place_order_once
from shop import span_attributes
from shop.envelope_encryption import EnvelopeEncryptor

log = logging.getLogger(__name__)

card_encryptor = service.resource(
    lambda context: EnvelopeEncryptor(service.settings.card_public_key, context.clock.monotonic)
)


class Placement(NamedTuple):
    """A placed order. `is_replay` is true if an earlier request with the same idempotency key has placed it."""

    order: Order
    is_replay: bool


async def place(request: OrderRequest, card_token: str, key: str, wait_seconds: float) -> Placement:
    """Store a new order, wait up to `wait_seconds` for its checkout to end, and return its latest state.

    An order that waits for its customer is returned at once. A retry with the same idempotency key returns the original
    order.

    Raises:
        InvalidRequestError: If the order is new, and its coordination mode is turned off.
        ConflictError: If the customer is being erased.
        IdempotencyKeyReusedError: If the key was used for another order. `details` has its id once it is stored.
        OverloadedError: If admission control or one of the customer's limits refuses the request. Nothing was stored.
    """
    deadline = service.context.clock.monotonic() + wait_seconds
    skus = [line.sku for line in request.lines]
    await catalogue().ensure_loaded(skus)

    order_id = service.context.ids.new(ORDER_ID_PREFIX)
    card = card_encryptor().encrypt(card_token, order_id)
    new = NewOrder(order_id, request, card)
    result = await _admit_and_store(new, card_token, key)

    order = await _wait_for_outcome(
        result, lambda order: not order.is_in_progress or not wait_seconds, deadline
    )
    return Placement(order, result.replayed)


async def cancel(order_id: str, reason: str, key: str, wait_seconds: float) -> Order:
    """Record a request to cancel an order, wait up to `wait_seconds` for its outcome, and return the order.

    Raises:
        NotFoundError: If the order is missing or the caller may not access it.
    """

    def is_resolved(order: Order) -> bool:
        if order.status is OrderStatus.CANCELLED:
            return True
        return order.is_decided and not order.cancel_requested

    deadline = service.context.clock.monotonic() + wait_seconds

    # An order's customer never changes, so the check can come before the command, which locks the order.
    caller = current_caller().subject
    order = await get_accessible_order(order_id)
    if order.customer_id != caller:
        log.info("cancellation requested by staff", extra={"order_id": order_id, "caller": caller})

    result = await cancel_order.execute(CancelRequest(order_id, reason), key=key)
    return await _wait_for_outcome(
        result, lambda order: is_resolved(order) or not wait_seconds, deadline
    )


async def _admit_and_store(new: NewOrder, card_token: str, key: str) -> CommandResult[OrderVersion]:
    """Store an order under an admission slot. A duplicate, failed or cancelled request frees the slot at once."""
    holds_slot = False
    await acquire_slot(new.order_id, is_replay=lambda: find_placed_order(key))

    try:
        result = await place_order_once(new, card_token, key)
        holds_slot = not result.replayed
        return result
    except CustomerLimitError as error:
        raise error.refusal from None
    except InDoubtError:
        holds_slot = True  # The order may have been stored.
        raise
    finally:
        if holds_slot:
            slot_releaser().release_when_settled(new.order_id)
        else:
            service.admission.release(new.order_id, WorkOutcome.ABORTED)


async def _wait_for_outcome(
    result: CommandResult[OrderVersion], until: Callable[[Order], bool], deadline: float
) -> Order:
    """Return a command's order once it satisfies `until`, or its current state at the monotonic `deadline`."""
    order_id = result.value.order_id
    version = result.value.version
    if result.replayed:
        # The order may have changed since the original request, also on another replica.
        current = await orders.get(order_id)
        version = current.version

    remaining_seconds = deadline - service.context.clock.monotonic()
    order = await orders.wait_for(
        order_id, lambda order: order.version >= version and until(order), remaining_seconds
    )

    trace.get_current_span().set_attributes(
        {
            span_attributes.ORDER_ID: order.id,
            span_attributes.COORDINATION: order.coordination,
            span_attributes.ORDER_STATUS: order.status.value,
        }
    )
    return order
