"""Tests that send the same traffic through plain httpx, as the control, and through our clients with their defaults.

They run in virtual time. The documents on the retry and the circuit breaker list the cases in which ours is worse.
"""

import asyncio
import random  # noqa: TID251  (tenacity takes its jitter from it)
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest

from dockyard.clock import SystemClock
from dockyard.resilience import BreakerConfig, ResilientTransport
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.http_client import ResilientHttpClient
from tests.framework.guarantees.simulation import simulated_api as apis
from tests.framework.guarantees.simulation.simulated_api import URL, OpenClient, now
from tests.support.virtual_time import LoopClock
from tests.support.waiting import work_for

Api = type[apis.Healthy]
Traffic = Callable[[httpx.AsyncClient], Awaitable[list["Call"]]]

DEAD_APIS = [apis.Refusing, apis.Unavailable, apis.Hanging, apis.StallingAfterHeaders]


@pytest.fixture(autouse=True)
def isolate(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    """Give the clients the virtual clock, the same jitter in every run, no proxy, and no certificates to load."""
    monkeypatch.setattr(SystemClock, "monotonic", LoopClock.monotonic)
    monkeypatch.setenv("no_proxy", "*")
    monkeypatch.setenv("SSL_CERT_FILE", "")
    monkeypatch.setenv("SSL_CERT_DIR", str(tmp_path))

    random.seed(0)
    yield
    random.seed()


# The clients


def plain_httpx() -> httpx.AsyncClient:
    return httpx.AsyncClient(base_url=URL)


def resilient_transport() -> httpx.AsyncClient:
    return httpx.AsyncClient(base_url=URL, transport=ResilientTransport("api"))


def service_client() -> httpx.AsyncClient:
    """Create the client that `service.http_client` returns."""
    return ResilientHttpClient(URL, CallPolicy("api"))


both_clients = pytest.mark.parametrize("our_client", [resilient_transport, service_client])


# The traffic


@dataclass(frozen=True)
class Call:
    started_at: float
    seconds: float
    error: httpx.HTTPError | None


async def call(
    client: httpx.AsyncClient, number: int = 0, *, delay_seconds: float = 0, **options: Any
) -> Call:
    await work_for(delay_seconds)

    started_at = now()
    try:
        response = await client.get(f"/{number}", **options)
        response.raise_for_status()
    except httpx.HTTPError as error:
        return Call(started_at, now() - started_at, error)
    return Call(started_at, now() - started_at, None)


async def rare(client: httpx.AsyncClient) -> list[Call]:
    return [await call(client, number, delay_seconds=60) for number in range(10)]


async def sequential(client: httpx.AsyncClient) -> list[Call]:
    return [await call(client, number) for number in range(20)]


async def concurrent(client: httpx.AsyncClient) -> list[Call]:
    return await asyncio.gather(*(call(client, number) for number in range(20)))


async def sustained(client: httpx.AsyncClient) -> list[Call]:
    """Begin three calls a second for 20 seconds, whether or not the earlier calls have ended."""
    return await asyncio.gather(
        *(call(client, number, delay_seconds=number / 3) for number in range(60))
    )


def count_completed(calls: list[Call]) -> int:
    return sum(each.error is None for each in calls)


# An API that works loses no calls


@pytest.mark.parametrize("traffic", [rare, sequential, concurrent])
@pytest.mark.parametrize(
    "api", [apis.Healthy, apis.Slow, apis.Flaky, apis.BrokenForOneInput, apis.Throttling]
)
def test_at_least_as_many_calls_complete(api: Api, traffic: Traffic) -> None:
    control = api().serve(plain_httpx, traffic)
    ours = api().serve(resilient_transport, traffic)

    assert count_completed(ours) >= count_completed(control) > 0


@pytest.mark.parametrize("api", [apis.Flaky, apis.Throttling])
def test_retries_complete_the_calls_that_the_control_loses(api: Api) -> None:
    control = api().serve(plain_httpx, sequential)
    ours = api().serve(resilient_transport, sequential)

    assert count_completed(control) < count_completed(ours) == len(ours)


@both_clients
def test_cancelled_calls_do_not_fail_the_next_calls(our_client: OpenClient) -> None:
    async def cancel_and_call(client: httpx.AsyncClient) -> Call:
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(call(client, number)) for number in range(10)]
            await work_for(2)
            for task in tasks:
                task.cancel()
        return await call(client)

    control = apis.Slow().serve(plain_httpx, cancel_and_call)
    ours = apis.Slow().serve(our_client, cancel_and_call)

    assert ours.error is control.error is None


