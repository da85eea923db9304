"""Tests of request priorities, load shedding and rate limits on the routes of an HTTP application."""

import asyncio
import math
from collections.abc import AsyncIterator
from typing import Annotated

import httpx
import pytest
import pytest_asyncio
from fastapi import APIRouter, BackgroundTasks, Depends, FastAPI, Header, Security

from dockyard.http.app import create_app
from dockyard.request.metadata import Priority, current_request
from dockyard.resilience.admission import (
    DEFAULT_MAX_CONCURRENCY,
    OVERLOAD_WINDOW_SECONDS,
    AdmissionController,
)
from dockyard.resilience.admission_http import (
    admission_control,
    admit,
    install_early_refusal,
    priority,
    rate_limit,
)
from dockyard.resilience.concurrency_limit import INITIAL_LIMIT
from dockyard.resilience.rate_limiter import LocalRateLimiter
from tests.support.fakes.manual_clock import ManualClock
from tests.support.virtual_time import run_in_virtual_time
from tests.support.waiting import work_for


async def show_priority() -> str:
    return current_request().priority.name


async def tenant(tenant: Annotated[str, Header()]) -> str:
    return tenant


@pytest.fixture
def clock() -> ManualClock:
    return ManualClock()


@pytest.fixture
def controller(clock: ManualClock) -> AdmissionController:
    return AdmissionController(
        "transfers", max_concurrency=1, max_latency_seconds=3600, clock=clock
    )


@pytest_asyncio.fixture
async def client(
    clock: ManualClock, controller: AdmissionController
) -> AsyncIterator[httpx.AsyncClient]:
    routes = APIRouter(prefix="/v1")
    for path, dependencies in {
        "/accounts/7/balance": [],
        "/accounts/7": [Depends(priority(Priority.NORMAL))],
        "/exports/7": [Depends(priority(Priority.SHEDDABLE))],
        "/refunds": [Depends(priority(Priority.CRITICAL))],
        "/transfers": [],
        "/by-address": [Depends(rate_limit("2/10s"))],
        "/by-tenant": [Depends(rate_limit("1/m", key=tenant))],
    }.items():
        routes.add_api_route(path, show_priority, dependencies=dependencies)
    app = create_app("bank", "Manages accounts.", routes)
    app.state.dockyard_rate_limiter, app.state.admission_controller = (
        LocalRateLimiter(clock),
        controller,
    )
    install_early_refusal(app, ["GET /v1/transfers"])
    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://bank/v1"
    ) as client:
        yield client


@pytest.mark.parametrize(
    ("path", "urgency", "expected"),
    [
        ("/accounts/7/balance", "", "NORMAL"),
        ("/exports/7", "", "SHEDDABLE"),
        ("/exports/7", "u=0", "SHEDDABLE"),
        ("/refunds", "", "CRITICAL"),
        ("/refunds", "u=7", "SHEDDABLE"),
    ],
)
async def test_the_route_declares_the_priority_and_a_client_can_only_lower_it(
    client: httpx.AsyncClient, path: str, urgency: str, expected: str
) -> None:
    assert (await client.get(path, headers={"Priority": urgency})).json() == expected


async def test_only_sheddable_requests_are_shed_and_only_during_overload(
    client: httpx.AsyncClient, controller: AdmissionController, clock: ManualClock
) -> None:
    await controller.acquire("running")
    for path, urgency in (("/transfers", ""), ("/exports/7", ""), ("/accounts/7", "u=6")):
        rejected = await client.get(path, headers={"Priority": urgency})
        assert (rejected.status_code, rejected.headers["Retry-After"]) == (429, "1"), path
    for path in ("/accounts/7/balance", "/accounts/7", "/refunds"):
        assert (await client.get(path)).status_code == 200, path

    clock.advance(OVERLOAD_WINDOW_SECONDS)
    assert (await client.get("/exports/7")).status_code == 200


async def test_a_rate_limited_client_gets_retry_after(
    client: httpx.AsyncClient, clock: ManualClock
) -> None:
    first, _, third = [await client.get("/by-address") for _ in range(3)]
    assert (first.headers["RateLimit"], first.headers["RateLimit-Policy"]) == (
        '"2/10s GET /v1/by-address";a=1;w=5',
        '"2/10s GET /v1/by-address";q=2;w=10',
    )
    assert (third.status_code, third.headers["Retry-After"]) == (429, "5")
    assert third.headers["RateLimit"] == '"2/10s GET /v1/by-address";a=0;w=5'

    clock.advance(5)
    assert (await client.get("/by-address")).status_code == 200


