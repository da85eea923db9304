"""Tests of when an operator may retry, skip, compensate or close a stuck checkout, and what each action records."""

import dataclasses
from collections.abc import Iterator
from typing import Any

import pytest

from dockyard.errors import ConflictError, InvalidRequestError
from dockyard.saga.definition import SagaPlan, Step, StepKind
from dockyard.saga.log import COMPENSATING, PARKED, RUNNING
from dockyard.saga.log_entries import (
    AnyLogEntry,
    CancelRequested,
    Ended,
    FaultKind,
    ForceClosed,
    Parked,
    PivotDecided,
    Resumed,
    Skipped,
    StepDone,
    StepFailed,
    UndoDecided,
    UndoDone,
    UndoFailed,
)
from dockyard.saga.state_machine import SagaPhase
from order import domain
from order.admin_action_rules import (
    COMPENSATED_BY_OPERATOR,
    FORCED_CLOSE,
    AdminSagaLogEntry,
    decide_log_entry,
    decide_saga_event,
    decide_uncoordinated_event,
    list_outstanding_steps,
    validate_request,
)
from order.admin_ports import (
    AdminActionRequest,
    AdminActionType,
    SagaActionTarget,
    UncoordinatedActionTarget,
    validate_state_filter,
)
from order.domain import CHOREOGRAPHED, NAIVE, Order
from order.saga import CANCELLATION, CHECKOUT, CHECKOUT_TCC, CHECKOUT_TWO_PHASE
from tests.unit.order.builders import LATER, NOON, make_order, saga_with_log

CONFIRMED = make_order(domain.OrderConfirmed(LATER))
ABORTED = make_order(domain.CheckoutAborted(COMPENSATED_BY_OPERATOR, "", LATER))
CANCELLING = make_order(domain.OrderConfirmed(LATER), domain.CancelRequested("too late", LATER))


def make_request(action_type: AdminActionType, step: str = "", evidence: str = "") -> AdminActionRequest:
    return AdminActionRequest("key", action_type, "ord_1", "olga", "the bank recovered", step, evidence)


def step_failures(step: str, attempts: int = 60) -> list[AnyLogEntry]:
    return [StepFailed(step, n, FaultKind.IN_DOUBT, "no response") for n in range(1, attempts + 1)]


def undo_failures(step: str) -> list[AnyLogEntry]:
    return [UndoFailed(step, n, "no response") for n in range(1, 61)]


def steps_done(*steps: str) -> list[AnyLogEntry]:
    return [StepDone(step) for step in steps]


COMPENSATING_LOG = [
    *steps_done("place-order", "deduct-stock", "charge"),
    UndoDecided("book-shipment", "no-capacity", "full"),
]
PARKED_AT_REFUND = saga_with_log(CHECKOUT, *COMPENSATING_LOG, *undo_failures("charge"), Parked("stuck"))
PARKED_AT_LOCAL_STEP = saga_with_log(
    CHECKOUT,
    *COMPENSATING_LOG,
    UndoDone("charge"),
    UndoDone("deduct-stock"),
    *undo_failures("place-order"),
    Parked("stuck"),
)
PARKED_AT_PIVOT = saga_with_log(
    CHECKOUT,
    *steps_done("place-order", "deduct-stock", "charge", "book-shipment"),
    PivotDecided("confirm-order"),
    *step_failures("confirm-order"),
    Parked("stuck"),
)
HOLDS_LOG = steps_done("place-order", "hold-stock", "hold-payment", "hold-shipment")
PARKED_AT_CONFIRM = saga_with_log(
    CHECKOUT_TCC,
    *HOLDS_LOG,
    PivotDecided("decide-confirm"),
    *steps_done("decide-confirm", "confirm-stock", "confirm-shipment"),
    *step_failures("confirm-payment"),
    Parked("stuck"),
)
CANCELLATION_LOG = [
    StepDone("request-cancel"),
    PivotDecided("cancel-booking"),
    *steps_done("cancel-booking", "refund", "restock"),
]
PARKED_AT_MARK_CANCELLED = saga_with_log(
    CANCELLATION, *CANCELLATION_LOG, *step_failures("mark-cancelled"), Parked("stuck")
)
PARKED_AT_REJECT_CANCEL = saga_with_log(
    CANCELLATION,
    StepDone("request-cancel"),
    PivotDecided("cancel-booking"),
    UndoDecided("cancel-booking", "already-dispatched", "gone"),
    *undo_failures("request-cancel"),
    Parked("stuck"),
)
RUNNING_SAGA = saga_with_log(CHECKOUT, *steps_done("place-order", "deduct-stock"))
FINISHED_SAGA = saga_with_log(CHECKOUT, *COMPENSATING_LOG, Ended("compensated"))


