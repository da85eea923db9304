"""Mutants of the saga state machine."""

from tests.mutants.bug import Bug

BUGS = (
    Bug(
        "a saga with time left gives up after its attempts",
        "libs/saga/machine.py",
        "(isinstance(entry, StepFailed) and entry.awaits_recovery)",
        "False",
        ("tests/unit/saga/test_machine.py::test_a_patient_saga_waits_before_the_pivot_too_but_not_for_who_fails_it",),
    ),
    Bug(
        "steps are compensated in forward order",
        "libs/saga/machine.py",
        "    for group in reversed(_reached(saga, state)):\n        left =",
        "    for group in _reached(saga, state):\n        left =",
        ("tests/unit/saga/test_machine.py::test_giving_up_before_the_pivot_undoes_that_step_too",),
    ),
    Bug(
        "an absent participant uses up attempts",
        "libs/saga/machine.py",
        "return waits and entry.kind is not FaultKind.IN_DOUBT",
        "return False",
        ("tests/unit/saga/test_machine.py::test_who_is_away_is_waited_for_however_long",),
    ),
    Bug(
        "a saga is parked without a reason",
        "libs/saga/machine.py",
        'return Parked(f"step {step.name} {what}: {progress.message or progress.code}")',
        'return Parked("")',
        ("tests/unit/saga/test_machine.py::test_a_step_after_the_pivot_that_fails_or_refuses_is_parked",),
    ),
    Bug(
        "a takeover assumes that the log is complete",
        "libs/saga/machine.py",
        "return state if phase is Phase.COMPENSATING else replace(state, lagging=True)",
        "return state",
        ("tests/unit/saga/test_machine.py::test_who_takes_a_saga_up_undoes_whatever_may_have_been_sent",),
    ),
    Bug(
        "a saga compensates while its pivot is in doubt",
        "libs/saga/machine.py",
        "return group[0].kind is Kind.PIVOT and not in_doubt",
        "return group[0].kind is Kind.PIVOT",
        ("tests/unit/saga/test_machine.py::test_a_cancel_request_waits_while_the_pivot_is_in_doubt",),
    ),
    Bug(
        "a definite failure clears an earlier doubt",
        "libs/saga/machine.py",
        "doubt = before.in_doubt or kind is not FaultKind.UNAVAILABLE",
        "doubt = kind is not FaultKind.UNAVAILABLE",
        ("tests/unit/saga/test_machine.py::test_a_pivot_that_was_in_doubt_once_stays_so_whatever_its_later_tries_say",),
    ),
    Bug(
        "a pivot in doubt is given up",
        "libs/saga/machine.py",
        "if refused_pivot or state.phase is Phase.RUNNING:",
        "if step.kind is Kind.PIVOT or state.phase is Phase.RUNNING:",
        ("tests/unit/saga/test_machine.py::test_a_pivot_in_doubt_is_never_given_up_but_parked",),
    ),
    Bug(
        "a step in doubt is not compensated",
        "libs/saga/machine.py",
        "may_stand = progress.done or progress.in_doubt or",
        "may_stand = progress.done or",
        ("tests/unit/saga/test_machine.py::test_giving_up_before_the_pivot_undoes_that_step_too",),
    ),
    Bug(
        "an operator can skip the pivot",
        "libs/saga/machine.py",
        "decided = all(step.kind is not Kind.PIVOT for step in undone)",
        "decided = True",
        (
            "tests/unit/saga/test_machine.py::test_nobody_proves_the_pivot_nor_what_comes_after_it_before_it_has_answered",
        ),
    ),
)
