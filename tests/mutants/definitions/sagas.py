"""Deliberate bugs in the saga state machine, for mutation testing."""

from tests.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "an outage before the pivot uses up attempts despite the outage wait",
        "libs/dockyard/saga/state_machine.py",
        "(isinstance(entry, StepFailed) and entry.awaits_recovery)",
        "False",
        ("tests/unit/saga/test_state_machine.py::test_outage_wait_before_the_pivot_does_not_cover_real_failures",),
    ),
    Mutant(
        "steps are compensated in forward order",
        "libs/dockyard/saga/state_machine.py",
        "    for group in reversed(_reached_groups(saga, state)):\n        remaining =",
        "    for group in _reached_groups(saga, state):\n        remaining =",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",),
    ),
    Mutant(
        "an unavailable participant uses up attempts",
        "libs/dockyard/saga/state_machine.py",
        "return waits and entry.kind is not FaultKind.IN_DOUBT",
        "return False",
        ("tests/unit/saga/test_state_machine.py::test_outage_after_the_pivot_or_while_compensating_is_waited_out",),
    ),
    Mutant(
        "a saga is parked without a reason",
        "libs/dockyard/saga/state_machine.py",
        'return Parked(f"step {step.name} {failure}: {step_state.message or step_state.code}")',
        'return Parked("")',
        ("tests/unit/saga/test_state_machine.py::test_failure_or_rejection_after_the_pivot_parks_the_saga",),
    ),
    Mutant(
        "a takeover assumes that the log is complete",
        "libs/dockyard/saga/state_machine.py",
        "return state if phase is SagaPhase.COMPENSATING else replace(state, log_may_lag=True)",
        "return state",
        ("tests/unit/saga/test_state_machine.py::test_takeover_compensates_steps_that_may_have_been_sent",),
    ),
    Mutant(
        "a saga compensates while its pivot is in doubt",
        "libs/dockyard/saga/state_machine.py",
        "return group[0].kind is StepKind.PIVOT and not in_doubt",
        "return group[0].kind is StepKind.PIVOT",
        ("tests/unit/saga/test_state_machine.py::test_a_cancel_request_waits_while_the_pivot_is_in_doubt",),
    ),
    Mutant(
        "an unavailable attempt hides an earlier attempt in doubt",
        "libs/dockyard/saga/state_machine.py",
        "in_doubt = before.in_doubt or kind is not FaultKind.UNAVAILABLE",
        "in_doubt = kind is not FaultKind.UNAVAILABLE",
        ("tests/unit/saga/test_state_machine.py::test_in_doubt_pivot_stays_in_doubt_after_an_unavailable_attempt",),
    ),
    Mutant(
        "an exhausted pivot in doubt is compensated instead of parked",
        "libs/dockyard/saga/state_machine.py",
        "if is_pivot_rejected or state.phase is SagaPhase.RUNNING:",
        "if step.kind is StepKind.PIVOT or state.phase is SagaPhase.RUNNING:",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_pivot_parks_the_saga",),
    ),
    Mutant(
        "a step in doubt is not compensated",
        "libs/dockyard/saga/state_machine.py",
        "may_be_applied = step_state.done or step_state.in_doubt or",
        "may_be_applied = step_state.done or",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",),
    ),
    Mutant(
        "an operator can skip the pivot",
        "libs/dockyard/saga/state_machine.py",
        "is_pivot_done = all(step.kind is not StepKind.PIVOT for step in not_done)",
        "is_pivot_done = True",
        ("tests/unit/saga/test_state_machine.py::test_no_step_is_skippable_while_the_pivot_is_in_doubt",),
    ),
)
