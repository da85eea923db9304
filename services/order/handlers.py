"""Command handlers for orders (the CQRS write side).

Each handler loads, decides and stores a batch of requests in one database transaction (group commit). See
docs/patterns.md.
"""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime

import msgspec
from msgspec.structs import replace
from opentelemetry.context import Context

from dockyard.errors import DockyardError, IdempotencyKeyReusedError, NotFoundError, UnavailableError
from dockyard.participant.barrier import (
    BarrierClaimRequest,
    BarrierKey,
    BarrierVerdict,
    DuplicateVerdict,
    FirstAttemptVerdict,
    InProgressVerdict,
    KeyReusedVerdict,
    Operation,
)
from order import domain
from order.choreography import ChoreographyStage, get_stage
from order.domain import Order, PlaceOrder
from order.ports import (
    ChoreographyTransition,
    NewChoreography,
    NewSaga,
    OrderStreamAppend,
    UnitOfWork,
    UnitOfWorkFactory,
)
from order.saga import (
    CANCELLATION,
    CHECKOUT_SAGAS,
    CancellationSagaInput,
    cancellation_saga_id,
    checkout_saga_id,
    to_checkout_input,
)


class PlaceOrderRequest(msgspec.Struct, frozen=True):
    """A request to place an order, with the client's idempotency key and a hash of the request's content."""

    command: PlaceOrder
    key: str
    fingerprint: bytes
    traceparent: str = ""
    trace_context: Context | None = None


class ConfirmOrder(msgspec.Struct, frozen=True):
    order_id: str
    at: datetime
    traceparent: str = ""