def rejection_code(request: AdminActionRequest, target: SagaActionTarget, order: Order) -> str:
    with pytest.raises(ConflictError) as raised:
        decide(request, target, order)
    return raised.value.code


def decide(
    request: AdminActionRequest, target: SagaActionTarget, order: Order
) -> tuple[AdminSagaLogEntry | None, domain.OrderChangeEvent | None]:
    return decide_log_entry(request, target, order), decide_saga_event(request, target, order, LATER)


@pytest.mark.parametrize(
    "target", [PARKED_AT_REFUND, PARKED_AT_PIVOT, PARKED_AT_CONFIRM], ids=["refund", "pivot", "confirm"]
)
def test_parked_saga_can_be_retried(target: SagaActionTarget) -> None:
    assert decide(make_request(AdminActionType.RETRY), target, make_order()) == (
        Resumed("olga", "the bank recovered"),
        None,
    )


@pytest.mark.parametrize("action_type", [AdminActionType.RETRY, AdminActionType.SKIP, AdminActionType.CLOSE])
def test_running_saga_rejects_retry_skip_and_close(action_type: AdminActionType) -> None:
    assert rejection_code(make_request(action_type, evidence="ticket 7"), RUNNING_SAGA, make_order()) == "not-parked"


@pytest.mark.parametrize("action_type", AdminActionType)
def test_finished_saga_rejects_every_action(action_type: AdminActionType) -> None:
    assert (
        rejection_code(make_request(action_type, evidence="ticket 7"), FINISHED_SAGA, make_order()) == "already-ended"
    )


def test_stuck_compensation_can_be_skipped_with_evidence() -> None:
    assert PARKED_AT_REFUND.skippable_steps == ("charge", "deduct-stock")
    skipped = Skipped("charge", "olga", "the bank recovered", "bank statement 7")
    assert decide(make_request(AdminActionType.SKIP, "", "bank statement 7"), PARKED_AT_REFUND, ABORTED) == (
        skipped,
        None,
    )


def test_stuck_confirm_can_be_skipped_with_evidence() -> None:
    entry, event = decide(
        make_request(AdminActionType.SKIP, "confirm-payment", "captured by hand"), PARKED_AT_CONFIRM, CONFIRMED
    )
    assert entry == Skipped("confirm-payment", "olga", "the bank recovered", "captured by hand")
    assert event is None


@pytest.mark.parametrize(
    ("step", "target", "code"),
    [
        ("", PARKED_AT_PIVOT, "pivot-not-skippable"),
        ("confirm-order", PARKED_AT_PIVOT, "pivot-not-skippable"),
        ("book-shipment", PARKED_AT_REFUND, "not-skippable"),
        ("place-order", PARKED_AT_REFUND, "not-skippable"),
        ("no-such-step", PARKED_AT_REFUND, "not-skippable"),
        ("confirm-stock", PARKED_AT_CONFIRM, "not-skippable"),
        ("", PARKED_AT_LOCAL_STEP, "local-step-not-skippable"),
        ("mark-cancelled", PARKED_AT_MARK_CANCELLED, "local-step-not-skippable"),
    ],
)
def test_pivot_and_local_steps_cannot_be_skipped(step: str, target: SagaActionTarget, code: str) -> None:
    assert rejection_code(make_request(AdminActionType.SKIP, step, "ticket 7"), target, make_order()) == code


def test_compensate_aborts_a_running_checkout_without_a_log_entry() -> None:
    entry, event = decide(make_request(AdminActionType.COMPENSATE), RUNNING_SAGA, make_order())
    assert entry is None
    assert event == domain.CheckoutAborted(COMPENSATED_BY_OPERATOR, "the bank recovered", LATER)


def test_compensate_aborts_the_order_and_retries_a_stuck_pivot() -> None:
    entry, event = decide(make_request(AdminActionType.COMPENSATE), PARKED_AT_PIVOT, make_order())
    assert entry == Resumed("olga", "the bank recovered")
    assert isinstance(event, domain.CheckoutAborted)
    assert decide(make_request(AdminActionType.COMPENSATE), PARKED_AT_PIVOT, ABORTED) == (entry, None)


