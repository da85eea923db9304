"""Tests, in virtual time, of the calls that count against a circuit breaker with the default thresholds."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from functools import partial
from typing import Any

import httpx
import pytest

from dockyard.errors import InDoubtError, RejectedError
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.request.metadata import RequestMetadata, use_request_metadata
from dockyard.resilience import BREAKER_KEY, BreakerConfig, CircuitBreaker, ResilientTransport
from dockyard.resilience.call_policy import CallPolicy
from dockyard.settings import ServiceSettings
from tests.support.virtual_time import LoopClock, run_in_virtual_time
from tests.support.waiting import work_for

CONFIG = BreakerConfig()
CLOCK = LoopClock()
LONG_SECONDS = 100


class GuardedApi:
    """An API that fails the paths below `/bad`, with a client and its circuit breaker."""

    def __init__(self, **options: Any) -> None:
        self.is_down = False
        self.breaker = CircuitBreaker("api", CONFIG, CLOCK)
        self.policy = CallPolicy("api", CLOCK, breaker=self.breaker, **options)
        transport = ResilientTransport(self.policy, httpx.MockTransport(self._respond))
        self.client = httpx.AsyncClient(
            base_url="http://api", transport=transport, follow_redirects=True
        )

    def _respond(self, request: httpx.Request) -> httpx.Response:
        if request.url.path == "/moved":
            return httpx.Response(307, headers={"Location": "/bad"})
        return httpx.Response(500 if self.is_down or request.url.path.startswith("/bad") else 200)

    async def get_all(self, *paths: str, **options: Any) -> None:
        for path in paths:
            with suppress(httpx.TransportError):
                await self.client.get(path, **options)

    async def hang(self, timeout_seconds: float = LONG_SECONDS) -> None:
        await self.policy.call(
            asyncio.Event().wait, idempotent=True, max_attempts=4, timeout_seconds=timeout_seconds
        )


@pytest.mark.parametrize(
    ("paths", "options", "state"),
    [
        (["/bad"] * 4, {}, "closed"),
        (["/bad"] * 5, {}, "open"),
        (["/moved"] * 4, {}, "closed"),
        (["/moved"] * 5, {}, "open"),
        (["/bad"] * 20, {"headers": {"Idempotency-Key": "order-1"}}, "closed"),
        (["/bad"] * 20, {"extensions": {BREAKER_KEY: 0}}, "closed"),
    ],
)
def test_requests_with_one_key_count_once(
    paths: list[str], options: dict[str, Any], state: str
) -> None:
    async def run() -> None:
        api = GuardedApi()
        await api.get_all(*paths, **options)
        assert api.breaker.state == state

    run_in_virtual_time(run())


@pytest.mark.parametrize(
    ("paths", "state"),
    [
        (["/moved"] * 5, "open"),
        (["/bad"] * 4 + ["/moved"], "open"),
        (["/moved", "/good"] * 10, "closed"),
    ],
)
def test_rare_requests_count_with_the_outcome_of_their_redirect(
    paths: list[str], state: str
) -> None:
    async def run() -> None:
        api = GuardedApi()
        for path in paths:
            await work_for(2 * CONFIG.window_seconds)
            await api.get_all(path)
        assert api.breaker.state == state

    run_in_virtual_time(run())


@pytest.mark.parametrize(
    ("errors", "is_failure"),
    [
        ([RejectedError("declined"), KeyError()], False),
        ([ExceptionGroup("inner", [RejectedError("declined")])], False),
        ([RejectedError("declined"), ConnectionError()], True),
    ],
)
async def test_a_task_group_fails_only_if_one_of_its_errors_does(
    errors: list[Exception], is_failure: bool
) -> None:
    breaker = CircuitBreaker("api", BreakerConfig(min_calls=1, exclude=[KeyError]), CLOCK)

    with pytest.raises(ExceptionGroup), breaker.admit():
        raise ExceptionGroup("outer", errors)

    assert (breaker.state != "closed") == is_failure


def test_exclude_takes_only_exception_classes() -> None:
    predicates: Any = [lambda error: True]

    with pytest.raises(TypeError, match="exception classes"):
        BreakerConfig(exclude=predicates)


async def test_the_breaker_key_overrides_the_idempotency_key() -> None:
    api = GuardedApi()
    headers = {"Idempotency-Key": "same"}
    await asyncio.gather(
        *(api.get_all("/bad", headers=headers, extensions={BREAKER_KEY: key}) for key in "abcde")
    )
    assert api.breaker.state != "closed"


async def test_a_request_that_is_sent_again_counts_again() -> None:
    api = GuardedApi()
    request = api.client.build_request("POST", "/bad")
    for _ in range(CONFIG.min_calls):
        await api.client.send(request)
    assert api.breaker.state != "closed"


def test_the_attempts_of_a_read_count_once() -> None:
    async def fail() -> None:
        raise InDoubtError("lost")

    async def run() -> None:
        api = GuardedApi()
        for _ in range(CONFIG.min_calls):
            assert api.breaker.state == "closed"
            with pytest.raises(InDoubtError):
                await api.policy.read(fail, LONG_SECONDS)
        assert api.breaker.state == "open"

    run_in_virtual_time(run())


async def hang_until(api: GuardedApi, ending: str, seconds: float) -> None:
    def in_handler(timeout_seconds: float) -> Awaitable[None]:
        return run_handler(
            ServiceSettings.model_construct(), None, Invocation("hang", api.hang, timeout_seconds)
        )

    match ending:
        case "call-deadline":
            await api.hang(seconds)
        case "read-deadline":
            await api.policy.read(asyncio.Event().wait, seconds)
        case "handler-timeout":
            await in_handler(seconds)
        case "step-deadline":
            with use_request_metadata(
                RequestMetadata(CLOCK.monotonic() + seconds, step_timeout_seconds=seconds)
            ):
                await api.hang()
        case "remote-deadline":
            with use_request_metadata(RequestMetadata(CLOCK.monotonic() + seconds)):
                await api.hang()
        case "cancelled-call":
            await asyncio.wait_for(api.hang(), seconds)
        case "cancelled-handler":
            await asyncio.wait_for(in_handler(LONG_SECONDS), seconds)


@pytest.mark.parametrize("seconds", [0.1, LONG_SECONDS - 1])
@pytest.mark.parametrize(
    ("ending", "state"),
    [
        ("call-deadline", "open"),
        ("read-deadline", "open"),
        ("handler-timeout", "open"),
        ("step-deadline", "open"),
        ("remote-deadline", "closed"),
        ("cancelled-call", "closed"),
        ("cancelled-handler", "closed"),
    ],
)
def test_only_own_timeouts_count(ending: str, state: str, seconds: float) -> None:
    async def run() -> None:
        api = GuardedApi()
        calls = [hang_until(api, ending, seconds) for _ in range(CONFIG.min_calls)]
        assert all(await asyncio.gather(*calls, return_exceptions=True))
        assert api.breaker.state == state

    run_in_virtual_time(run())


def test_time_in_the_bulkheads_queue_does_not_count() -> None:
    async def run() -> None:
        api = GuardedApi(max_calls=10)
        calls = [api.policy.read(partial(asyncio.sleep, 6), 10) for _ in range(30)]
        assert (await asyncio.gather(*calls, return_exceptions=True)).count(None) == 10
        assert api.breaker.state == "closed"

    run_in_virtual_time(run())


@pytest.mark.parametrize("outage_rounds", range(5))
@pytest.mark.parametrize("paths", [("/bad", "/good"), ("/bad/1", "/bad/2", "/good")])
def test_bad_records_as_trials_do_not_keep_the_breaker_open(
    paths: tuple[str, ...], outage_rounds: int
) -> None:
    async def poll(api: GuardedApi) -> str:
        await work_for(60)
        await api.get_all(*paths)
        return api.breaker.state

    async def run() -> None:
        api = GuardedApi()
        api.is_down = True
        await api.get_all(*["/good"] * CONFIG.min_calls)
        for _ in range(outage_rounds):
            assert await poll(api) == "open"

        api.is_down = False
        assert "closed" in [await poll(api) for _ in paths]

    run_in_virtual_time(run())


def test_hanging_calls_neither_delay_nor_undo_a_recovery() -> None:
    async def run() -> None:
        api = GuardedApi()
        hanging = asyncio.gather(*(api.hang() for _ in range(10)), return_exceptions=True)
        await api.get_all(*["/bad"] * CONFIG.min_calls)
        await work_for(CONFIG.open_seconds)
        trial = asyncio.gather(api.hang(), return_exceptions=True)

        await work_for(1.01 * CONFIG.open_seconds)
        assert not trial.done()
        assert (await api.client.get("/good")).is_success

        await asyncio.gather(trial, hanging)
        assert api.breaker.state == "closed"

    run_in_virtual_time(run())


async def test_a_retry_does_not_count_again_after_other_calls_have_succeeded() -> None:
    breaker = CircuitBreaker("api")
    records = range(50)
    bad_records = records[::10]

    for record in [*records, *bad_records]:
        with suppress(ConnectionError), breaker.admit(key=record):
            if record in bad_records:
                raise ConnectionError

    assert breaker.state == "closed"