async def test_each_key_has_its_own_quota(client: httpx.AsyncClient) -> None:
    responses = [
        await client.get("/by-tenant", headers={"Tenant": name}) for name in ("ada", "ada", "grace")
    ]
    assert [response.status_code for response in responses] == [200, 429, 200]


@pytest.mark.parametrize("policy", ["", "100", "0/s", "1/0s", "10/month"])
def test_an_invalid_policy_is_rejected_when_the_route_is_declared(policy: str) -> None:
    with pytest.raises(ValueError, match="100/10s"):
        rate_limit(policy)


async def test_admit_sheds_load_on_a_plain_application() -> None:
    app = FastAPI()
    may_finish = asyncio.Event()

    @app.get("/reports", dependencies=[Depends(admit)])
    async def render() -> None:
        await may_finish.wait()

    async with (
        httpx.AsyncClient(transport=httpx.ASGITransport(app), base_url="http://bank") as client,
        asyncio.TaskGroup() as group,
    ):
        requests = [
            group.create_task(client.get("/reports")) for _ in range(DEFAULT_MAX_CONCURRENCY + 1)
        ]
        finished, _ = await asyncio.wait(requests, return_when=asyncio.FIRST_COMPLETED)
        may_finish.set()
        responses = await asyncio.gather(*requests)

    refused = finished.pop().result()
    assert (refused.status_code, refused.headers["Retry-After"], refused.headers["Load-Shed"]) == (
        429,
        "1",
        "1",
    )
    assert {response.status_code for response in responses} == {200, 429}


async def send_burst_to_slow_route(app: FastAPI) -> set[int]:
    """Send one request more than a new limit has slots for, and return the statuses."""

    @app.get("/reports", dependencies=[Depends(admit)])
    async def render() -> None:
        await work_for(6)

    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://bank"
    ) as client:
        requests = [client.get("/reports") for _ in range(INITIAL_LIMIT + 1)]
        return {response.status_code for response in await asyncio.gather(*requests)}


def test_a_plain_application_can_declare_a_slow_route() -> None:
    app = FastAPI()
    admission_control(app, max_latency_seconds=15)

    assert run_in_virtual_time(send_burst_to_slow_route(app)) == {200}


def test_the_warning_about_a_slow_route_names_the_option(caplog: pytest.LogCaptureFixture) -> None:
    assert run_in_virtual_time(send_burst_to_slow_route(FastAPI())) == {200, 429}
    assert "raise `max_latency_seconds` in `admission_control`" in caplog.text


@pytest.mark.parametrize("seconds", [0, -1, math.inf, math.nan])
def test_an_invalid_latency_is_rejected_when_it_is_declared(seconds: float) -> None:
    with pytest.raises(ValueError, match=f"max_latency_seconds={seconds}"):
        admission_control(FastAPI(), max_latency_seconds=seconds)


def test_an_application_has_one_latency() -> None:
    app = FastAPI()
    admission_control(app, max_latency_seconds=15)
    admission_control(app, max_latency_seconds=15)  # A lifespan runs again in each test.

    with pytest.raises(ValueError, match="already has 15; its routes share one limit"):
        admission_control(app, max_latency_seconds=5)


async def test_only_the_concurrency_limit_marks_its_refusals(
    client: httpx.AsyncClient, controller: AdmissionController
) -> None:
    await controller.acquire("the only slot")
    shed = await client.get("/transfers")
    *_, over_quota = [await client.get("/by-address") for _ in range(3)]

    assert (shed.status_code, shed.headers.get("Load-Shed")) == (429, "1")
    assert (over_quota.status_code, over_quota.headers.get("Load-Shed")) == (429, None)


async def test_a_request_holds_one_slot_and_its_background_task_none() -> None:
    app = FastAPI(dependencies=[Depends(admit)])
    counts = []

    async def count_slots() -> None:
        counts.append(len(app.state.admission_controller.in_flight))

    @app.get("/reports", dependencies=[Security(admit, scopes=["staff"])])
    async def render(tasks: BackgroundTasks) -> None:
        await count_slots()
        tasks.add_task(count_slots)

    async with httpx.AsyncClient(
        transport=httpx.ASGITransport(app), base_url="http://bank"
    ) as client:
        await client.get("/reports")

    assert counts == [1, 0]
