"""What must hold in every state, whatever the style: one function for each promise, which says what is wrong."""

from collections.abc import Callable, Sequence

from services.order.domain import Order, OrderStatus
from services.shipping.domain import ShipmentStatus as Record
from tests.unit.coordination.participant_model import ParticipantState

Invariant = Callable[[Order, Sequence[ParticipantState]], str]


def each_effect_happens_at_most_once(order: Order, participants: Sequence[ParticipantState]) -> str:
    """G2."""
    return _report_if_any(
        participants,
        lambda participant: participant.applied_count > 1 or participant.compensated_count > 1,
        "an effect happened twice",
    )


def no_action_after_its_compensation(order: Order, participants: Sequence[ParticipantState]) -> str:
    """G6: what was undone stays undone, also where there was nothing to undo."""
    return _report_if_any(
        participants, lambda participant: _was_undone(participant) and participant.is_live, "a do acted after its undo"
    )


def confirmed_order_has_every_effect(order: Order, participants: Sequence[ParticipantState]) -> str:
    """G3; until its customer cancels it."""
    if order.status is not OrderStatus.CONFIRMED or order.cancel_requested:
        return ""
    return _report_if_any(
        participants,
        lambda participant: participant.undo is not None or not participant.is_live,
        "a confirmed order lost an effect",
    )


def aborted_order_has_no_effect(order: Order, participants: Sequence[ParticipantState]) -> str:
    """G4, from the moment it ended on. What is prepared is nothing yet, and never will be anything: see below."""
    return (
        _report_if_any(participants, _has_committed_effect, f"something is left of an order that is {order.status}")
        if _is_aborted(order)
        else ""
    )


def aborted_order_has_nothing_prepared(order: Order, participants: Sequence[ParticipantState]) -> str:
    """Nor is anything prepared that only its participant's own question will roll back."""
    return (
        _report_if_any(participants, lambda participant: participant.prepared is not None, "something stays prepared")
        if _is_aborted(order)
        else ""
    )


def nothing_is_final_before_the_decision(order: Order, participants: Sequence[ParticipantState]) -> str:
    """A hold is used only for a confirmed order, and so never while it may be let go elsewhere."""
    decided = order.status in {OrderStatus.CONFIRMED, OrderStatus.SHIPPED, OrderStatus.CANCELLED}
    return (
        ""
        if decided
        else _report_if_any(participants, _was_made_final, "a hold was used before its order was confirmed")
    )


def holds_are_all_confirmed_or_all_released(order: Order, participants: Sequence[ParticipantState]) -> str:
    """One side let go while another is used for good; of a confirmed order only its customer's cancellation does."""
    if order.status is OrderStatus.CONFIRMED and order.cancel_requested:
        return ""
    released = any(participant.undo is not None for participant in participants)
    confirmed = any(
        _was_made_final(participant) and participant.status is Record.RELEASED for participant in participants
    )
    return "a hold was let go on one side and used on the other" if released and confirmed else ""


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
    order: Order, participants: Sequence[ParticipantState], invariants: Sequence[Invariant] = INVARIANTS
) -> str:
    """The first promise that does not hold; empty when all do."""
    return next((problem for invariant in invariants if (problem := invariant(order, participants))), "")


def _report_if_any(
    participants: Sequence[ParticipantState], is_wrong: Callable[[ParticipantState], bool], problem: str
) -> str:
    return problem if any(is_wrong(participant) for participant in participants) else ""


def _is_aborted(order: Order) -> bool:
    return order.status in {OrderStatus.REJECTED, OrderStatus.CANCELLED}


def _has_committed_effect(participant: ParticipantState) -> bool:
    return participant._replace(prepared=None).is_live


def _was_undone(participant: ParticipantState) -> bool:
    return participant.undo is not None and participant.undo.result is not None


def _was_made_final(participant: ParticipantState) -> bool:
    return participant.status is Record.RELEASED
