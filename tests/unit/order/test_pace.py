from datetime import timedelta

from msgspec.structs import replace

from libs.telemetry import metrics, names
from services.order.adapters.pace import measure
from services.order.domain import OrderCancelled, OrderConfirmed, OrderPlaced, evolve, place
from services.order.ports import Appended
from tests.unit.order.test_domain import NOON, PRICES, confirmed, pending, wanted

TCC = {"coordination": "tcc"}


def test_an_order_is_counted_when_it_is_taken_and_measured_when_it_has_ended() -> None:
    def told() -> list[float]:
        ended = {**TCC, "outcome": "confirmed"}
        samples = ((f"{names.METRIC_ORDERS_PLACED}_total", TCC), (f"{names.METRIC_ORDER_SECONDS}_sum", ended))
        return [metrics.REGISTRY.get_sample_value(name, labels) or 0.0 for name, labels in samples]

    before = told()
    placed, at = replace(pending(), coordination="tcc"), NOON + timedelta(seconds=3)
    event, *_ = place(wanted(), PRICES)
    assert isinstance(event, OrderPlaced)
    measure([Appended(placed, 0, (event,))])
    measure([Appended(evolve(placed, OrderConfirmed(at)), 1, (OrderConfirmed(at),))])
    assert [now - was for now, was in zip(told(), before, strict=True)] == [1, 3]


def test_a_confirmed_order_that_is_taken_back_has_not_ended_again() -> None:
    def ended() -> float:
        found = (one for family in metrics.REGISTRY.collect() for one in family.samples)
        return sum(one.value for one in found if one.name == f"{names.METRIC_ORDER_SECONDS}_count")

    before, event = ended(), OrderCancelled("wrong colour", NOON + timedelta(days=1))
    measure([Appended(confirmed(), 4, (event,))])
    assert ended() == before
