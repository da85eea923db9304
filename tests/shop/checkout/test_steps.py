"""Tests that every mode runs all of the checkout's actions, and of the check that refuses a start otherwise."""

from typing import Any

import pytest

from dockyard import Action, Saga
from order.checkout.cancellation import CANCELLATION
from order.checkout.completeness import find_missing_steps, find_missing_undos
from order.checkout.modes import ACTIONS_BY_MODE
from order.checkout.orchestrated import CHECKOUT
from shop.checkout import ACTIONS, Checkout
from shop.coordination_modes import CoordinationMode

PAY, PACK, SCORE, NOTIFY, RETIRED = (
    Action("other", name, request=Checkout)
    for name in ("pay", "pack", "score", "notify", "retired")
)


@pytest.mark.parametrize("mode", list(CoordinationMode))
def test_a_mode_runs_the_actions_in_their_listed_order(mode: CoordinationMode) -> None:
    """The erasure relies on this order."""
    assert list(dict.fromkeys(ACTIONS_BY_MODE[mode])) == list(ACTIONS)


def test_the_cancellation_undoes_every_step() -> None:
    assert list(find_missing_undos(CHECKOUT, CANCELLATION)) == []


def declare_checkout() -> Saga[Checkout]:
    saga = Saga("checkout", input=Checkout, version=2)
    saga.step(SCORE, lambda run: run.input, compensate=False)
    saga.step(RETIRED, lambda run: run.input, until=1)
    saga.step(PACK, lambda run: run.input, when=lambda run: run.input.cannot_wait, since=2)
    saga.step(PAY, lambda run: run.input, pivot=True)
    saga.step(NOTIFY, lambda run: run.input)
    return saga


def declare_cancellation(*actions: Action[Any, Any]) -> Saga[Checkout]:
    saga = Saga("cancellation", input=Checkout)
    for action in actions:
        saga.undo(action, pivot=action is actions[0])
    return saga


def test_a_mode_needs_every_action_of_the_newest_version_even_a_conditional_one() -> None:
    checkout = declare_checkout()
    actions = [SCORE, PACK, PAY, NOTIFY]
    assert checkout.actions == actions

    assert list(find_missing_steps(checkout, actions, {"a": actions, "b": actions[::-1]})) == []
    (problem,) = find_missing_steps(checkout, actions, {"a": actions, "b": [SCORE, PAY, NOTIFY]})
    assert problem.startswith("add pack to the mode b")


def test_an_action_that_only_one_mode_has_is_missing_from_the_others_and_from_the_list() -> None:
    checkout = declare_checkout()
    modes = {"a": checkout.actions, "b": [*checkout.actions, RETIRED]}

    unlisted, missing = find_missing_steps(checkout, checkout.actions, modes)

    assert unlisted.startswith("add retired to `ACTIONS`")
    assert missing.startswith("add retired to the mode a")


def test_a_cancellation_needs_only_the_compensations_and_may_have_more() -> None:
    checkout = declare_checkout()

    assert list(find_missing_undos(checkout, declare_cancellation(PACK, RETIRED))) == []
    (problem,) = find_missing_undos(checkout, declare_cancellation(RETIRED))
    assert problem == "add an `undo` of pack to the saga cancellation"
