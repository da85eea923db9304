"""Invariants that must hold in every state of a checkout, in every coordination mode.

Each function returns a description of the violation, or an empty string.
G2 to G6 refer to docs/explanation/guarantees.md.
"""

from collections.abc import Callable, Sequence

from order.domain import OrderStatus
from shipping.domain import ShipmentStatus as Record
from tests.framework.guarantees.unit.checkout_model_checking.order_state_transitions import (
    OrderState,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    ParticipantState,
)

Invariant = Callable[[OrderState, Sequence[ParticipantState]], str]


def each_effect_happens_at_most_once(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if a checkout step or compensation was applied twice, or else "" (G2)."""
    return _report_if_any(
        participants,
        lambda participant: participant.applied_count > 1 or participant.compensated_count > 1,
        "an effect happened twice",
    )


def no_action_after_its_compensation(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if a checkout step is in effect after its compensation ran, or else "" (G6)."""
    return _report_if_any(
        participants,
        lambda participant: _was_undone(participant) and participant.is_live,
        "an action ran after its compensation",
    )


def confirmed_order_has_every_effect(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if a confirmed, uncancelled order lacks its charge or booking, or else "" (G3)."""
    if order.status is not OrderStatus.CONFIRMED or order.cancel_requested:
        return ""
    return _report_if_any(
        participants,
        lambda participant: participant.undo is not None or not participant.is_live,
        "a confirmed order lost an effect",
    )


def aborted_order_has_no_effect(order: OrderState, participants: Sequence[ParticipantState]) -> str:
    """Return a violation message if a rejected or cancelled order still has a hold, charge or booking (G4).

    `aborted_order_has_nothing_prepared` covers prepared transactions.
    """
    return (
        _report_if_any(
            participants, _has_committed_effect, f"a {order.status} order still has an effect"
        )
        if _is_aborted(order)
        else ""
    )


def aborted_order_has_nothing_prepared(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if a rejected or cancelled order still has a prepared transaction, or else ""."""
    return (
        _report_if_any(
            participants,
            lambda participant: participant.prepared is not None,
            "a transaction is still prepared",
        )
        if _is_aborted(order)
        else ""
    )


def nothing_is_final_before_the_decision(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if a reservation (hold) was made final before its order was confirmed, or else ""."""
    decided = order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED, OrderStatus.CANCELLED}
    return (
        ""
        if decided
        else _report_if_any(participants, _was_made_final, "a hold was confirmed before its order")
    )


def holds_are_all_confirmed_or_all_released(
    order: OrderState, participants: Sequence[ParticipantState]
) -> str:
    """Return a violation message if one of an order's reservations is confirmed and another released, or else "".

    A confirmed order that its customer cancels is exempt.
    """
    if order.status is OrderStatus.CONFIRMED and order.cancel_requested:
        return ""
    released = any(participant.undo is not None for participant in participants)
    confirmed = any(
        _was_made_final(participant) and participant.status is Record.RELEASED
        for participant in participants
    )
    return "one hold was released and another was confirmed" if released and confirmed else ""


INVARIANTS: Sequence[Invariant] = (
    each_effect_happens_at_most_once,
    no_action_after_its_compensation,
    nothing_is_final_before_the_decision,
    holds_are_all_confirmed_or_all_released,
    confirmed_order_has_every_effect,
    aborted_order_has_no_effect,
    aborted_order_has_nothing_prepared,
)


def find_violation(
    order: OrderState,
    participants: Sequence[ParticipantState],
    invariants: Sequence[Invariant] = INVARIANTS,
) -> str:
    """Return the description of the first violated invariant, or an empty string if all invariants hold."""
    return next(
        (problem for invariant in invariants if (problem := invariant(order, participants))), ""
    )


def _report_if_any(
    participants: Sequence[ParticipantState],
    is_wrong: Callable[[ParticipantState], bool],
    problem: str,
) -> str:
    return problem if any(is_wrong(participant) for participant in participants) else ""


def _is_aborted(order: OrderState) -> bool:
    return order.status in {OrderStatus.REJECTED, OrderStatus.CANCELLED}


def _has_committed_effect(participant: ParticipantState) -> bool:
    return participant._replace(prepared=None).is_live


def _was_undone(participant: ParticipantState) -> bool:
    return participant.undo is not None and participant.undo.result is not None


def _was_made_final(participant: ParticipantState) -> bool:
    return participant.status is Record.RELEASED
