"""What the port Processor promises, held by the HTTP client against the real processor, and by the tests' own."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime

import httpx
import pytest
import pytest_asyncio
from msgspec.structs import replace

from libs.kernel.errors import InDoubt, Refused, Unavailable
from libs.kernel.money import Money
from libs.resilience.breaker import CircuitBreaker
from libs.resilience.call_policy import CallPolicy
from services.payment.adapters.processor import ATTEMPTS_MAX, BREAKER, RESPONSE_BYTES_MAX, HttpProcessor
from services.payment.domain import Charged, Declined, GivenUp, Payment, Status, Verdict, payment_id_of
from services.payment.ports import Processor, StillOwed
from services.psp.domain import Conduct, conduct
from tests.cards import PRIVATE_KEY, SEALER
from tests.conftest import MakeDatabase
from tests.fakes.manual_clock import ManualClock
from tests.integration.edge.serving import closed_port
from tests.integration.payment.running_payment import PRICE, QuickClock, ScriptedProcessor
from tests.integration.psp.serving import MIGRATIONS, serve_psp
from tests.tracing import in_trace
from tests.waiting import HANGS_SECONDS

Answer = Callable[[asyncio.StreamWriter], Awaitable[None]]


def payment(transaction_id: str = "t1", card: str = "tok_ok") -> Payment:
    return Payment(
        payment_id=payment_id_of(transaction_id, "charge"),
        transaction_id=transaction_id,
        step="charge",
        account_id="ada",
        amount=PRICE,
        card=card,
        status=Status.CHARGING,
        created_at=datetime(2026, 1, 31, tzinfo=UTC),
    )


@asynccontextmanager
async def calling(url: str, *, seconds: float = HANGS_SECONDS, in_flight_max: int = 8) -> AsyncIterator[HttpProcessor]:
    # Retries do not wait, and the breaker never forgets a call or ends its open period.
    breaker = CircuitBreaker("card processor", BREAKER, ManualClock())
    policy = CallPolicy("card processor", QuickClock(), breaker=breaker, calls_max=in_flight_max)
    processor = HttpProcessor(url, PRIVATE_KEY, seconds, policy)
    try:
        yield processor
    finally:
        await processor.close()


@pytest_asyncio.fixture
async def psp(make_database: MakeDatabase) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_psp(await make_database("psp", MIGRATIONS)) as client:
        yield client


@pytest_asyncio.fixture(params=["http", "scripted"])
async def processor(request: pytest.FixtureRequest, psp: httpx.AsyncClient) -> AsyncIterator[Processor]:
    if request.param == "scripted":
        yield ScriptedProcessor()
    else:
        async with calling(str(psp.base_url)) as over_http:
            yield over_http


# What both promise.


async def test_asking_twice_charges_once_and_says_the_same(processor: Processor) -> None:
    verdict = await processor.charge(payment())
    assert isinstance(verdict, Charged)
    assert await processor.charge(payment()) == verdict
    assert await processor.charge(payment("t2")) != verdict


async def test_a_declined_card_is_a_verdict_with_a_reason(processor: Processor) -> None:
    for _ in range(2):
        verdict = await processor.charge(payment(card="tok_declined"))
        assert verdict == Declined("card-declined", "the issuer declined the card")


async def test_asking_twice_refunds_once(processor: Processor) -> None:
    verdict = await processor.charge(payment())
    assert isinstance(verdict, Charged)
    charged = replace(payment(), status=Status.REFUNDING, provider_reference=verdict.reference)
    await processor.refund(charged)
    await processor.refund(charged)
    assert await processor.charge(payment()) == verdict


async def authorised(processor: Processor, transaction_id: str = "t1") -> Payment:
    """A payment as it is once its authorisation is known."""
    wanted = replace(payment(transaction_id), status=Status.AUTHORISING)
    verdict = await processor.authorise(wanted)
    assert isinstance(verdict, Charged)
    return replace(wanted, status=Status.AUTHORISED, provider_reference=verdict.reference)


async def test_what_is_authorised_twice_is_captured_once_and_can_be_refunded(processor: Processor) -> None:
    held = await authorised(processor)
    assert await authorised(processor) == held
    for _ in range(2):
        await processor.capture(held)
    assert await authorised(processor) == held
    await processor.refund(replace(held, status=Status.REFUNDING))


async def test_a_declined_card_is_not_authorised(processor: Processor) -> None:
    for _ in range(2):
        verdict = await processor.authorise(replace(payment(card="tok_declined"), status=Status.AUTHORISING))
        assert verdict == Declined("card-declined", "the issuer declined the card")


async def test_what_was_voided_is_no_authorisation_any_more(processor: Processor) -> None:
    held = await authorised(processor)
    for _ in range(2):
        await processor.void(held)
    assert await processor.authorise(held) == GivenUp()


async def test_an_authorisation_that_arrives_after_its_void_is_none(processor: Processor) -> None:
    late = replace(payment(), status=Status.AUTHORISING)
    await processor.void(late)
    assert await processor.authorise(late) == GivenUp()


# What the cards do to the one over HTTP.


def transaction_that(first: Conduct) -> str:
    """One whose flaky card begins like this, and then drops the connection or not, as it likes."""
    names = (f"t{number}" for number in range(99))
    return next(name for name in names if conduct("tok_flaky", payment_id_of(name, "charge"), 0) is first)


@pytest.mark.parametrize("card", ["tok_ok", "tok_slow", "tok_lost_response", "tok_rate_limited"])
async def test_a_card_that_misbehaves_is_charged_in_the_end(psp: httpx.AsyncClient, card: str) -> None:
    async with calling(str(psp.base_url)) as processor:
        assert isinstance(await processor.charge(payment(card=card)), Charged)
    assert len((await psp.get("/v1/charges")).json()["charges"]) == 1


@pytest.mark.parametrize("first", [Conduct.FAIL, Conduct.HANG_UP])
async def test_a_flaky_card_is_charged_once(psp: httpx.AsyncClient, first: Conduct) -> None:
    async with calling(str(psp.base_url)) as processor:
        assert isinstance(await processor.charge(payment(transaction_that(first), "tok_flaky")), Charged)
    assert len((await psp.get("/v1/charges")).json()["charges"]) == 1


async def test_a_card_that_does_not_exist_is_declined_for_good(psp: httpx.AsyncClient) -> None:
    async with calling(str(psp.base_url)) as processor:
        verdict = await processor.charge(payment(card="tok_nope"))
    assert isinstance(verdict, Declined)
    assert (verdict.code, verdict.message) == ("unknown-card", "there is no card '…'")


async def test_a_sealed_card_is_charged_for_what_it_was_sealed_for_and_for_nothing_else(psp: httpx.AsyncClient) -> None:
    sealed = SEALER.seal("tok_ok", "t1")
    async with calling(str(psp.base_url)) as processor:
        assert isinstance(await processor.charge(payment("t1", sealed)), Charged)
        for ask in (processor.charge, processor.authorise):
            with pytest.raises(Refused) as refused:
                await ask(payment("t2", sealed))
            assert refused.value.code == "card-decryption-failed"
    assert len((await psp.get("/v1/charges")).json()["charges"]) == 1


async def test_a_key_that_the_processor_knows_otherwise_stays_in_doubt(psp: httpx.AsyncClient) -> None:
    async with calling(str(psp.base_url)) as processor:
        await processor.charge(payment())
        with pytest.raises(InDoubt, match="422"):
            await processor.charge(replace(payment(), amount=Money(1, "EUR")))


async def test_what_was_captured_cannot_be_voided_nor_what_was_voided_captured(psp: httpx.AsyncClient) -> None:
    async with calling(str(psp.base_url)) as processor:
        one, other = await authorised(processor), await authorised(processor, "t2")
        await processor.capture(one)
        await processor.void(other)
        with pytest.raises(Refused, match="409"):
            await processor.void(one)
        with pytest.raises(Refused, match="409"):
            await processor.capture(other)
    statuses = [charge["status"] for charge in (await psp.get("/v1/charges")).json()["charges"]]
    assert statuses == ["captured", "voided"]


@pytest.mark.parametrize("reference", ["ch_none", "../charges", "ch none?", "ch_%2F", "ch_ü"])
async def test_what_cannot_be_refunded_is_refused_whatever_it_is_called(psp: httpx.AsyncClient, reference: str) -> None:
    async with calling(str(psp.base_url)) as processor:
        with pytest.raises(Refused, match="answered 4"):
            await processor.refund(replace(payment(), provider_reference=reference))


@pytest.mark.parametrize("card", ["tok ok", "tok_\U0001f600", "tok_ok\n", "../tok", "x" * 500])
async def test_a_card_that_cannot_be_is_a_definite_no(psp: httpx.AsyncClient, card: str) -> None:
    async with calling(str(psp.base_url)) as processor:
        verdict = await processor.charge(payment(card=card))
    assert isinstance(verdict, Declined)
    assert (await psp.get("/v1/charges")).json()["charges"] == []


# What it makes of answers that the real one does not give.


@asynccontextmanager
async def answering(answer: Answer, heads: list[bytes] | None = None) -> AsyncIterator[str]:
    """A server that reads a request, adds its head to `heads` and then does this with its connection."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        if heads is not None:
            heads.append(head)
        length = next(line for line in head.lower().split(b"\r\n") if line.startswith(b"content-length:"))
        await reader.readexactly(int(length.partition(b":")[2]))
        await answer(writer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


def saying(status: str, body: str = "", *headers: str) -> Answer:
    async def say(writer: asyncio.StreamWriter) -> None:
        lines = [f"HTTP/1.1 {status}", f"Content-Length: {len(body)}", "Connection: close", *headers, "", body]
        writer.write("\r\n".join(lines).encode())
        await writer.drain()

    return say


async def charge_at(url: str, **limits: float) -> Verdict:
    async with calling(url, seconds=limits.get("seconds", HANGS_SECONDS)) as processor:
        return await processor.charge(payment())


@pytest.mark.parametrize(
    "status",
    [
        "401 Unauthorized",
        "408 Request Timeout",
        "425 Too Early",
        "429 Too Many Requests",
        "503 Service Unavailable",
    ],
)
@pytest.mark.parametrize(
    ("headers", "seconds"),
    [
        ((), 0.2),
        (("Retry-After: 7",), 7.0),
        (("Retry-After: 86400",), 60.0),
        (("Retry-After: Fri, 31 Jan 2020 00:00:00 GMT",), 0.2),
        (("Retry-After: -1",), 0.2),
    ],
)
async def test_a_busy_processor_did_nothing_and_says_when_to_come_back(
    status: str, headers: tuple[str, ...], seconds: float
) -> None:
    async with answering(saying(status, "", *headers)) as url:
        with pytest.raises(Unavailable) as busy:
            await charge_at(url)
    assert busy.value.retry_after_seconds == seconds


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
async def test_an_answer_that_is_none_leaves_it_open(status: str, body: str) -> None:
    async with answering(saying(status, body)) as url:
        with pytest.raises(InDoubt, match=status[:3]):
            await charge_at(url)
        async with calling(url) as processor:
            with pytest.raises(InDoubt, match=status[:3]):
                await processor.refund(replace(payment(), provider_reference="ch_1"))


@pytest.mark.parametrize("status", ["400 Bad Request", "413 Too Large", "422 Unprocessable"])
async def test_a_request_that_can_never_be_charged_is_a_decline(status: str) -> None:
    async with answering(saying(status, '{"code": "invalid-request", "detail": "no such card"}')) as url:
        assert await charge_at(url) == Declined(
            "provider-rejected", f"the card processor answered {status[:3]} no such card"
        )


@pytest.mark.parametrize("status", ["403 Forbidden", "404 Not Found", "409 Conflict", "451 Unavailable"])
async def test_a_request_that_is_turned_away_was_not_charged_this_time(status: str) -> None:
    async with answering(saying(status, '{"code": "blocked"}')) as url:
        with pytest.raises(Refused, match=status[:3]):
            await charge_at(url)


@pytest.mark.parametrize("body", ["", "not JSON", '{"code": ""}'])
async def test_a_decline_without_a_reason_is_a_decline(body: str) -> None:
    async with answering(saying("402 Payment Required", body)) as url:
        verdict = await charge_at(url)
    assert isinstance(verdict, Declined)
    assert verdict.code == "card-declined"


async def test_an_answer_that_goes_on_and_on_is_not_read() -> None:
    async with answering(saying("201 Created", " " * (RESPONSE_BYTES_MAX + 1))) as url:
        with pytest.raises(InDoubt, match="larger than"):
            await charge_at(url)


async def test_the_processor_learns_of_the_trace_and_nothing_of_the_baggage() -> None:
    """It is somebody else's, and baggage may tell of customers."""
    heads: list[bytes] = []
    async with answering(saying("201 Created", '{"charge_id": "ch_1"}'), heads) as url:
        with in_trace(f"00-{'a' * 32}-{'b' * 16}-01", "rojo=1", "customer=ada"):
            await charge_at(url)
    (head,) = heads
    assert b"\r\ntracestate: rojo=1\r\n" in head and b"baggage" not in head and b"ada" not in head


async def test_a_processor_that_is_not_there_did_nothing() -> None:
    with closed_port() as port, pytest.raises(Unavailable) as gone:
        await charge_at(f"http://127.0.0.1:{port}")
    assert gone.value.code == "provider-unreachable"


async def test_a_connection_lost_after_the_request_leaves_it_open() -> None:
    async def say_nothing(writer: asyncio.StreamWriter) -> None:
        pass

    async def break_off(writer: asyncio.StreamWriter) -> None:
        writer.write(b'HTTP/1.1 201 Created\r\nContent-Length: 99\r\n\r\n{"charge_id": "ch_1"')
        await writer.drain()

    for answer in (say_nothing, break_off):
        async with answering(answer) as url:
            with pytest.raises(InDoubt) as lost:
                await charge_at(url)
        assert lost.value.code == "provider-response-lost"


@pytest.mark.parametrize(
    ("first", "then", "error"),
    [
        ("503 Unavailable", "403 Forbidden", Refused),
        ("500 Internal Server Error", "403 Forbidden", StillOwed),
        ("500 Internal Server Error", "503 Unavailable", InDoubt),
    ],
)
async def test_an_attempt_in_doubt_is_not_settled_by_a_later_error(
    first: str, then: str, error: type[Exception]
) -> None:
    statuses = [first, *[then] * ATTEMPTS_MAX]

    async def respond(writer: asyncio.StreamWriter) -> None:
        await saying(statuses.pop(0))(writer)

    async with answering(respond) as url:
        with pytest.raises(error):
            await charge_at(url)


async def test_the_breaker_opens_when_many_customers_fail_and_not_for_one() -> None:
    heads: list[bytes] = []
    async with answering(saying("500 Internal Server Error"), heads) as url, calling(url) as processor:
        for customer in ["ada"] * 2 * BREAKER.calls_min + [f"c{number}" for number in range(BREAKER.calls_min - 1)]:
            received = len(heads)
            with pytest.raises(InDoubt):
                await processor.charge(replace(payment(), account_id=customer))
            assert len(heads) > received
        received = len(heads)
        with pytest.raises(Unavailable) as rejected:
            await processor.charge(payment())
    assert (rejected.value.code, len(heads)) == ("breaker-open", received)


async def test_cookies_are_not_sent_back() -> None:
    heads: list[bytes] = []
    charged = saying("201 Created", '{"charge_id": "ch_1"}', "Set-Cookie: session=ada")
    async with answering(charged, heads) as url, calling(url) as processor:
        for _ in range(2):
            await processor.charge(payment())
    assert b"session" not in heads[1]


async def test_only_so_many_calls_are_under_way_at_once() -> None:
    under_way = most = 0
    full, go_on = asyncio.Event(), asyncio.Event()

    async def count(writer: asyncio.StreamWriter) -> None:
        nonlocal under_way, most
        under_way += 1
        most = max(most, under_way)
        if under_way == 2:
            full.set()
        await go_on.wait()
        under_way -= 1
        await saying("201 Created", '{"charge_id": "ch_1"}')(writer)

    async with answering(count) as url, calling(url, in_flight_max=2) as processor, asyncio.TaskGroup() as group:
        calls = [group.create_task(processor.charge(payment(f"t{number}"))) for number in range(6)]
        await full.wait()
        go_on.set()
    assert {call.result() for call in calls} == {Charged("ch_1")}
    assert most == 2


async def test_provider_is_called_through_the_proxy(monkeypatch: pytest.MonkeyPatch) -> None:
    heads: list[bytes] = []
    async with answering(saying("201 Created", '{"charge_id": "ch_1"}'), heads) as proxy:
        monkeypatch.setenv("http_proxy", proxy)
        assert await charge_at("http://cards.invalid") == Charged("ch_1")
    assert heads[0].startswith(b"POST http://cards.invalid/v1/charges ")


async def test_refused_proxy_tunnel_means_that_nothing_was_charged(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        await saying("403 Forbidden")(writer)
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
        monkeypatch.setenv("https_proxy", f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}")
        with pytest.raises(Unavailable) as error:
            await charge_at("https://cards.invalid")
    assert error.value.code == "provider-unreachable"
