"""Tests of how the client of the payment provider interprets its responses."""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import httpx
import pytest
import pytest_asyncio

from dockyard.errors import InDoubtError, RejectedError, UnavailableError
from dockyard.participant import ManualActionRequiredError
from payment.domain import derive_payment_id
from payment.provider_client import BREAKER_CONFIG, MAX_ATTEMPTS, MAX_RESPONSE_BYTES
from psp.domain import SimulatedBehaviour, choose_behaviour
from tests.framework.with_shop.payment.provider_client import (
    authorise_payment,
    build_payment,
    open_provider,
)
from tests.framework.with_shop.psp.api_harness import API_KEY, MIGRATIONS, serve_psp
from tests.support.socket_servers import closed_port
from tests.support.temp_databases import DatabaseFactory
from tests.support.tracing import in_trace

RawHttpResponseWriter = Callable[[asyncio.StreamWriter], Awaitable[None]]


@pytest_asyncio.fixture
async def psp(make_database: DatabaseFactory) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_psp(await make_database("psp", MIGRATIONS)) as client:
        yield client


async def test_every_request_can_be_repeated(psp: httpx.AsyncClient) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        assert await provider.charge(build_payment(), "tok_ok") == await provider.charge(
            build_payment(), "tok_ok"
        )
        refunded, voided = (
            await authorise_payment(provider, "t2"),
            await authorise_payment(provider, "t3"),
        )
        for _ in range(2):
            assert await authorise_payment(provider, "t2") == refunded
            await provider.capture(refunded)
            await provider.refund(refunded)
            await provider.void(voided)
    charges = (await psp.get("/v1/charges")).json()["charges"]
    assert [(item["status"], item["refunded_minor"]) for item in charges] == [
        ("captured", 0),
        ("captured", 4900),
        ("voided", 0),
    ]


def find_flaky_transaction(first: SimulatedBehaviour) -> str:
    """Return a transaction id whose first charge of the flaky test card fails in the way that `first` names."""
    names = (f"t{number}" for number in range(99))
    return next(
        name
        for name in names
        if choose_behaviour("tok_flaky", derive_payment_id(name, "charge"), 0) is first
    )


