"""Load many, decide each, record many: one transaction for however many requests arrived together."""

from collections.abc import Collection, Mapping, Sequence
from datetime import datetime

import msgspec
from msgspec.structs import replace
from opentelemetry.context import Context

from libs.kernel.errors import DockyardError, Mismatch, NotFound, Unavailable
from libs.participant.barrier import Claim, Entry, First, Key, Operation, Replay, Unfinished
from libs.participant.barrier import Mismatch as OtherRequest
from services.order import domain
from services.order.choreography import Stage, stage_of
from services.order.domain import Order, PlaceOrder
from services.order.ports import Appended, ChoreographyStart, ChoreographyTurn, SagaStart, UnitOfWork, UnitsOfWork
from services.order.saga import CANCELLATION, CHECKOUTS, Cancellation, cancellation_id, checkout_id, checkout_of


class Placing(msgspec.Struct, frozen=True):
    """A request to place an order. `key` is the caller's idempotency key, `fingerprint` a digest of what it asked."""

    command: PlaceOrder
    key: str
    fingerprint: bytes
    traceparent: str = ""
    trace_context: Context | None = None


class Confirm(msgspec.Struct, frozen=True):
    order_id: str
    at: datetime
    traceparent: str = ""


class EndUnconfirmed(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    message: str
    at: datetime
    traceparent: str = ""


class RequestCancel(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    key: str
    fingerprint: bytes
    at: datetime
    traceparent: str = ""
    trace_context: Context | None = None


class MarkCancelled(msgspec.Struct, frozen=True):
    order_id: str
    at: datetime
    traceparent: str = ""


class RefuseCancel(msgspec.Struct, frozen=True):
    order_id: str
    reason: str
    at: datetime
    traceparent: str = ""


class Ship(msgspec.Struct, frozen=True):
    order_id: str
    shipment_id: str
    at: datetime
    traceparent: str = ""


class Withdraw(msgspec.Struct, frozen=True):
    """The checkout of a pending order is given up."""

    order_id: str
    code: str
    message: str
    at: datetime
    traceparent: str = ""


# A request whose first try was refused left its claim without an answer: it is decided again.
FRESH = (First, Unfinished)

OrderCommand = Confirm | EndUnconfirmed | RequestCancel | Withdraw | MarkCancelled | RefuseCancel | Ship


class Written(msgspec.Struct, frozen=True):
    """The order after the request, whether the request changed it, and whether an earlier one did the work."""

    order: Order
    changed: bool = True
    replayed: bool = False


Result = Written | DockyardError


class OrderHandlers:
    """The write side: each method takes a batch and answers each request on its own."""

    def __init__(self, units: UnitsOfWork) -> None:
        self._units = units

    async def place(self, requests: Sequence[Placing]) -> Sequence[Result]:
        async with self._units.open() as unit:
            return await place_orders(unit, requests)

    async def change(self, changes: Sequence[OrderCommand]) -> Sequence[Result]:
        async with self._units.open() as unit:
            return await change_orders(unit, changes)


async def place_orders(unit: UnitOfWork, requests: Sequence[Placing]) -> list[Result]:
    """Appends each new order and starts its checkout; repeats get the order they made before."""
    claims = await unit.barrier.claim(
        [Entry(place_key(one.key), one.fingerprint, one.command.order_id.encode()) for one in requests]
    )
    fresh = [request for request, claim in zip(requests, claims, strict=True) if isinstance(claim, First)]
    prices = await unit.catalogue.prices({line.sku for request in fresh for line in request.command.lines})
    decisions = [domain.place(request.command, prices) for request in fresh]
    appends = [
        Appended(_placed(events, request.command), 0, events, request.traceparent)
        for request, events in zip(fresh, decisions, strict=True)
    ]
    stored = await unit.orders.append(appends)
    written = {request.key: _written(order) for request, order in zip(fresh, stored, strict=True)}
    begun = [
        (append.after, request) for append, request in zip(appends, fresh, strict=True) if not append.after.decided
    ]
    await unit.sagas.start([_checkout(order, request) for order, request in begun if order.coordination in CHECKOUTS])
    await unit.choreographies.begin(
        [
            ChoreographyStart(order.order_id, request.traceparent, order.placed_at)
            for order, request in begun
            if order.coordination == domain.CHOREOGRAPHED
        ]
    )
    replays = await _replayed(unit, claims)
    return [
        written.get(request.key) or _settled(claim, replays) for request, claim in zip(requests, claims, strict=True)
    ]


def _placed(events: Sequence[domain.Event], command: PlaceOrder) -> Order:
    """The order with the card for those whom this transaction tells to charge it."""
    return replace(domain.fold(events), card=command.card)


async def change_orders(unit: UnitOfWork, changes: Sequence[OrderCommand]) -> list[Result]:
    """Apply each change to its order. A repeated change has no effect and returns the same result."""
    keyed = [change for change in changes if isinstance(change, RequestCancel)]
    claims = dict(
        zip(
            [change.key for change in keyed],
            await unit.barrier.claim([Entry(cancel_key(change.key), change.fingerprint) for change in keyed]),
            strict=True,
        )
    )
    orders = await _load(unit, {change.order_id for change in changes})
    outcomes = [_decided(change, orders.get(change.order_id), claims) for change in changes]
    appends = [outcome for outcome in outcomes if isinstance(outcome, Appended)]
    stored = iter(await unit.orders.append(appends))
    results = [_written(next(stored)) if isinstance(outcome, Appended) else outcome for outcome in outcomes]
    await unit.choreographies.turn(_turns(orders, results))
    await unit.sagas.start(_cancellations(changes, outcomes, results))
    await unit.barrier.answer(
        [
            (cancel_key(change.key), change.order_id.encode())
            for change, result in zip(changes, results, strict=True)
            if isinstance(change, RequestCancel)
            and isinstance(claims[change.key], FRESH)
            and isinstance(result, Written)
        ]
    )
    return results


async def _load(unit: UnitOfWork, order_ids: Collection[str]) -> Mapping[str, Order]:
    """The orders; those whose checkout nobody coordinates as they are while nobody else changes them.

    Their changes come from other services' events, from deadlines and from customers at once: they wait for each other.
    """
    orders = await unit.orders.load(order_ids)
    contended = {order_id for order_id, order in orders.items() if _is_choreographed(order)}
    if not contended:
        return orders
    await unit.choreographies.lock(contended)
    return {**orders, **await unit.orders.load(contended)}


def _is_choreographed(order: Order) -> bool:
    return order.coordination == domain.CHOREOGRAPHED and not order.decided


def _turns(orders: Mapping[str, Order], results: Sequence[Result]) -> list[ChoreographyTurn]:
    """Where the choreographed checkouts of changed orders are now."""
    after = [result.order for result in results if isinstance(result, Written) and result.changed]
    return [
        ChoreographyTurn(order.order_id, stage, "CheckoutAborted" if stage is Stage.ABORTED else "")
        for order in after
        if _is_choreographed(orders[order.order_id])
        for stage in (stage_of(order),)
    ]


def _decided(change: OrderCommand, order: Order | None, claims: dict[str, Claim]) -> Appended | Written | DockyardError:
    """The events the change makes, or the order as it is when it makes none."""
    if order is None:
        return NotFound(f"there is no order {change.order_id}")
    if isinstance(change, RequestCancel) and not isinstance(claims[change.key], FRESH):
        return _repeated(claims[change.key], order)
    try:
        event = _decide(change, order)
    except DockyardError as refusal:
        return refusal
    if event is None:
        return Written(order, changed=False)
    return Appended(domain.evolve(order, event), order.version, (event,), change.traceparent)


def _decide(change: OrderCommand, order: Order) -> domain.Change | None:
    match change:
        case Confirm(at=at):
            return domain.confirm(order, at)
        case EndUnconfirmed(reason=reason, message=message, at=at):
            return domain.end_unconfirmed(order, reason, message, at)
        case RequestCancel(reason=reason, at=at):
            return domain.request_cancel(order, reason, at)
        case Withdraw(code=code, message=message, at=at):
            return domain.withdraw(order, code, message, at)
        case MarkCancelled(at=at):
            return domain.cancel(order, at)
        case RefuseCancel(reason=reason, at=at):
            return domain.refuse_cancel(order, reason, at)
        case Ship(shipment_id=shipment_id, at=at):
            return domain.ship(order, shipment_id, at)


def _repeated(claim: Claim, order: Order) -> Written | Mismatch:
    """The order as it is, if it is the one that the key was used for."""
    if isinstance(claim, Replay) and claim.answer.decode() == order.order_id:
        return Written(order, changed=False, replayed=True)
    return _other_request()


def _written(stored: Order | None) -> Written | Unavailable:
    return Written(stored) if stored else Unavailable("the order changed meanwhile", code="version-conflict")


def _checkout(order: Order, request: Placing) -> SagaStart:
    saga = CHECKOUTS[order.coordination]
    return SagaStart(
        checkout_id(order.order_id), saga.name, checkout_of(order), request.traceparent, request.trace_context
    )


def _cancellations(
    changes: Sequence[OrderCommand], outcomes: Sequence[object], results: Sequence[Result]
) -> list[SagaStart]:
    """A confirmed order is taken back by a saga of its own; a pending one by its checkout, which undoes itself."""
    return [
        SagaStart(
            cancellation_id(change.order_id, result.order.version),
            CANCELLATION.name,
            Cancellation(change.order_id),
            change.traceparent,
            change.trace_context,
        )
        for change, outcome, result in zip(changes, outcomes, results, strict=True)
        if isinstance(change, RequestCancel)
        and isinstance(outcome, Appended)
        and isinstance(result, Written)
        and result.order.decided
    ]


async def _replayed(unit: UnitOfWork, claims: Sequence[Claim]) -> dict[bytes, Written]:
    """The orders that earlier requests under the same keys made, by what the barrier kept: their ids."""
    order_ids = {claim.answer.decode() for claim in claims if isinstance(claim, Replay)}
    if not order_ids:
        return {}
    orders = await unit.orders.load(order_ids)
    return {order_id.encode(): Written(order, changed=False, replayed=True) for order_id, order in orders.items()}


def _settled(claim: Claim, replays: dict[bytes, Written]) -> Result:
    match claim:
        case Replay(answer=kept):
            return replays[kept]
        case OtherRequest():
            return _other_request()
        case _:
            # Claim and answer share one commit here, so no other claim can be seen.
            raise AssertionError(f"unexpected claim {claim}")


def _other_request() -> Mismatch:
    return Mismatch("this Idempotency-Key was used with a different request; use a new key")


def place_key(key: str) -> Key:
    return Key(f"key:{key}", "place-order", Operation.DO)


def cancel_key(key: str) -> Key:
    return Key(f"key:{key}", "cancel-order", Operation.DO)
