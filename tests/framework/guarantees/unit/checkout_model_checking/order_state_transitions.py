"""Pure functions that give the model checker an order's next state after a command, cancel or outcome query.

The production aggregate makes the order's decisions.
The saga's decision is modelled after `dockyard.saga.log.decisions`.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from copy import deepcopy
from datetime import UTC, datetime
from functools import cache
from typing import NamedTuple

from dockyard import ConflictError, RejectedError
from dockyard.participant.termination import CoordinatorOutcome
from dockyard.saga.declaration.definition import Decision
from order.domain import ORCHESTRATED, Order, OrderRequest, OrderStatus, PaymentConfirmation
from shop.money import Money
from shop.orders import Address, OrderLine

AT = datetime(2024, 5, 17, tzinfo=UTC)
REQUEST = OrderRequest(
    "ada", (OrderLine("lamp", 1),), Address("Ada", "Quay 1", "Hamburg", "20095", "DE"), ORCHESTRATED
)
NEW_ORDER = Order.place("o1", REQUEST, {"lamp": Money(4900, "EUR")}, AT)
CONFIRMATION = PaymentConfirmation("https://bank.example/confirm", AT)

COMMANDS: Mapping[str, Callable[[Order], object]] = {
    "accept-order": lambda order: None,
    "confirm-order": lambda order: order.confirm(AT),
    "reject-order": lambda order: order.close_unconfirmed("rejected", "", AT),
    "mark-cancelled": lambda order: order.cancel(AT),
    "reject-cancel": lambda order: order.reject_cancel("rejected", "", AT),
}


class OrderState(NamedTuple):
    """The attributes of an order that its rules depend on, and the decision in its checkout saga's row."""

    status: OrderStatus = OrderStatus.PENDING
    cancel_requested: str = ""
    abort_code: str = ""
    decision: Decision = Decision.OPEN
    has_waited: bool = False
    is_asking_customer: bool = False

    @property
    def is_decided(self) -> bool:
        return self.status is not OrderStatus.PENDING

    def after(self, change: Callable[[Order], object]) -> OrderState:
        """Return the state after a method of the production aggregate."""
        order = deepcopy(NEW_ORDER)
        order.status, order.cancel_requested, order.abort_code, _, order.has_waited, is_asking = (
            self
        )
        order.payment_confirmation = CONFIRMATION if is_asking else None
        change(order)
        is_asking = order.payment_confirmation is not None
        return OrderState(
            order.status,
            order.cancel_requested,
            order.abort_code,
            self.decision,
            order.has_waited,
            is_asking,
        )


PLACED = OrderState()


@cache
def handle_command(order: OrderState, command: str) -> tuple[OrderState, bool]:
    """Return a modelled order after a command such as "confirm-order", and whether the command was accepted."""
    try:
        return order.after(COMMANDS[command]), True
    except RejectedError:
        return order, False


def run_local_step(order: OrderState, command: str) -> tuple[OrderState, bool]:
    """Run a command as a saga's local step, which records its decision in the same transaction."""
    decision = {"confirm-order": Decision.COMMIT, "reject-order": Decision.ABORT}.get(
        command, order.decision
    )
    if order.decision is Decision.ABORT and decision is Decision.COMMIT:
        return order, False
    changed, is_accepted = handle_command(order, command)
    return changed._replace(
        decision=order.decision or decision
    ) if is_accepted else order, is_accepted


@cache
def request_cancel(order: OrderState) -> OrderState:
    """Return a modelled order after a cancel request. It is unchanged if the request is too late or a duplicate."""
    with suppress(ConflictError):
        return order.after(lambda aggregate: aggregate.request_cancel("changed my mind", AT))
    return order


@cache
def abort(order: OrderState) -> OrderState:
    """Return a modelled order after its pending checkout is aborted."""
    return order.after(lambda aggregate: aggregate.abort_checkout("too-late", "", AT))


@cache
def ask_customer(order: OrderState) -> OrderState:
    """Return a modelled order after its charge is reported as pending."""
    return order.after(
        lambda aggregate: aggregate.request_payment_confirmation(CONFIRMATION.url, AT, AT)
    )


def abort_saga(order: OrderState) -> OrderState:
    """Return the state after `Coordinator.abort`, which changes nothing once the saga has a decision."""
    return (
        abort(order)._replace(decision=Decision.ABORT) if order.decision is Decision.OPEN else order
    )


def resolve(order: OrderState) -> tuple[OrderState, CoordinatorOutcome]:
    """Answer a participant's query whether to confirm or cancel. The query aborts an undecided saga."""
    is_committed = order.decision is Decision.COMMIT
    return abort_saga(
        order
    ), CoordinatorOutcome.CONFIRM if is_committed else CoordinatorOutcome.CANCEL
