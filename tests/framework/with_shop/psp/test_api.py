"""Tests of the simulated payment provider's HTTP API: test cards, idempotency, refunds and authorisations."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx
import pytest
import pytest_asyncio

from dockyard.db import find_schema_differences
from psp import simulation
from psp.domain import FAILING_ATTEMPTS, SimulatedBehaviour, choose_behaviour
from psp.models import Base
from tests.framework.with_shop.psp.api_harness import API_KEY, MIGRATIONS, serve_psp
from tests.framework.with_shop.psp.api_requests import authorise, charge, list_charges, reverse
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import parse_problem
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer
from tests.support.waiting import until


@pytest_asyncio.fixture
async def database(make_database: DatabaseFactory) -> str:
    return await make_database("psp", MIGRATIONS)


@pytest_asyncio.fixture
async def psp(database: str) -> AsyncIterator[httpx.AsyncClient]:
    async with serve_psp(database) as client:
        yield client


async def refund(
    psp: httpx.AsyncClient, charge_id: str, key: str, amount: int = 4900
) -> httpx.Response:
    body = {"amount_minor": amount}
    return await psp.post(
        f"/v1/charges/{charge_id}/refunds", json=body, headers={"Idempotency-Key": key}
    )


async def capture_or_void(psp: httpx.AsyncClient, charge_id: str, action: str) -> httpx.Response:
    return await psp.post(f"/v1/charges/{charge_id}/{action}")


def find_flaky_key(first: SimulatedBehaviour) -> str:
    """Return an idempotency key whose first charge of the flaky test card fails in the way that `first` names."""
    return next(
        key
        for number in range(99)
        if choose_behaviour("tok_flaky", key := f"pay_{number}", 0) is first
    )


async def test_models_match_the_migrations(database: str) -> None:
    assert await find_schema_differences(database, Base.metadata, MIGRATIONS) == []


async def test_slow_card_delays_only_its_first_attempt(database: str) -> None:
    async def has_arrived() -> bool:
        return "k" in simulation.attempts_by_key()

    clock = ManualClock()
    async with serve_psp(database, 1.5, clock) as psp, asyncio.TaskGroup() as group:
        first = group.create_task(charge(psp, "k", "tok_slow"))
        await until(has_arrived)
        retry = await charge(psp, "k", "tok_slow")
        assert (retry.status_code, first.done()) == (201, False)
        clock.advance(1.5)
    assert first.result().json() == retry.json()


async def test_attempt_counter_evicts_the_oldest_key(
    psp: httpx.AsyncClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(simulation, "MAX_TRACKED_KEYS", 2)
    for key in ["k1"] * FAILING_ATTEMPTS + ["k2"] * FAILING_ATTEMPTS + ["k3"]:
        await charge(psp, key, "tok_rate_limited")
    assert [(await charge(psp, key, "tok_rate_limited")).status_code for key in ("k2", "k1")] == [
        201,
        429,
    ]


async def test_concurrent_duplicates_charge_once(psp: httpx.AsyncClient) -> None:
    responses = await asyncio.gather(*(charge(psp, f"k{number % 5}") for number in range(50)))
    assert {response.status_code for response in responses} == {201}
    assert len({response.json()["charge_id"] for response in responses}) == 5
    assert len(await list_charges(psp)) == 5


@pytest.mark.parametrize(
    ("card", "code"),
    [("tok_declined", "card-declined"), ("tok_insufficient", "insufficient-funds")],
)
async def test_a_declined_card_is_not_charged(psp: httpx.AsyncClient, card: str, code: str) -> None:
    assert (
        parse_problem(await charge(psp, "k", card))
        == parse_problem(await charge(psp, "k", card))
        == (402, code)
    )
    assert await list_charges(psp) == []


async def test_unknown_card_is_not_charged(psp: httpx.AsyncClient) -> None:
    assert parse_problem(await charge(psp, "k", "tok_nope")) == (422, "unknown-card")
    assert await list_charges(psp) == []


async def test_rate_limited_card_returns_retry_after(psp: httpx.AsyncClient) -> None:
    for _ in range(FAILING_ATTEMPTS):
        response = await charge(psp, "k", "tok_rate_limited")
        assert parse_problem(response) == (429, "overloaded")
        assert response.headers["Retry-After"] == "1"
    assert (await charge(psp, "k", "tok_rate_limited")).status_code == 201


async def test_flaky_card_that_returns_503_is_not_charged(psp: httpx.AsyncClient) -> None:
    assert parse_problem(
        await charge(psp, find_flaky_key(SimulatedBehaviour.FAIL), "tok_flaky")
    ) == (
        503,
        "unavailable",
    )
    assert await list_charges(psp) == []


async def test_a_flaky_card_whose_connection_drops_was_not_charged(psp: httpx.AsyncClient) -> None:
    with pytest.raises(httpx.RemoteProtocolError):
        await charge(psp, find_flaky_key(SimulatedBehaviour.HANG_UP), "tok_flaky")
    assert await list_charges(psp) == []


async def test_retry_after_lost_response_returns_the_charge(psp: httpx.AsyncClient) -> None:
    with pytest.raises(httpx.RemoteProtocolError):
        await charge(psp, "k", "tok_lost_response")
    stored = await list_charges(psp, key="k")
    assert (await charge(psp, "k", "tok_lost_response")).json() == stored[0]


async def test_charges_and_refunds_survive_a_restart(database: str) -> None:
    async with serve_psp(database) as psp:
        first = (await charge(psp, "k")).json()
        await refund(psp, first["charge_id"], "r", 1000)
    async with serve_psp(database) as psp:
        stored = first | {"refunded_minor": 1000}
        assert (await charge(psp, "k")).json() == stored
        assert (await refund(psp, first["charge_id"], "r", 1000)).status_code == 201
        assert await list_charges(psp, reference="k") == [stored]


async def test_key_reuse_for_a_different_charge_is_rejected(psp: httpx.AsyncClient) -> None:
    await charge(psp, "k")
    assert parse_problem(await charge(psp, "k", amount=1)) == (422, "idempotency-key-reused")
    assert parse_problem(await charge(psp, "k", reference="other")) == (
        422,
        "idempotency-key-reused",
    )
    assert parse_problem(await charge(psp, "k", currency="USD")) == (422, "idempotency-key-reused")


async def test_refunds_are_idempotent_and_limited_to_the_charge(psp: httpx.AsyncClient) -> None:
    charge_id = (await charge(psp, "k")).json()["charge_id"]
    assert (await refund(psp, charge_id, "r1", 3000)).json() == (
        await refund(psp, charge_id, "r1", 3000)
    ).json()
    assert parse_problem(await refund(psp, charge_id, "r2", 2000)) == (409, "refund-too-large")
    assert (await refund(psp, charge_id, "r3", 1900)).status_code == 201
    assert (await refund(psp, charge_id, "r1", 3000)).status_code == 201
    assert (await list_charges(psp))[0]["refunded_minor"] == 4900


async def test_concurrent_refunds_do_not_exceed_the_charge(psp: httpx.AsyncClient) -> None:
    charge_id = (await charge(psp, "k")).json()["charge_id"]
    responses = await asyncio.gather(
        *(refund(psp, charge_id, f"r{number}", 1000) for number in range(10))
    )
    assert sorted(response.status_code for response in responses) == [201] * 4 + [409] * 6
    assert (await list_charges(psp))[0]["refunded_minor"] == 4000


async def test_key_reuse_for_a_different_refund_is_rejected(psp: httpx.AsyncClient) -> None:
    charge_id, other = [(await charge(psp, key)).json()["charge_id"] for key in ("k1", "k2")]
    await refund(psp, charge_id, "r", 1000)
    assert parse_problem(await refund(psp, other, "r", 1000)) == (422, "idempotency-key-reused")
    assert parse_problem(await refund(psp, charge_id, "r", 2000)) == (422, "idempotency-key-reused")
    assert [charge_id["refunded_minor"] for charge_id in await list_charges(psp)] == [1000, 0]


async def test_refund_of_unknown_charge_returns_404(psp: httpx.AsyncClient) -> None:
    assert parse_problem(await refund(psp, "ch_none", "r")) == (404, "not-found")


async def test_charges_are_listed_without_gaps(psp: httpx.AsyncClient) -> None:
    created = [
        (await charge(psp, f"k{number}", reference=f"ref{number % 2}")).json()
        for number in range(5)
    ]

    async def list_all(reference: str) -> list[dict[str, Any]]:
        items, token = [], ""
        while True:
            query: dict[str, str | int] = {
                "page_size": 2,
                "page_token": token,
                "reference": reference,
            }
            page = (await psp.get("/v1/charges", params=query)).json()
            items += page["charges"]
            token = page["next_page_token"]
            if not token:
                return items

    assert await list_all("") == created
    assert await list_all("ref1") == [created[1], created[3]]


# Authorisations.


async def statuses(psp: httpx.AsyncClient) -> list[str]:
    return [str(item["status"]) for item in await list_charges(psp)]


async def test_authorisation_is_captured_once(psp: httpx.AsyncClient) -> None:
    authorised = (await authorise(psp, "k")).json()
    assert (authorised["status"], authorised["capture"]) == ("authorised", False)
    assert (await authorise(psp, "k")).json() == authorised
    captured = await capture_or_void(psp, authorised["charge_id"], "captures")
    assert (captured.status_code, captured.json()) == (201, authorised | {"status": "captured"})
    assert (
        await capture_or_void(psp, authorised["charge_id"], "captures")
    ).json() == captured.json()
    assert (await authorise(psp, "k")).json() == captured.json()
    assert await list_charges(psp, key="k") == [captured.json()]
    assert (await refund(psp, authorised["charge_id"], "r")).status_code == 201


async def test_voided_authorisation_is_never_charged(psp: httpx.AsyncClient) -> None:
    authorised = (await authorise(psp, "k")).json()
    for _ in range(2):
        assert (
            await capture_or_void(psp, authorised["charge_id"], "voids")
        ).json() == authorised | {"status": "voided"}
    assert parse_problem(await capture_or_void(psp, authorised["charge_id"], "captures")) == (
        409,
        "charge-voided",
    )
    assert parse_problem(await authorise(psp, "k")) == (409, "charge-voided")
    assert parse_problem(await refund(psp, authorised["charge_id"], "r")) == (
        409,
        "refund-too-large",
    )
    assert await statuses(psp) == ["voided"]


async def test_early_void_blocks_a_later_authorisation(psp: httpx.AsyncClient) -> None:
    voided = (await reverse(psp, "k")).json()
    assert (await reverse(psp, "k")).json() == voided
    assert (
        parse_problem(await authorise(psp, "k"))
        == parse_problem(await charge(psp, "k"))
        == (409, "charge-voided")
    )
    assert await list_charges(psp) == [voided]
    assert voided["status"] == "voided"


async def test_a_void_by_key_finds_the_authorisation(psp: httpx.AsyncClient) -> None:
    authorised = (await authorise(psp, "k")).json()
    assert (await reverse(psp, "k")).json() == authorised | {"status": "voided"}


async def test_void_by_key_must_match_the_authorisation(psp: httpx.AsyncClient) -> None:
    await authorise(psp, "k")
    assert parse_problem(await reverse(psp, "k", amount=1)) == (422, "idempotency-key-reused")
    assert await statuses(psp) == ["authorised"]


async def test_captured_charge_cannot_be_voided(psp: httpx.AsyncClient) -> None:
    charge_id = (await charge(psp, "k")).json()["charge_id"]
    assert parse_problem(await capture_or_void(psp, charge_id, "voids")) == (409, "charge-captured")
    assert parse_problem(await reverse(psp, "k")) == (409, "charge-captured")
    assert await statuses(psp) == ["captured"]


async def test_uncaptured_authorisation_cannot_be_refunded(psp: httpx.AsyncClient) -> None:
    charge_id = (await authorise(psp, "k")).json()["charge_id"]
    assert parse_problem(await refund(psp, charge_id, "r")) == (409, "refund-too-large")


async def test_key_cannot_be_used_for_both_charge_and_authorisation(psp: httpx.AsyncClient) -> None:
    await charge(psp, "k1")
    await authorise(psp, "k2")
    assert (
        parse_problem(await authorise(psp, "k1"))
        == parse_problem(await charge(psp, "k2"))
        == (422, "idempotency-key-reused")
    )


@pytest.mark.parametrize("action", ["captures", "voids"])
async def test_capture_or_void_of_unknown_charge_returns_404(
    psp: httpx.AsyncClient, action: str
) -> None:
    assert parse_problem(await capture_or_void(psp, "ch_none", action)) == (404, "not-found")


async def test_concurrent_capture_and_void_have_one_winner(psp: httpx.AsyncClient) -> None:
    authorised = [(await authorise(psp, f"k{number}")).json()["charge_id"] for number in range(10)]
    await asyncio.gather(
        *(capture_or_void(psp, charge_id, "captures") for charge_id in authorised),
        *(capture_or_void(psp, charge_id, "voids") for charge_id in reversed(authorised)),
        *(reverse(psp, f"k{number}") for number in range(10)),
    )
    for charge_id, status in zip(authorised, await statuses(psp), strict=True):
        other = "voids" if status == "captured" else "captures"
        assert parse_problem(await capture_or_void(psp, charge_id, other)) == (
            409,
            f"charge-{status}",
        )


async def test_simulated_failures_apply_to_authorisations(psp: httpx.AsyncClient) -> None:
    assert parse_problem(await authorise(psp, "k1", "tok_declined")) == (402, "card-declined")
    with pytest.raises(httpx.RemoteProtocolError):
        await authorise(psp, "k2", "tok_lost_response")
    assert (await list_charges(psp, key="k2"))[0]["status"] == "authorised"
    assert (await authorise(psp, "k2", "tok_lost_response")).status_code == 201


JSON_HEADERS = {"Content-Type": "application/json"}
INVALID_BODIES = (
    "",
    "{}",
    "[]",
    '{"amount_minor": 0, "currency": "EUR", "card_token": "tok_ok", "reference": "r"}',
    '{"amount_minor": 1e30, "currency": "EUR", "card_token": "tok_ok", "reference": "r"}',
    '{"amount_minor": 1, "currency": "euro", "card_token": "tok_ok", "reference": "r"}',
    '{"amount_minor": 1, "currency": "EUR", "card_token": "tok_ok", "reference": "a\\u0000b"}',
    '{"amount_minor": 1, "currency": "EUR", "card_token": "tok_ok", "reference": ""}',
    '{"amount_minor": 1, "currency": "EUR", "card_token": "tok_ok", "reference": "r", "tip": 1}',
)


async def test_invalid_charge_body_is_rejected(psp: httpx.AsyncClient) -> None:
    for body in INVALID_BODIES:
        response = await psp.post(
            "/v1/charges", content=body, headers={"Idempotency-Key": "k", **JSON_HEADERS}
        )
        assert parse_problem(response) == (422, "invalid-request"), body


async def test_body_accepts_integral_floats_and_requires_json(psp: httpx.AsyncClient) -> None:
    body = '{"amount_minor": 5.0, "currency": "EUR", "card_token": "tok_ok", "reference": "r"}'
    responses = [
        await psp.post(
            "/v1/charges",
            content=body,
            headers={"Idempotency-Key": "k", "Content-Type": content_type},
        )
        for content_type in ("application/json", "text/plain")
    ]
    assert [response.status_code for response in responses] == [201, 415]


async def test_invalid_void_body_is_rejected(psp: httpx.AsyncClient) -> None:
    for body in (
        "",
        "{}",
        '{"key": "a b", "amount_minor": 1, "currency": "EUR", "reference": "r"}',
    ):
        assert parse_problem(await psp.post("/v1/voids", content=body, headers=JSON_HEADERS)) == (
            422,
            "invalid-request",
        ), body


async def test_charge_and_refund_require_an_idempotency_key(psp: httpx.AsyncClient) -> None:
    for path in ("/v1/charges", "/v1/charges/ch_1/refunds"):
        assert parse_problem(await psp.post(path, json={"amount_minor": 1})) == (
            400,
            "idempotency-key-missing",
        )
        for key in ("", "x" * 256, "two words"):
            response = await psp.post(
                path, json={"amount_minor": 1}, headers={"Idempotency-Key": key}
            )
            assert parse_problem(response) == (400, "idempotency-key-invalid")


async def test_invalid_query_is_rejected(psp: httpx.AsyncClient) -> None:
    for query in ["reference=%00", "key=%00", "page_size=0", "page_size=1001", "page_token=AA"]:
        assert (await psp.get(f"/v1/charges?{query}")).status_code == 422, query


async def test_every_route_needs_the_api_key(
    psp: httpx.AsyncClient, caplog: pytest.LogCaptureFixture
) -> None:
    paths = (await psp.get("/openapi.json")).json()["paths"]
    routes = [(method, path) for path in paths if path.startswith("/v1") for method in paths[path]]
    del psp.headers["X-API-Key"]
    wrong_keys = [b"", API_KEY[:-1].encode(), f"{API_KEY}x".encode(), "é".encode()]
    credentials: list[Any] = [
        {},
        bearer("ada", "staff", "operator"),
        *({"X-API-Key": key} for key in wrong_keys),
    ]

    for method, path in routes:
        for headers in credentials:
            response = await psp.request(method, path, headers=headers)
            assert parse_problem(response) == (401, "unauthenticated"), (method, path, headers)
            assert response.headers["WWW-Authenticate"] == "APIKey"
            assert API_KEY[:-1] not in response.text + caplog.text
    assert ("post", "/v1/charges") in routes