# An API that is down gets fewer requests, until it recovers


@pytest.mark.parametrize("api", DEAD_APIS)
def test_a_dead_api_gets_fewer_requests(api: Api) -> None:
    control, ours = api(), api()

    control.serve(plain_httpx, sustained)
    ours.serve(resilient_transport, sustained)

    assert ours.attempts < control.attempts


def test_trials_that_hang_are_not_retried() -> None:
    async def overlapping(client: httpx.AsyncClient) -> list[Call]:
        return await asyncio.gather(
            *(call(client, number, delay_seconds=3 * number) for number in range(20))
        )

    api = apis.Hanging()
    api.serve(resilient_transport, overlapping)

    assert max(api.paths.count(f"/{number}") for number in range(10, 20)) == 1


@pytest.mark.parametrize("traffic", [rare, sustained])
@pytest.mark.parametrize("api", DEAD_APIS)
def test_calls_resume_within_the_open_period_and_one_call(api: Api, traffic: Traffic) -> None:
    recovers_at = 500 if traffic is rare else 10
    failed_call = api().serve(plain_httpx, call)
    resumes_at = recovers_at + BreakerConfig().open_seconds + failed_call.seconds

    ours = api(recovers_at).serve(resilient_transport, traffic)

    later_calls = [each for each in ours if each.started_at > resumes_at]
    assert ours[0].error or ours[0].started_at + ours[0].seconds > recovers_at
    assert count_completed(later_calls) == len(later_calls) > 0


# The cases in which ours is worse


def test_rare_calls_to_a_dead_api_send_more_requests_and_fail_later() -> None:
    control, ours = apis.Hanging(), apis.Hanging()

    control_calls = control.serve(plain_httpx, rare)
    our_calls = ours.serve(resilient_transport, rare)

    assert (control.attempts, ours.attempts) == (10, 22)
    assert (round(control_calls[0].seconds), round(our_calls[0].seconds)) == (5, 20)


def test_three_bad_inputs_among_the_first_five_fail_the_rest_of_a_loop() -> None:
    control = apis.BrokenForThreeInputs().serve(plain_httpx, sequential)
    ours = apis.BrokenForThreeInputs().serve(resilient_transport, sequential)

    assert (count_completed(control), count_completed(ours)) == (17, 2)


# Whatever the caller has told httpx still holds


@both_clients
@pytest.mark.parametrize(
    "calls", [1, 6]
)  # Six failures open the breaker while the calls wait to retry.
@pytest.mark.parametrize("api", [*DEAD_APIS, apis.Unreachable, apis.Disconnecting])
def test_errors_keep_their_classes(api: Api, calls: int, our_client: OpenClient) -> None:
    async def call_together(client: httpx.AsyncClient) -> list[Call]:
        return await asyncio.gather(*(call(client, number) for number in range(calls)))

    control = api().serve(plain_httpx, call)
    ours = api().serve(our_client, call_together)

    assert control.error is not None
    for each in ours:
        assert isinstance(each.error, type(control.error))


@both_clients
@pytest.mark.parametrize("timeout", [120, httpx.Timeout(5, read=None), None], ids=str)
def test_a_long_timeout_is_not_cut_short(
    timeout: httpx.Timeout | float | None, our_client: OpenClient
) -> None:
    control = apis.VerySlow().serve(plain_httpx, lambda client: call(client, timeout=timeout))
    ours = apis.VerySlow().serve(our_client, lambda client: call(client, timeout=timeout))

    assert ours.error is control.error is None


