from datetime import timedelta

from msgspec.structs import replace

from dockyard.telemetry import metrics
from order.adapters.order_metrics import record_order_metrics
from order.domain import OrderCancelled, OrderConfirmed, OrderPlaced, evolve, place
from order.ports import OrderStreamAppend
from tests.unit.order.test_domain import NOON, PRICES, confirmed_order, pending_order, place_command

TCC_LABELS = {"coordination": "tcc"}


def test_order_is_counted_when_placed_and_timed_when_decided() -> None:
    def read_metrics() -> list[float]:
        ended = {**TCC_LABELS, "outcome": "confirmed"}
        samples = (
            ("dockyard_orders_placed_total", TCC_LABELS),
            ("dockyard_order_duration_seconds_sum", ended),
        )
        return [metrics.REGISTRY.get_sample_value(name, labels) or 0.0 for name, labels in samples]

    before = read_metrics()
    placed, at = replace(pending_order(), coordination="tcc"), NOON + timedelta(seconds=3)
    event, *_ = place(place_command(), PRICES)
    assert isinstance(event, OrderPlaced)
    record_order_metrics([OrderStreamAppend(placed, 0, (event,))])
    record_order_metrics([OrderStreamAppend(evolve(placed, OrderConfirmed(at)), 1, (OrderConfirmed(at),))])
    assert [current - previous for current, previous in zip(read_metrics(), before, strict=True)] == [1, 3]


def test_cancelling_a_confirmed_order_records_no_latency() -> None:
    def observation_count() -> float:
        samples = (sample for family in metrics.REGISTRY.collect() for sample in family.samples)
        return sum(sample.value for sample in samples if sample.name == "dockyard_order_duration_seconds_count")

    before, event = observation_count(), OrderCancelled("wrong colour", NOON + timedelta(days=1))
    record_order_metrics([OrderStreamAppend(confirmed_order(), 4, (event,))])
    assert observation_count() == before
