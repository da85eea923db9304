"""What `dockyard status` reads out of a service's metrics."""

from pathlib import Path

import pytest

from dockyard.commands.platform import _waiting
from dockyard.deployment import Deployment
from dockyard.local.platform import Address
from dockyard.local.status import ProcessStatus, look
from dockyard.local.vitals import Vitals, read
from libs.kernel.errors import Unavailable
from libs.resilience.breaker import BreakerConfig, CircuitBreaker
from libs.telemetry import metrics


async def down() -> None:
    raise Unavailable("down")


async def test_each_breaker_is_told_and_one_that_is_open_is_shown() -> None:
    quay, crane = (CircuitBreaker(peer, BreakerConfig(calls_min=1)) for peer in ("quay", "crane"))
    assert quay.state == "closed"
    with pytest.raises(Unavailable):
        await crane.call(down)
    breakers = read(metrics.render().decode()).breakers
    assert (breakers["quay"], breakers["crane"]) == ("closed", "open")
    shown = ProcessStatus("berth", "ready", 1, (), 0.0, 0, "", None, None, {}, {}, {"quay": "closed", "crane": "open"})
    assert list(_waiting(shown)) == ["berth: its breaker to crane is open"]


def test_a_deployment_whose_orders_stand_still_is_not_well(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dockyard.local.status.ask", lambda _: Vitals(lag_seconds={"sagas": 600.0, "outbox": 1.0}))
    found = look(Path("elsewhere"), Deployment({"order": Address("order", 8101, 9101, "http://order:8121")}))
    assert found.problems == ("order: sagas 600 s behind: see its log",)
