"""Tests that the sagas and the table of checkout steps name the same participants, and of the Pydantic step events."""

from datetime import UTC, datetime

import pytest

from dockyard import InvalidRequestError
from dockyard.payloads import Codec
from dockyard.saga.builder import compile_saga
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from shop.checkout_events import to_timestamp
from shop.checkout_steps import STEPS
from shop.events.v1.events_pb2 import Checkout
from shop.kernel.v1.kernel_pb2 import Line
from shop.step_events import StepCompleted

ACTIONS = [step.action for step in STEPS]


def test_the_saga_runs_the_steps_in_the_order_of_the_table() -> None:
    assert [activity.action for activity in compile_saga(CHECKOUT).remote_activities] == ACTIONS


def test_a_cancellation_compensates_every_step_in_reverse_order() -> None:
    assert [activity.action for activity in compile_saga(CANCELLATION).remote_activities] == ACTIONS[::-1]


def test_a_pydantic_event_passes_the_checkout_on_unchanged() -> None:
    checkout = Checkout(order_id="ord_1", lines=[Line(sku="lamp", quantity=2)], card="sealed", cannot_wait=True)
    event = StepCompleted(checkout=checkout, at=to_timestamp(datetime(2026, 1, 31, tzinfo=UTC)))
    codec = Codec(StepCompleted)

    assert codec.decode(codec.encode(event)) == event


@pytest.mark.parametrize("checkout", ['{"cannot_wait": "secret"}', "7", '"secret"'])
def test_an_invalid_checkout_is_reported_without_its_data(checkout: str) -> None:
    with pytest.raises(InvalidRequestError, match="not a valid Checkout") as raised:
        Codec(StepCompleted).decode(f'{{"checkout": {checkout}, "at": "2026-01-31T00:00:00Z"}}'.encode())
    assert "secret" not in str(raised.value)