@both_clients
@pytest.mark.parametrize("timeout", [0.5, 60])
@pytest.mark.parametrize("api", [apis.Hanging, apis.Unreachable])
def test_an_attempt_ends_at_its_timeout_and_is_retried(
    api: Api, timeout: float, our_client: OpenClient
) -> None:
    control = api(recovers_at=0.1).serve(plain_httpx, lambda client: call(client, timeout=timeout))
    ours = api(recovers_at=0.1).serve(our_client, lambda client: call(client, timeout=timeout))

    assert isinstance(control.error, httpx.TimeoutException)
    assert ours.error is None
    assert ours.seconds == pytest.approx(control.seconds, abs=0.1)


@both_clients
def test_a_long_stream_arrives_line_by_line(our_client: OpenClient) -> None:
    async def get_arrival_times(client: httpx.AsyncClient) -> list[float]:
        async with client.stream("GET", "/") as response:
            return [now() async for _ in response.aiter_lines()]

    control = apis.Streaming().serve(plain_httpx, get_arrival_times)
    ours = apis.Streaming().serve(our_client, get_arrival_times)

    assert ours == pytest.approx(control)


@both_clients
def test_a_long_download_that_makes_progress_completes(our_client: OpenClient) -> None:
    control = apis.Streaming().serve(plain_httpx, call)
    ours = apis.Streaming().serve(our_client, call)

    assert ours.error is control.error is None


@both_clients
@pytest.mark.parametrize("timeout", [5, None])
def test_a_long_upload_arrives_whole(timeout: float | None, our_client: OpenClient) -> None:
    async def produce() -> AsyncIterator[bytes]:
        for _ in range(30):
            await work_for(10)
            yield b"part"

    async def upload(client: httpx.AsyncClient) -> bytes:
        response = await client.put("/", content=produce(), timeout=timeout)
        return response.content

    control = apis.Healthy().serve(plain_httpx, upload)
    ours = apis.Healthy().serve(our_client, upload)

    assert ours == control == b"part" * 30


@both_clients
def test_no_timeout_keeps_the_retries_and_the_breaker(our_client: OpenClient) -> None:
    async def call_without_timeout(client: httpx.AsyncClient) -> list[Call]:
        client.timeout = httpx.Timeout(None)
        return await sequential(client)

    api = apis.Unavailable()
    api.serve(our_client, call_without_timeout)

    assert api.paths.count("/0") > 1
    assert api.paths.count("/19") == 0


@pytest.mark.parametrize(
    "our_client",
    [
        lambda: httpx.AsyncClient(
            base_url=URL, transport=ResilientTransport("api", deadline_seconds=30)
        ),
        lambda: ResilientHttpClient(URL, CallPolicy("api"), deadline_seconds=30),
    ],
    ids=["resilient_transport", "service_client"],
)
def test_no_timeout_keeps_a_deadline_that_the_caller_has_set(our_client: OpenClient) -> None:
    ours = apis.Hanging().serve(our_client, lambda client: call(client, timeout=None))

    assert isinstance(ours.error, httpx.ReadTimeout)
    assert ours.seconds == pytest.approx(30)


@both_clients
@pytest.mark.parametrize("error", [FileNotFoundError(), httpx.ReadError("a download has failed")])
def test_uploads_whose_source_fails_do_not_fail_the_next_calls(
    our_client: OpenClient, error: Exception
) -> None:
    async def produce() -> AsyncIterator[bytes]:
        yield b"part"
        raise error

    async def upload_and_call(client: httpx.AsyncClient) -> Call:
        for _ in range(10):
            with pytest.raises((FileNotFoundError, httpx.TransportError)):
                await client.put("/", content=produce())
        return await call(client)

    assert apis.Healthy().serve(our_client, upload_and_call).error is None


def test_redirects_share_a_deadline() -> None:
    async def redirect(request: httpx.Request) -> httpx.Response:
        await work_for(2)
        return httpx.Response(307, headers={"Location": "/next"})

    def open_client() -> httpx.AsyncClient:
        transport = ResilientTransport("api", httpx.MockTransport(redirect), deadline_seconds=5)
        return httpx.AsyncClient(base_url=URL, transport=transport, follow_redirects=True)

    ours = apis.Healthy().serve(open_client, call)

    assert isinstance(ours.error, httpx.ReadTimeout)
    assert ours.seconds == pytest.approx(5)
