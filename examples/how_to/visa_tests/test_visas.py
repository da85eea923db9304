"""A test of the external action in outside_api.py, with respx in place of the consulate's API."""

from collections.abc import AsyncIterator

import httpx
import pytest
import respx

from dockyard import ExternalCall
from dockyard.auth import DevelopmentIssuer
from dockyard.testing import RunningSystem
from examples.how_to.outside_api import Visa, VisaRequest, VisaSettings, apply, service


@pytest.fixture
async def visas(system: RunningSystem) -> AsyncIterator[None]:
    """Run the service in the test's own process, on the migrated database of `system`."""
    settings = VisaSettings(
        database_url=system.platform.database_urls["visas"],
        peers={"consulate": "https://consulate.example"},
        consulate_api_key="test",
        auth_development_key=DevelopmentIssuer().public_key,
        http_port=8000,  # `running` listens on no port.
        admin_http_port=8001,
    )
    async with service.running(settings, background_tasks=False):
        yield


@pytest.mark.usefixtures("visas")
async def test_a_lost_response_is_retried_with_the_same_key(respx_mock: respx.MockRouter) -> None:
    route = respx_mock.post("https://consulate.example/visas")
    route.side_effect = [httpx.ReadTimeout, httpx.Response(201, json={"number": 7})]
    call = ExternalCall("trip_1", "visa", idempotency_key="k", action_key="k", is_retry=False)

    visa = await apply.function(call, VisaRequest(passport="X1"))

    assert visa == Visa(number=7)
    assert route.call_count == 2
    assert route.calls.last.request.headers["Idempotency-Key"] == "k"