@pytest.mark.parametrize(
    ("target", "order", "code"),
    [
        (PARKED_AT_CONFIRM, CONFIRMED, "order-confirmed"),
        (PARKED_AT_PIVOT, CONFIRMED, "order-confirmed"),
        (RUNNING_SAGA, CONFIRMED, "order-confirmed"),
        (PARKED_AT_REFUND, ABORTED, "already-compensating"),
        (saga_with_log(CHECKOUT, *COMPENSATING_LOG), ABORTED, "already-compensating"),
        (PARKED_AT_MARK_CANCELLED, CANCELLING, "not-a-checkout"),
    ],
)
def test_decided_or_compensating_saga_rejects_compensate(target: SagaActionTarget, order: Order, code: str) -> None:
    assert rejection_code(make_request(AdminActionType.COMPENSATE), target, order) == code


@pytest.mark.parametrize(
    ("target", "order", "outstanding"),
    [
        (PARKED_AT_REFUND, ABORTED, ("compensation of charge", "compensation of deduct-stock")),
        (
            PARKED_AT_PIVOT,
            make_order(),
            ("compensation of deduct-stock", "compensation of charge", "compensation of book-shipment"),
        ),
        (PARKED_AT_CONFIRM, CONFIRMED, ("confirm-payment",)),
        (PARKED_AT_PIVOT, CONFIRMED, ()),
        (PARKED_AT_LOCAL_STEP, make_order(), ()),
        (PARKED_AT_MARK_CANCELLED, CANCELLING, ()),
        (PARKED_AT_REJECT_CANCEL, CANCELLING, ()),
        (
            saga_with_log(
                CANCELLATION,
                StepDone("request-cancel"),
                PivotDecided("cancel-booking"),
                *step_failures("cancel-booking"),
                Parked("stuck"),
            ),
            CANCELLING,
            ("cancel-booking", "refund", "restock"),
        ),
    ],
)
def test_close_is_rejected_while_steps_are_outstanding(
    target: SagaActionTarget, order: Order, outstanding: tuple[str, ...]
) -> None:
    assert list_outstanding_steps(target, order) == outstanding
    if outstanding:
        with pytest.raises(ConflictError, match=", ".join(outstanding)) as raised:
            decide_log_entry(make_request(AdminActionType.CLOSE), target, order)
        assert raised.value.code == "steps-outstanding"
        assert raised.value.details == {"outstanding": ", ".join(outstanding)}
    else:
        assert decide_log_entry(make_request(AdminActionType.CLOSE), target, order) == ForceClosed(
            "olga", "the bank recovered"
        )


def test_close_gives_the_order_the_outcome_of_its_saga() -> None:
    def close_event(target: SagaActionTarget, order: Order) -> domain.OrderChangeEvent | None:
        return decide_saga_event(make_request(AdminActionType.CLOSE), target, order, LATER)

    assert close_event(PARKED_AT_LOCAL_STEP, make_order()) == domain.OrderRejected(
        "no-capacity", "the bank recovered", LATER
    )
    assert close_event(PARKED_AT_PIVOT, CONFIRMED) is None
    assert close_event(PARKED_AT_MARK_CANCELLED, CANCELLING) == domain.OrderCancelled("too late", LATER)
    rejection = domain.CancelRejected("already-dispatched", LATER)
    assert close_event(PARKED_AT_REJECT_CANCEL, CANCELLING) == rejection


def _parked_sagas(saga: SagaPlan) -> Iterator[SagaActionTarget]:
    """Yield a sample of a saga in every state in which it can be stuck (parked) on a step or a compensation."""
    groups = saga.groups()
    for index, group in enumerate(groups):
        before: list[AnyLogEntry] = [StepDone(step.name) for earlier in groups[:index] for step in earlier]
        if group[0].kind is not StepKind.COMPENSATABLE:
            yield from (
                saga_with_log(saga, *_committing_log(saga, before, list(group), stuck_step)) for stuck_step in group
            )
        else:
            for reached in range(index + 1, len(groups) + 1):
                yield from (
                    saga_with_log(saga, *_compensating_log(saga, index, reached, stuck_step)) for stuck_step in group
                )


def _committing_log(
    saga: SagaPlan, before: list[AnyLogEntry], group: list[Step], stuck_step: Step
) -> list[AnyLogEntry]:
    pivot = next(step.name for step in saga.steps if step.kind is StepKind.PIVOT)
    others = [StepDone(step.name) for step in group if step is not stuck_step]
    return [
        *before,
        PivotDecided(pivot),
        *others,
        *step_failures(stuck_step.name, stuck_step.retry.attempts_max),
        Parked("stuck"),
    ]


