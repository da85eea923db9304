"""Mutants of the saga state machine."""

from tests.mutants.mutant import Mutant

MUTANTS = (
    Mutant(
        "a saga with time left gives up after its attempts",
        "libs/saga/state_machine.py",
        "(isinstance(entry, StepFailed) and entry.awaits_recovery)",
        "False",
        ("tests/unit/saga/test_state_machine.py::test_outage_wait_before_the_pivot_does_not_cover_real_failures",),
    ),
    Mutant(
        "steps are compensated in forward order",
        "libs/saga/state_machine.py",
        "    for group in reversed(_reached(saga, state)):\n        left =",
        "    for group in _reached(saga, state):\n        left =",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",),
    ),
    Mutant(
        "an absent participant uses up attempts",
        "libs/saga/state_machine.py",
        "return waits and entry.kind is not FaultKind.IN_DOUBT",
        "return False",
        ("tests/unit/saga/test_state_machine.py::test_outage_after_the_pivot_or_while_compensating_is_waited_out",),
    ),
    Mutant(
        "a saga is parked without a reason",
        "libs/saga/state_machine.py",
        'return Parked(f"step {step.name} {what}: {progress.message or progress.code}")',
        'return Parked("")',
        ("tests/unit/saga/test_state_machine.py::test_failure_or_rejection_after_the_pivot_parks_the_saga",),
    ),
    Mutant(
        "a takeover assumes that the log is complete",
        "libs/saga/state_machine.py",
        "return state if phase is Phase.COMPENSATING else replace(state, lagging=True)",
        "return state",
        ("tests/unit/saga/test_state_machine.py::test_takeover_compensates_steps_that_may_have_been_sent",),
    ),
    Mutant(
        "a saga compensates while its pivot is in doubt",
        "libs/saga/state_machine.py",
        "return group[0].kind is Kind.PIVOT and not in_doubt",
        "return group[0].kind is Kind.PIVOT",
        ("tests/unit/saga/test_state_machine.py::test_a_cancel_request_waits_while_the_pivot_is_in_doubt",),
    ),
    Mutant(
        "a definite failure clears an earlier doubt",
        "libs/saga/state_machine.py",
        "doubt = before.in_doubt or kind is not FaultKind.UNAVAILABLE",
        "doubt = kind is not FaultKind.UNAVAILABLE",
        ("tests/unit/saga/test_state_machine.py::test_in_doubt_pivot_stays_in_doubt_after_an_unavailable_attempt",),
    ),
    Mutant(
        "a pivot in doubt is given up",
        "libs/saga/state_machine.py",
        "if refused_pivot or state.phase is Phase.RUNNING:",
        "if step.kind is Kind.PIVOT or state.phase is Phase.RUNNING:",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_pivot_parks_the_saga",),
    ),
    Mutant(
        "a step in doubt is not compensated",
        "libs/saga/state_machine.py",
        "may_stand = progress.done or progress.in_doubt or",
        "may_stand = progress.done or",
        ("tests/unit/saga/test_state_machine.py::test_exhausted_in_doubt_step_is_compensated_too",),
    ),
    Mutant(
        "an operator can skip the pivot",
        "libs/saga/state_machine.py",
        "decided = all(step.kind is not Kind.PIVOT for step in undone)",
        "decided = True",
        ("tests/unit/saga/test_state_machine.py::test_no_step_is_skippable_while_the_pivot_is_in_doubt",),
    ),
)