@pytest.mark.parametrize("first", [SimulatedBehaviour.FAIL, SimulatedBehaviour.HANG_UP])
async def test_a_flaky_card_is_charged_once(
    psp: httpx.AsyncClient, first: SimulatedBehaviour
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        await provider.charge(build_payment(find_flaky_transaction(first)), "tok_flaky")
    assert len((await psp.get("/v1/charges")).json()["charges"]) == 1


async def test_a_decline_is_final_even_for_a_retry_and_omits_the_card(
    psp: httpx.AsyncClient,
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        with pytest.raises(RejectedError) as decline:
            await provider.charge(build_payment(), "tok_nope", is_retry=True)
    assert (decline.value.code, decline.value.message) == ("unknown-card", "there is no card '…'")


async def test_idempotency_key_reuse_is_in_doubt(psp: httpx.AsyncClient) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        await provider.charge(build_payment(), "tok_ok")
        with pytest.raises(InDoubtError, match="422"):
            await provider.charge(build_payment(amount=1), "tok_ok")


async def test_capture_and_void_are_mutually_exclusive(psp: httpx.AsyncClient) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        captured, voided = (
            await authorise_payment(provider),
            await authorise_payment(provider, "t2"),
        )
        await provider.capture(captured)
        await provider.void(voided)
        with pytest.raises(RejectedError, match="409"):
            await provider.void(captured)
        with pytest.raises(RejectedError, match="409"):
            await provider.capture(voided)
    statuses = [charge["status"] for charge in (await psp.get("/v1/charges")).json()["charges"]]
    assert statuses == ["captured", "voided"]


@pytest.mark.parametrize("reference", ["ch_none", "../charges", "ch none?", "ch_%2F", "ch_ü"])
async def test_refund_of_unknown_or_malformed_reference_is_rejected(
    psp: httpx.AsyncClient, reference: str
) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        with pytest.raises(RejectedError, match="returned 4"):
            await provider.refund(build_payment(reference=reference))


@pytest.mark.parametrize("card", ["tok ok", "tok_\U0001f600", "tok_ok\n", "../tok", "x" * 500])
async def test_malformed_card_is_declined(psp: httpx.AsyncClient, card: str) -> None:
    async with open_provider(str(psp.base_url)) as provider:
        with pytest.raises(RejectedError):
            await provider.charge(build_payment(), card)
    assert (await psp.get("/v1/charges")).json()["charges"] == []


# The HTTP adapter against responses that the psp service never sends.


@asynccontextmanager
async def serve_stub(
    responder: RawHttpResponseWriter, request_headers: list[bytes] | None = None
) -> AsyncIterator[str]:
    """Run a stub payment provider whose raw HTTP responses are written by `responder`, and yield its URL.

    The raw headers of each request are appended to `request_headers`.
    """

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        header_block = await reader.readuntil(b"\r\n\r\n")
        if (
            b" HTTP/1.1\r\n" not in header_block
        ):  # Another test's gRPC client may still call this port.
            writer.close()
            return
        if request_headers is not None:
            request_headers.append(header_block)
        length = re.search(rb"\r\ncontent-length: (\d+)", header_block.lower())
        await reader.readexactly(int(length[1]) if length else 0)
        await responder(writer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


def respond_with(status: str, body: str = "", *headers: str) -> RawHttpResponseWriter:
    async def write_response(writer: asyncio.StreamWriter) -> None:
        lines = [
            f"HTTP/1.1 {status}",
            f"Content-Length: {len(body)}",
            "Connection: close",
            *headers,
            "",
            body,
        ]
        writer.write("\r\n".join(lines).encode())
        await writer.drain()

    return write_response


async def charge_at(url: str, *, is_retry: bool = False) -> str:
    async with open_provider(url) as provider:
        return await provider.charge(build_payment(), "tok_ok", is_retry=is_retry)


@pytest.mark.parametrize(
    ("status", "headers", "seconds"),
    [
        ("401 Unauthorized", (), 0.2),
        ("408 Request Timeout", ("Retry-After: -1",), 0.2),
        ("425 Too Early", ("Retry-After: Fri, 31 Jan 2020 00:00:00 GMT",), 0.2),
        ("429 Too Many Requests", ("Retry-After: 7",), 7.0),
        ("503 Service Unavailable", ("Retry-After: 86400",), 60.0),
    ],
)
async def test_busy_provider_asks_for_a_retry_and_only_429_had_no_effect(
    status: str, headers: tuple[str, ...], seconds: float
) -> None:
    async with serve_stub(respond_with(status, "", *headers)) as url:
        with pytest.raises(
            UnavailableError if status.startswith("429") else InDoubtError
        ) as exc_info:
            await charge_at(url)
    assert exc_info.value.retry_after_seconds == seconds


@pytest.mark.parametrize(
    ("status", "body"),
    [
        ("500 Internal Server Error", "oops"),
        ("502 Bad Gateway", "<html>"),
        ("504 Gateway Timeout", ""),
        ("409 Conflict", ""),
        ("409 Conflict", '{"code": "request-in-progress"}'),
        ("302 Found", ""),
        ("200 OK", "{}"),
        ("201 Created", "not JSON"),
        ("201 Created", '{"charge_id": 7}'),
        ("422 Unprocessable", '{"code": "idempotency-key-reused"}'),
    ],
)
async def test_inconclusive_response_is_in_doubt(status: str, body: str) -> None:
    async with serve_stub(respond_with(status, body)) as url:
        with pytest.raises(InDoubtError, match=status[:3]):
            await charge_at(url)
        async with open_provider(url) as provider:
            with pytest.raises(InDoubtError, match=status[:3]):
                await provider.refund(build_payment(reference="ch_1"))


@pytest.mark.parametrize("status", ["400 Bad Request", "413 Too Large", "422 Unprocessable"])
async def test_invalid_request_response_is_a_decline(status: str) -> None:
    async with serve_stub(
        respond_with(status, '{"code": "invalid-request", "detail": "no such card"}')
    ) as url:
        with pytest.raises(RejectedError, match=f"returned {status[:3]} no such card") as decline:
            await charge_at(url, is_retry=True)
    assert decline.value.code == "provider-rejected"


@pytest.mark.parametrize(
    "status", ["403 Forbidden", "404 Not Found", "409 Conflict", "451 Unavailable"]
)
async def test_other_client_error_rejects_only_a_first_attempt(status: str) -> None:
    async with serve_stub(respond_with(status, '{"code": "blocked"}')) as url:
        with pytest.raises(RejectedError, match=status[:3]):
            await charge_at(url)
        with pytest.raises(ManualActionRequiredError):
            await charge_at(url, is_retry=True)


@pytest.mark.parametrize(
    "body", ["", "not JSON", '{"code": ""}', '{"code": "stolen_card"}', '{"code": "out-of-stock"}']
)
async def test_decline_without_a_known_code_gets_the_default_code(body: str) -> None:
    """The order service counts a customer's declines by their codes, so an unknown code would evade the limit."""
    async with serve_stub(respond_with("402 Payment Required", body)) as url:
        with pytest.raises(RejectedError) as decline:
            await charge_at(url)
    assert decline.value.code == "card-declined"


async def test_oversized_response_is_in_doubt() -> None:
    async with serve_stub(respond_with("201 Created", " " * (MAX_RESPONSE_BYTES + 1))) as url:
        with pytest.raises(InDoubtError, match="larger than"):
            await charge_at(url)


async def test_trace_context_is_propagated_without_baggage() -> None:
    """Check that the payment provider receives the trace context but not the baggage.

    The provider is a third party, and baggage may contain customer data.
    """
    request_headers: list[bytes] = []
    async with serve_stub(
        respond_with("201 Created", '{"charge_id": "ch_1"}'), request_headers
    ) as url:
        with in_trace(f"00-{'a' * 32}-{'b' * 16}-01", "rojo=1", "customer=ada"):
            await charge_at(url)
    (header_block,) = request_headers
    assert (
        b"\r\ntracestate: rojo=1\r\n" in header_block
        and b"baggage" not in header_block
        and b"ada" not in header_block
    )


async def test_unreachable_provider_is_unavailable() -> None:
    with closed_port() as port, pytest.raises(UnavailableError) as exc_info:
        await charge_at(f"http://127.0.0.1:{port}")
    assert exc_info.value.code == "provider-unreachable"


async def test_connection_lost_after_the_request_is_in_doubt() -> None:
    async def close_silently(writer: asyncio.StreamWriter) -> None:
        pass

    async def truncate_body(writer: asyncio.StreamWriter) -> None:
        writer.write(b'HTTP/1.1 201 Created\r\nContent-Length: 99\r\n\r\n{"charge_id": "ch_1"')
        await writer.drain()

    for responder in (close_silently, truncate_body):
        async with serve_stub(responder) as url:
            with pytest.raises(InDoubtError) as exc_info:
                await charge_at(url)
        assert exc_info.value.code == "provider-response-lost"


@pytest.mark.parametrize(
    ("first", "later", "error"),
    [
        ("429 Too Many Requests", "403 Forbidden", RejectedError),
        ("503 Unavailable", "403 Forbidden", ManualActionRequiredError),
        ("500 Internal Server Error", "403 Forbidden", ManualActionRequiredError),
        ("500 Internal Server Error", "503 Unavailable", InDoubtError),
    ],
)
async def test_an_attempt_in_doubt_is_not_settled_by_a_later_error(
    first: str, later: str, error: type[Exception]
) -> None:
    statuses = [first, *[later] * 2 * MAX_ATTEMPTS]

    async def respond(writer: asyncio.StreamWriter) -> None:
        await respond_with(statuses.pop(0))(writer)

    async with serve_stub(respond) as url:
        with pytest.raises(error):
            await charge_at(url)


async def test_the_breaker_opens_when_many_customers_fail_and_not_for_one() -> None:
    request_headers: list[bytes] = []
    async with (
        serve_stub(respond_with("500 Internal Server Error"), request_headers) as url,
        open_provider(url) as provider,
    ):
        for customer in ["ada"] * 2 * BREAKER_CONFIG.min_calls + [
            f"c{number}" for number in range(BREAKER_CONFIG.min_calls - 1)
        ]:
            received = len(request_headers)
            with pytest.raises(InDoubtError):
                await provider.charge(build_payment(account_id=customer), "tok_ok")
            assert len(request_headers) > received
        received = len(request_headers)
        with pytest.raises(UnavailableError) as exc_info:
            await provider.charge(build_payment(), "tok_ok")
    assert (exc_info.value.code, len(request_headers)) == ("breaker-open", received)


async def test_cookies_are_not_sent_back() -> None:
    request_headers: list[bytes] = []
    charged = respond_with("201 Created", '{"charge_id": "ch_1"}', "Set-Cookie: session=ada")
    async with serve_stub(charged, request_headers) as url, open_provider(url) as provider:
        for _ in range(2):
            await provider.charge(build_payment(), "tok_ok")
    assert b"session" not in request_headers[1]


async def test_bulkhead_limits_calls_in_flight() -> None:
    in_flight = peak = 0
    limit_reached, release = asyncio.Event(), asyncio.Event()

    async def track_concurrency(writer: asyncio.StreamWriter) -> None:
        nonlocal in_flight, peak
        in_flight += 1
        peak = max(peak, in_flight)
        if in_flight == 2:
            limit_reached.set()
        await release.wait()
        in_flight -= 1
        await respond_with("201 Created", '{"charge_id": "ch_1"}')(writer)

    async with (
        serve_stub(track_concurrency) as url,
        open_provider(url, max_in_flight=2) as provider,
        asyncio.TaskGroup() as group,
    ):
        calls = [
            group.create_task(provider.charge(build_payment(f"t{number}"), "tok_ok"))
            for number in range(6)
        ]
        await limit_reached.wait()
        release.set()
    assert {call.result() for call in calls} == {"ch_1"}
    assert peak == 2


async def test_provider_is_called_through_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    request_headers: list[bytes] = []
    async with serve_stub(
        respond_with("201 Created", '{"charge_id": "ch_1"}'), request_headers
    ) as proxy:
        monkeypatch.setenv("http_proxy", proxy)
        assert await charge_at("http://cards.invalid") == "ch_1"
    assert request_headers[0].startswith(b"POST http://cards.invalid/v1/charges ")


async def test_rejected_proxy_tunnel_is_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    async def reject_tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await respond_with("403 Forbidden")(writer)
        writer.close()

    async with await asyncio.start_server(reject_tunnel, "127.0.0.1", 0) as server:
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with pytest.raises(UnavailableError) as error:
            await charge_at("https://cards.invalid")
    assert error.value.code == "provider-unreachable"


async def test_an_echoed_api_key_is_removed_from_the_error() -> None:
    async with serve_stub(
        respond_with("401 Unauthorized", f'{{"detail": "invalid key {API_KEY}"}}')
    ) as url:
        with pytest.raises(InDoubtError) as error:
            await charge_at(url)
    assert error.value.message == "the payment provider returned 401 invalid key …"