def _compensating_log(saga: SagaPlan, index: int, reached: int, stuck_step: Step) -> list[AnyLogEntry]:
    """Return the log of a saga that ran `reached` groups of steps, then got stuck while compensating `stuck_step`."""
    groups = [group for group in saga.groups() if group[0].kind is StepKind.COMPENSATABLE][:reached]
    sent: list[AnyLogEntry] = [StepDone(step.name) for group in groups for step in group]
    undone: list[AnyLogEntry] = [UndoDone(step.name) for group in groups[index + 1 :] for step in group]
    undone += [UndoDone(step.name) for step in groups[index] if step is not stuck_step]
    decision: list[AnyLogEntry] = [CancelRequested("no"), UndoDecided(groups[-1][-1].name, "cancel-requested", "no")]
    return [*sent, *decision, *undone, *undo_failures(stuck_step.name), Parked("stuck")]


SAGAS = (CHECKOUT, CHECKOUT_TCC, CHECKOUT_TWO_PHASE, CANCELLATION)
ORDERS = (make_order(), CONFIRMED, ABORTED)
PARKED_STATES = [(target, known_order) for saga in SAGAS for target in _parked_sagas(saga) for known_order in ORDERS]


def test_no_action_leaves_partial_effects_in_any_parked_state() -> None:
    assert len(PARKED_STATES) > 100
    for target, known_order in PARKED_STATES:
        compensating = target.state.phase is SagaPhase.PARKED_COMPENSATING
        for step in target.skippable_steps:
            step_state = target.state.step_state(step)
            assert not (step_state.undone if compensating else step_state.done), "a finished step must not be skippable"
            assert target.saga.step(step).kind is not StepKind.PIVOT, "the pivot must not be skippable"
            assert not target.is_local(target.saga.step(step)), "a local step must not be skippable"
        pivot = next(step for step in target.saga.steps if step.kind is StepKind.PIVOT)
        if not compensating and not target.state.step_state(pivot.name).done:
            assert target.skippable_steps == (), "no step may be skippable before the pivot is done"
        outstanding = list_outstanding_steps(target, known_order)
        others = [step for step in target.saga.steps if not target.is_local(step)]
        if outstanding:
            assert rejection_code(make_request(AdminActionType.CLOSE), target, known_order) == "steps-outstanding"
        elif compensating:
            sent = [step for step in others if step.compensation and target.state.step_state(step.name).done]
            assert all(target.state.step_state(step.name).undone for step in sent)
        else:
            assert all(target.state.step_state(step.name).done for step in others)


def uncoordinated(coordination: str, status: str = RUNNING, *, is_abandoned: bool = False) -> UncoordinatedActionTarget:
    return UncoordinatedActionTarget("ord_1", coordination, status, "", "the next event", NOON, NOON, is_abandoned)


def pending_order(*events: domain.OrderChangeEvent, coordination: str = CHOREOGRAPHED) -> Order:
    return make_order(*events, coordination=coordination)


TIMED_OUT_ORDER = pending_order(domain.CheckoutAborted("checkout-timed-out", "", LATER))
CANCEL_REQUESTED_ORDER = pending_order(domain.CancelRequested("changed my mind", LATER))


def test_compensate_aborts_a_choreography() -> None:
    event = decide_uncoordinated_event(
        make_request(AdminActionType.COMPENSATE), pending_order(), uncoordinated(CHOREOGRAPHED), LATER
    )
    assert event == domain.CheckoutAborted(COMPENSATED_BY_OPERATOR, "the bank recovered", LATER)


def test_retry_republishes_the_abort_of_a_parked_choreography() -> None:
    for aborted, code in ((TIMED_OUT_ORDER, "checkout-timed-out"), (CANCEL_REQUESTED_ORDER, "changed my mind")):
        event = decide_uncoordinated_event(
            make_request(AdminActionType.RETRY), aborted, uncoordinated(CHOREOGRAPHED, PARKED), LATER
        )
        assert event == domain.CheckoutAborted(code, "republished by an operator", LATER)


def test_uncoordinated_checkout_can_be_closed_with_evidence() -> None:
    rejected = domain.OrderRejected(FORCED_CLOSE, "the bank recovered", LATER)
    request = make_request(AdminActionType.CLOSE, evidence="no trail in any service")
    naive = uncoordinated(NAIVE, PARKED, is_abandoned=True)
    assert decide_uncoordinated_event(request, pending_order(coordination=NAIVE), naive, LATER) == rejected
    parked = uncoordinated(CHOREOGRAPHED, PARKED, is_abandoned=True)
    assert decide_uncoordinated_event(request, TIMED_OUT_ORDER, parked, LATER) == rejected
    cancelled = domain.OrderCancelled("changed my mind", LATER)
    assert decide_uncoordinated_event(request, CANCEL_REQUESTED_ORDER, parked, LATER) == cancelled


