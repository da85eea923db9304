"""The request rates and the health that the console derives from the services' metrics."""

from collections.abc import Mapping, Sequence

import httpx

from dockyard.clock import SystemClock
from dockyard_cli.console.monitor import (
    Monitor,
    ServiceHealth,
    Traffic,
    compute_rates,
    count_traffic,
    parse_samples,
)
from dockyard_cli.console.replicas import Replica

METRICS = """\
# TYPE dockyard_http_requests_total counter
dockyard_http_requests_total{method="POST",route="/v1/orders",status="202"} 100.0
dockyard_http_requests_total{method="POST",route="/v1/orders",status="429"} 20.0
dockyard_http_requests_total{method="POST",route="/v1/orders",status="503"} 3.0
dockyard_http_requests_total{method="GET",route="/v1/orders/{order_id}",status="404"} 1.0
dockyard_http_requests_total{method="GET",route="/readyz",status="503"} 1000.0
dockyard_http_requests_total{method="GET",route="/v1/transactions",status="200"} 1000.0
dockyard_grpc_calls_total{code="UNAVAILABLE",method="shop.order.v1.OrderService/GetOrder"} 2.0
dockyard_grpc_calls_total{code="OK",method="dockyard.v1.ParticipantService/GetTrail"} 1000.0
dockyard_participant_commands_total{outcome="rejected"} 10.0
dockyard_participant_commands_total{outcome="failed"} 4.0
"""


def test_traffic_counts_requests_and_commands_but_not_probes_or_the_consoles_own_queries() -> None:
    assert count_traffic(parse_samples(METRICS)) == Traffic(requests=140, errors=9, shed=20)
    assert count_traffic(parse_samples("")) == Traffic()


def test_a_restarted_process_has_no_rate_until_its_next_scrape() -> None:
    assert compute_rates((1, Traffic(10, 2, 0)), (3, Traffic(30, 2, 4))) == Traffic(10, 0, 2)
    assert compute_rates((1, Traffic(10, 2, 0)), (3, Traffic(5, 0, 0))) is None


class FakeSystem:
    """Three services whose metrics a test sets. A service without metrics does not respond."""

    services: Sequence[str] = ("trips", "hotels", "flights")

    def __init__(self) -> None:
        self.metrics = dict.fromkeys(self.services, "")
        self._monitor = Monitor(
            httpx.AsyncClient(transport=httpx.MockTransport(self._respond)), self, SystemClock()
        )

    async def find(self) -> Sequence[Replica]:
        return [Replica(name, name, f"http://{name}") for name in self.services]

    async def scrape(self) -> Mapping[str, ServiceHealth]:
        self._monitor.expire()
        return await self._monitor.services()

    def _respond(self, request: httpx.Request) -> httpx.Response:
        if request.url.host not in self.metrics:
            raise httpx.ReadTimeout("frozen")
        return httpx.Response(200, text=self.metrics[request.url.host])


async def test_only_the_frozen_service_is_blamed_for_what_the_others_report() -> None:
    system = FakeSystem()
    system.metrics["flights"] = (
        'dockyard_events_consumed_total{group="flights-rooms",topic="rooms"} 0.0\n'
    )
    await system.scrape()
    system.metrics = {
        "trips": 'dockyard_calls_failed_total{peer="flights"} 3.0\n'
        'dockyard_lag_seconds{component="sagas"} 40.0\n'
        'dockyard_backlog_items{component="sagas"} 1.0\n',
        "hotels": 'dockyard_lag_seconds{component="consumer flights-rooms"} 40.0\n',
    }

    await system.scrape()
    services = await system.scrape()

    assert {name: item.tone for name, item in services.items()} == {
        "trips": "busy",
        "hotels": "good",
        "flights": "bad",
    }
    assert [name for name, item in services.items() if item.failures] == ["flights"]
    assert (services["flights"].lagging, services["flights"].consumes) == (
        {"consumer flights-rooms": 40},
        {"rooms"},
    )


async def test_a_slow_consumer_is_blamed_instead_of_its_publisher() -> None:
    system = FakeSystem()
    system.metrics["hotels"] = 'dockyard_lag_seconds{component="consumer flights-rooms"} 40.0\n'
    system.metrics["trips"] = 'dockyard_lag_seconds{component="outbox"} 40.0\n'

    assert [service.tone for service in (await system.scrape()).values()] == [
        "warn",
        "good",
        "warn",
    ]


async def test_a_service_that_fails_its_commands_is_not_shown_as_merely_waiting() -> None:
    system, scrapes = FakeSystem(), []
    for failed in (0, 10):
        system.metrics["hotels"] = (
            f'dockyard_participant_commands_total{{outcome="failed"}} {failed}\n'
            'dockyard_lag_seconds{component="holds"} 12\n'
            'dockyard_backlog_items{component="holds"} 1\n'
        )
        scrapes.append((await system.scrape())["hotels"])

    assert [hotels.tone for hotels in scrapes] == ["busy", "warn"]


async def test_waiting_sagas_are_counted_and_are_a_problem_only_if_overdue() -> None:
    system = FakeSystem()
    for name, overdue_seconds in (("trips", 3), ("hotels", 40)):
        system.metrics[name] = (
            f'dockyard_lag_seconds{{component="waiting sagas"}} {overdue_seconds}\n'
            'dockyard_backlog_items{component="waiting sagas"} 100000\n'
        )

    services = (await system.scrape()).values()

    assert [(item.tone, item.waiting_sagas) for item in services] == [
        ("good", 100_000),
        ("busy", 100_000),
        ("good", 0),
    ]


async def test_the_backlog_counts_each_running_item_once_and_no_waiting_saga() -> None:
    system = FakeSystem()
    items = {"sagas": 60, "stalled sagas trip": 10, "waiting sagas": 1000, "external calls": 2}
    system.metrics["trips"] = "".join(
        f'dockyard_backlog_items{{component="{name}"}} {count}\n' for name, count in items.items()
    )

    assert [service.backlog for service in (await system.scrape()).values()] == [62, 0, 0]