class CloseUnconfirmedOrder(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    message: str
    at: datetime
    traceparent: str = ""


class RequestOrderCancellation(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    key: str
    fingerprint: bytes
    at: datetime
    traceparent: str = ""
    trace_context: Context | None = None


class MarkOrderCancelled(msgspec.Struct, frozen=True):
    order_id: str
    at: datetime
    traceparent: str = ""


class RejectOrderCancellation(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    at: datetime
    traceparent: str = ""


class MarkOrderShipped(msgspec.Struct, frozen=True):
    order_id: str
    shipment_id: str
    at: datetime
    traceparent: str = ""


class AbortCheckout(msgspec.Struct, frozen=True):
    """The command to abort the checkout of a pending order."""

    order_id: str
    code: str
    message: str
    at: datetime
    traceparent: str = ""


# A rejected request leaves its claim without a stored result (`InProgressVerdict`), so its retry is evaluated again.
UNPROCESSED_CLAIMS = (FirstAttemptVerdict, InProgressVerdict)

OrderCommand = (
    ConfirmOrder
    | CloseUnconfirmedOrder
    | RequestOrderCancellation
    | AbortCheckout
    | MarkOrderCancelled
    | RejectOrderCancellation
    | MarkOrderShipped
)


class OrderWriteResult(msgspec.Struct, frozen=True):
    """The result of an order command.

    Attributes:
        order: The order after the command.
        changed: True if the command appended an event.
        replayed: True if an earlier request with the same idempotency key was already processed.
    """

    order: Order
    changed: bool = True
    replayed: bool = False


ResultOrError = OrderWriteResult | DockyardError


class OrderCommandHandlers:
    """Batch handlers that run order commands in one transaction and return a result or an error for each."""

    def __init__(self, uow_factory: UnitOfWorkFactory) -> None:
        self._uow_factory = uow_factory

    async def place(self, requests: Sequence[PlaceOrderRequest]) -> Sequence[ResultOrError]:
        async with self._uow_factory.open() as uow:
            return await place_orders(uow, requests)

    async def execute(self, commands: Sequence[OrderCommand]) -> Sequence[ResultOrError]:
        async with self._uow_factory.open() as uow:
            return await execute_commands(uow, commands)


async def place_orders(uow: UnitOfWork, requests: Sequence[PlaceOrderRequest]) -> list[ResultOrError]:
    """Store a batch of new orders and start their checkouts. A duplicate request gets its original order."""
    claims = await uow.barrier.claim(
        [
            BarrierClaimRequest(place_barrier_key(request.key), request.fingerprint, request.command.order_id.encode())
            for request in requests
        ]
    )
    new_requests = [
        request for request, claim in zip(requests, claims, strict=True) if isinstance(claim, FirstAttemptVerdict)
    ]
    prices = await uow.catalogue.get_prices({line.sku for request in new_requests for line in request.command.lines})
    decisions = [domain.place(request.command, prices) for request in new_requests]
    appends = [
        OrderStreamAppend(_build_placed_order(events, request.command), 0, events, request.traceparent)
        for request, events in zip(new_requests, decisions, strict=True)
    ]
    stored = await uow.orders.append(appends)
    results = {request.key: _to_result(order) for request, order in zip(new_requests, stored, strict=True)}
    pending = [
        (append.after, request)
        for append, request in zip(appends, new_requests, strict=True)
        if not append.after.is_decided
    ]
    await uow.sagas.start(
        [_build_checkout_start(order, request) for order, request in pending if order.coordination in CHECKOUT_SAGAS]
    )
    await uow.choreographies.start(
        [
            NewChoreography(order.order_id, request.traceparent, order.placed_at)
            for order, request in pending
            if order.coordination == domain.CHOREOGRAPHED
        ]
    )
    replays = await _load_replayed_orders(uow, claims)
    return [
        results.get(request.key) or _resolve_duplicate(claim, replays)
        for request, claim in zip(requests, claims, strict=True)
    ]


def _build_placed_order(events: Sequence[domain.OrderEvent], command: PlaceOrder) -> Order:
    """Build a new order from its events and attach the encrypted card, which its checkout needs."""
    return replace(domain.fold(events), card=command.card)


async def execute_commands(uow: UnitOfWork, commands: Sequence[OrderCommand]) -> list[ResultOrError]:
    """Apply each command to its order, and return one result or error per command. Duplicates have no effect.

    This also updates the stages of choreographed checkouts, and starts a cancellation saga for each confirmed order
    whose cancellation is requested.
    """
    cancel_requests = [command for command in commands if isinstance(command, RequestOrderCancellation)]
    claims = dict(
        zip(
            [command.key for command in cancel_requests],
            await uow.barrier.claim(
                [
                    BarrierClaimRequest(cancel_barrier_key(command.key), command.fingerprint)
                    for command in cancel_requests
                ]
            ),
            strict=True,
        )
    )
    orders = await _load_and_lock(uow, {command.order_id for command in commands})
    outcomes = [_evaluate_command(command, orders.get(command.order_id), claims) for command in commands]
    appends = [outcome for outcome in outcomes if isinstance(outcome, OrderStreamAppend)]
    stored = iter(await uow.orders.append(appends))
    results = [_to_result(next(stored)) if isinstance(outcome, OrderStreamAppend) else outcome for outcome in outcomes]
    await uow.choreographies.update_stages(_build_transitions(orders, results))
    await uow.sagas.start(_build_cancellation_starts(commands, outcomes, results))
    await uow.barrier.store_results(
        [
            (cancel_barrier_key(command.key), command.order_id.encode())
            for command, result in zip(commands, results, strict=True)
            if isinstance(command, RequestOrderCancellation)
            and isinstance(claims[command.key], UNPROCESSED_CLAIMS)
            and isinstance(result, OrderWriteResult)
        ]
    )
    return results


async def _load_and_lock(uow: UnitOfWork, order_ids: Collection[str]) -> Mapping[str, Order]:
    """Load orders by id, locking those that have a pending choreographed checkout.

    Participant events, deadlines and customers change such orders concurrently, so their writers are serialised.
    """
    orders = await uow.orders.load(order_ids)
    contended = {order_id for order_id, order in orders.items() if _is_pending_choreography(order)}
    if not contended:
        return orders
    await uow.choreographies.lock(contended)
    return {**orders, **await uow.orders.load(contended)}


def _is_pending_choreography(order: Order) -> bool:
    return order.coordination == domain.CHOREOGRAPHED and not order.is_decided


def _build_transitions(orders: Mapping[str, Order], results: Sequence[ResultOrError]) -> list[ChoreographyTransition]:
    """Return the new stage of each choreographed checkout whose order was changed by the commands."""
    changed_orders = [result.order for result in results if isinstance(result, OrderWriteResult) and result.changed]
    return [
        ChoreographyTransition(order.order_id, stage, "CheckoutAborted" if stage is ChoreographyStage.ABORTED else "")
        for order in changed_orders
        if _is_pending_choreography(orders[order.order_id])
        for stage in (get_stage(order),)
    ]


def _evaluate_command(
    command: OrderCommand, order: Order | None, claims: dict[str, BarrierVerdict]
) -> OrderStreamAppend | OrderWriteResult | DockyardError:
    """Evaluate a command against an order, and return the event to append, the unchanged order, or an error."""
    if order is None:
        return NotFoundError(f"order {command.order_id} not found")
    if isinstance(command, RequestOrderCancellation) and not isinstance(claims[command.key], UNPROCESSED_CLAIMS):
        return _replay_cancel(claims[command.key], order)
    try:
        event = _decide(command, order)
    except DockyardError as error:
        return error
    if event is None:
        return OrderWriteResult(order, changed=False)
    return OrderStreamAppend(domain.evolve(order, event), order.version, (event,), command.traceparent)


def _decide(command: OrderCommand, order: Order) -> domain.OrderChangeEvent | None:
    match command:
        case ConfirmOrder(at=at):
            return domain.confirm(order, at)
        case CloseUnconfirmedOrder(reason=reason, message=message, at=at):
            return domain.close_unconfirmed(order, reason, message, at)
        case RequestOrderCancellation(reason=reason, at=at):
            return domain.request_cancel(order, reason, at)
        case AbortCheckout(code=code, message=message, at=at):
            return domain.abort_checkout(order, code, message, at)
        case MarkOrderCancelled(at=at):
            return domain.cancel(order, at)
        case RejectOrderCancellation(reason=reason, at=at):
            return domain.reject_cancel(order, reason, at)
        case MarkOrderShipped(shipment_id=shipment_id, at=at):
            return domain.ship(order, shipment_id, at)


def _replay_cancel(claim: BarrierVerdict, order: Order) -> OrderWriteResult | IdempotencyKeyReusedError:
    """Return the current order for a duplicate cancel request, or an error if the idempotency key was reused."""
    if isinstance(claim, DuplicateVerdict) and claim.result.decode() == order.order_id:
        return OrderWriteResult(order, changed=False, replayed=True)
    return _key_reused_error()


def _to_result(stored: Order | None) -> OrderWriteResult | UnavailableError:
    return (
        OrderWriteResult(stored)
        if stored
        else UnavailableError("the order was modified concurrently; retry", code="version-conflict")
    )


def _build_checkout_start(order: Order, request: PlaceOrderRequest) -> NewSaga:
    saga = CHECKOUT_SAGAS[order.coordination]
    return NewSaga(
        checkout_saga_id(order.order_id),
        saga.name,
        to_checkout_input(order),
        request.traceparent,
        request.trace_context,
    )


def _build_cancellation_starts(
    commands: Sequence[OrderCommand], outcomes: Sequence[object], results: Sequence[ResultOrError]
) -> list[NewSaga]:
    """Return a cancellation saga to start for each confirmed order whose cancellation was just requested.

    A pending order needs none, because its checkout compensates itself.
    """
    return [
        NewSaga(
            cancellation_saga_id(command.order_id, result.order.version),
            CANCELLATION.name,
            CancellationSagaInput(command.order_id),
            command.traceparent,
            command.trace_context,
        )
        for command, outcome, result in zip(commands, outcomes, results, strict=True)
        if isinstance(command, RequestOrderCancellation)
        and isinstance(outcome, OrderStreamAppend)
        and isinstance(result, OrderWriteResult)
        and result.order.is_decided
    ]


async def _load_replayed_orders(uow: UnitOfWork, claims: Sequence[BarrierVerdict]) -> dict[bytes, OrderWriteResult]:
    """Load the orders that duplicate requests originally created, keyed by the encoded order id."""
    order_ids = {claim.result.decode() for claim in claims if isinstance(claim, DuplicateVerdict)}
    if not order_ids:
        return {}
    orders = await uow.orders.load(order_ids)
    return {
        order_id.encode(): OrderWriteResult(order, changed=False, replayed=True) for order_id, order in orders.items()
    }


def _resolve_duplicate(claim: BarrierVerdict, replays: dict[bytes, OrderWriteResult]) -> ResultOrError:
    match claim:
        case DuplicateVerdict(result=order_id):
            return replays[order_id]
        case KeyReusedVerdict():
            return _key_reused_error()
        case _:
            # A claim and its result commit together here, so no other claim state is possible.
            raise AssertionError(f"unexpected claim {claim}")


def _key_reused_error() -> IdempotencyKeyReusedError:
    return IdempotencyKeyReusedError("this Idempotency-Key was used with a different request; use a new key")


def place_barrier_key(key: str) -> BarrierKey:
    return BarrierKey(f"key:{key}", "place-order", Operation.DO)


def cancel_barrier_key(key: str) -> BarrierKey:
    return BarrierKey(f"key:{key}", "cancel-order", Operation.DO)
