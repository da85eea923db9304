"""Pure functions that give the model checker an order's next state after a command, cancel or outcome query.

The production domain code makes the decisions.
"""

from datetime import UTC, datetime
from functools import cache

from msgspec.structs import replace

from dockyard.errors import ConflictError, RejectedError
from dockyard.participant.transaction_outcome import TransactionOutcome
from order import domain
from order.domain import Address, Order, OrderPlaced, OrderStatus, PricedLine
from shop.money import Money

AT = datetime(2024, 5, 17, tzinfo=UTC)
LAMP = Money(4900, "EUR")
PLACED = domain.create_order(
    OrderPlaced(
        order_id="o1",
        customer_id="ada",
        lines=(PricedLine("lamp", 1, LAMP),),
        total=LAMP,
        ship_to=Address("Ada", "Quay 1", "Hamburg", "20095", "DE"),
        coordination=domain.ORCHESTRATED,
        at=AT,
    )
)


def apply_event(order: Order, event: domain.OrderChangeEvent | None) -> Order:
    """Return a modelled order with a domain event applied. Its version stays 1, so equivalent states compare equal."""
    return order if event is None else replace(domain.evolve(order, event), version=1)


@cache
def handle_command(order: Order, command: str) -> tuple[Order, bool]:
    """Return a modelled order after a saga command such as "confirm-order", and whether the command was accepted."""
    try:
        return apply_event(order, _decide(order, command)), True
    except RejectedError:
        return order, False


def _decide(order: Order, command: str) -> domain.OrderChangeEvent | None:
    match command:
        case "accept-order":
            return None
        case "confirm-order":
            return domain.confirm(order, AT)
        case "reject-order":
            return domain.close_unconfirmed(order, "rejected", "", AT)
        case "mark-cancelled":
            return domain.cancel(order, AT)
        case "reject-cancel":
            return domain.reject_cancel(order, "rejected", AT)
        case unknown:
            raise AssertionError(f"unknown order command {unknown}")


@cache
def request_cancel(order: Order) -> Order:
    """Return a modelled order after a cancel request. It is unchanged if the request is too late or a duplicate."""
    try:
        return apply_event(order, domain.request_cancel(order, "changed my mind", AT))
    except ConflictError:
        return order


@cache
def resolve(order: Order) -> tuple[Order, TransactionOutcome]:
    """Answer a participant's query whether to confirm or cancel, and return the modelled order with the answer.

    The query aborts an undecided order.
    """
    if order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED}:
        return order, TransactionOutcome.CONFIRM
    if order.is_decided:
        return order, TransactionOutcome.CANCEL
    return abort(order), TransactionOutcome.CANCEL


@cache
def abort(order: Order) -> Order:
    """Return a modelled order after its checkout is aborted. It is unchanged if the checkout has already finished."""
    try:
        return apply_event(order, domain.abort_checkout(order, "too-late", "", AT))
    except ConflictError:
        return order