@pytest.mark.parametrize(
    ("action_type", "evidence", "order", "target", "code"),
    [
        (AdminActionType.RETRY, "", pending_order(), uncoordinated(CHOREOGRAPHED), "not-parked"),
        (AdminActionType.RETRY, "", pending_order(), uncoordinated(CHOREOGRAPHED, PARKED), "checkout-not-aborted"),
        (AdminActionType.RETRY, "", pending_order(coordination=NAIVE), uncoordinated(NAIVE, PARKED), "no-coordinator"),
        (AdminActionType.SKIP, "ticket 7", pending_order(), uncoordinated(CHOREOGRAPHED, PARKED), "no-coordinator"),
        (AdminActionType.COMPENSATE, "", pending_order(coordination=NAIVE), uncoordinated(NAIVE), "no-coordinator"),
        (
            AdminActionType.COMPENSATE,
            "",
            TIMED_OUT_ORDER,
            uncoordinated(CHOREOGRAPHED, COMPENSATING),
            "already-compensating",
        ),
        (AdminActionType.CLOSE, "ticket 7", pending_order(), uncoordinated(CHOREOGRAPHED), "transaction-active"),
        (
            AdminActionType.CLOSE,
            "ticket 7",
            pending_order(coordination=NAIVE),
            uncoordinated(NAIVE),
            "transaction-active",
        ),
        (
            AdminActionType.CLOSE,
            "ticket 7",
            pending_order(),
            uncoordinated(CHOREOGRAPHED, is_abandoned=True),
            "checkout-not-aborted",
        ),
        (
            AdminActionType.CLOSE,
            "",
            TIMED_OUT_ORDER,
            uncoordinated(CHOREOGRAPHED, PARKED, is_abandoned=True),
            "steps-outstanding",
        ),
        (
            AdminActionType.CLOSE,
            "",
            pending_order(coordination=NAIVE),
            uncoordinated(NAIVE, PARKED, is_abandoned=True),
            "steps-outstanding",
        ),
        (AdminActionType.RETRY, "", pending_order(), uncoordinated(CHOREOGRAPHED, "ended"), "already-ended"),
    ],
)
def test_uncoordinated_checkout_rejects_inapplicable_actions(
    action_type: AdminActionType, evidence: str, order: Order, target: UncoordinatedActionTarget, code: str
) -> None:
    with pytest.raises(ConflictError) as raised:
        decide_uncoordinated_event(make_request(action_type, evidence=evidence), order, target, LATER)
    assert raised.value.code == code


@pytest.mark.parametrize(
    ("change", "field"),
    [
        ({"operator": ""}, "operator"),
        ({"operator": " "}, "operator"),
        ({"operator": "o" * 101}, "operator"),
        ({"justification": ""}, "justification"),
        ({"justification": "w" * 1001}, "justification"),
        ({"justification": "nul\0"}, "justification"),
        ({"evidence": ""}, "evidence"),
        ({"evidence": "\t"}, "evidence"),
        ({"evidence": "p" * 1001}, "evidence"),
        ({"step": "s" * 101}, "step"),
        ({"transaction_id": ""}, "id"),
        ({"transaction_id": "a\0b"}, "id"),
        ({"transaction_id": "o" * 261}, "id"),
    ],
)
def test_missing_or_oversized_request_fields_are_invalid(change: dict[str, Any], field: str) -> None:
    with pytest.raises(InvalidRequestError, match=field):
        validate_request(dataclasses.replace(make_request(AdminActionType.SKIP, "charge", "ticket 7"), **change))


def test_valid_input_passes_validation_unchanged() -> None:
    for request in (
        make_request(AdminActionType.SKIP, "charge", "ticket 7"),
        make_request(AdminActionType.CLOSE),
        make_request(AdminActionType.CLOSE, evidence="ticket 7"),
    ):
        assert validate_request(request) == request
    assert validate_state_filter("parked") == "parked"
    with pytest.raises(InvalidRequestError, match="running, compensating, parked"):
        validate_state_filter("lost")


def test_fingerprint_distinguishes_different_requests() -> None:
    request = make_request(AdminActionType.SKIP, "charge", "ticket 7")
    assert request.fingerprint == make_request(AdminActionType.SKIP, "charge", "ticket 7").fingerprint
    others = [
        make_request(AdminActionType.SKIP, "charge", "ticket 8"),
        make_request(AdminActionType.SKIP, "restock", "ticket 7"),
        make_request(AdminActionType.CLOSE, "charge", "ticket 7"),
    ]
    assert len({request.fingerprint, *(other.fingerprint for other in others)}) == 4
