"""The console as it runs in production: under a path prefix, with an identity provider, and without experiments."""

import asyncio
import base64
import hashlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any

import httpx
import pytest
import pytest_asyncio
from fastapi import Form, HTTPException
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import ValidationError

from dockyard import StartupError
from dockyard.admin.types import VersionList, VersionSummary
from dockyard.auth.routes import READING_OPERATORS
from dockyard.clock import SystemClock
from dockyard_cli.console.app import create_app
from dockyard_cli.console.jobs import Jobs
from dockyard_cli.console.server import open_console
from dockyard_cli.console.settings import ConsoleSettings
from tests.framework.auth.issuer import Issuer, trusting
from tests.support.shop_system import SHOP
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory

ORIGIN = "https://ops.example"
SAME_ORIGIN = {"Sec-Fetch-Site": "same-origin"}
SKIP = {"kind": "message", "action": "skip", "targets": "order:1", "key": "console-test"}
SKIP |= {"justification": "a test", "evidence": "none"}


@dataclass
class Visitor:
    """A browser at the console. The provider's code is the PKCE challenge and the scope that it will grant."""

    http: httpx.AsyncClient
    issuer: Issuer
    exchanged_codes: list[str]

    async def start_sign_in(self, link: str = "") -> httpx.QueryParams:
        response = await self.http.get("/console/sign-in", params={"next": link})
        return httpx.URL(response.headers["Location"]).params

    async def sign_in(self, scope: str, link: str = "") -> httpx.Response:
        sent = await self.start_sign_in(link)
        query = {"state": sent["state"], "code": f"{sent['code_challenge']} {scope}"}
        return await self.http.get(sent["redirect_uri"], params=query)


@pytest_asyncio.fixture
async def visitor(make_database: DatabaseFactory, tmp_path: Path) -> AsyncIterator[Visitor]:
    issuer, exchanged_codes = Issuer(SystemClock()), []

    @issuer.app.post("/token")
    async def exchange(
        code: Annotated[str, Form()], code_verifier: Annotated[str, Form()]
    ) -> dict[str, str]:
        exchanged_codes.append(code)
        challenge, _, scope = code.partition(" ")
        if (
            base64.urlsafe_b64decode(f"{challenge}=")
            != hashlib.sha256(code_verifier.encode()).digest()
        ):
            raise HTTPException(400)
        return {"access_token": issuer.sign(sub="olga", scope=scope)}

    async with (
        issuer.serving(),
        trusting(issuer.url, await make_database("quay", seed_sql=("SELECT 1",))) as running,
        serve_http(running.service.admin_app) as admin,
        asyncio.TaskGroup() as group,
    ):

        @running.service.admin_app.get("/v1/transactions/versions", dependencies=READING_OPERATORS)
        async def list_versions() -> VersionList:
            version = VersionSummary(
                kind="checkout",
                version=2,
                unfinished=3,
                parked=1,
                oldest_started_at=SystemClock().now(),
                differences=["the version is not declared"],
            )
            return VersionList([version])

        issuer.discovery |= {
            "authorization_endpoint": f"{issuer.url}/login",
            "token_endpoint": f"{issuer.url}/token",
        }
        settings = ConsoleSettings(
            url=f"{ORIGIN}/console",
            admin_urls={"order": [str(admin.base_url)], "payment": ["http://127.0.0.1:1"]},
            auth_issuer=f"{issuer.url}/",  # As people type it.
            public_urls={"order": "https://order.example"},
            client_id="console",
        )
        async with (
            open_console(SHOP, tmp_path, settings, Jobs(group)) as console,
            httpx.AsyncClient(
                transport=httpx.ASGITransport(create_app(console)), base_url=ORIGIN
            ) as http,
        ):
            yield Visitor(http, issuer, exchanged_codes)


async def test_a_user_signs_in_at_the_provider_and_returns_to_the_requested_page(
    visitor: Visitor,
) -> None:
    redirect = await visitor.http.get("/console/repair?reason=down")
    link = httpx.URL(redirect.headers["Location"]).params["next"]

    signed_in = await visitor.sign_in("operator:read", link)

    assert signed_in.headers["Location"] == "/console/repair?reason=down"
    cookie = signed_in.headers.get_list("Set-Cookie")[0]
    assert cookie.endswith("; HttpOnly; Path=/console; SameSite=lax; Secure")
    page = await visitor.http.get(signed_in.headers["Location"])
    assert "No dead letters" in page.text and "payment is not responding" in page.text


async def test_a_page_escapes_its_data_and_forbids_inline_scripts(visitor: Visitor) -> None:
    await visitor.sign_in("operator")

    page = await visitor.http.get("/console/repair", params={"reason": '"><script>steal()'})

    assert (
        'value="&#34;&gt;&lt;script&gt;steal()"' in page.text and "<script>steal" not in page.text
    )
    policy = dict(
        rule.strip().split(" ", 1) for rule in page.headers["Content-Security-Policy"].split(";")
    )
    assert (policy["default-src"], policy["script-src"]) == ("'none'", "'self'")


async def test_every_link_has_the_prefix_whether_or_not_the_proxy_strips_it(
    visitor: Visitor,
) -> None:
    await visitor.sign_in("operator")
    cookie = {
        "Cookie": "; ".join(f"{name}={value}" for name, value in visitor.http.cookies.items())
    }

    for prefix in ("/console", ""):
        for path in ("/", "/transactions", "/repair", "/repair/log", "/static/console.js"):
            page = (await visitor.http.get(prefix + path, headers=cookie)).raise_for_status()
            assert page.text.count('="/') == page.text.count('="/console/'), path
    assert (await visitor.http.get("/console")).is_success


async def test_the_overview_shows_each_replica_and_no_experiment_exists(visitor: Visitor) -> None:
    await visitor.sign_in("operator")

    overview = (await visitor.http.get("/console/")).text

    assert "127.0.0.1:1</strong> of payment is not responding" in overview
    assert '<span class="badge good">ready</span>' in overview and "Kill" not in overview
    assert 'href="https://order.example/docs"' in overview and "/logs/" not in overview
    assert (await visitor.http.get("/console/logs/order")).status_code == 404
    for path in ("/faults", "/audit", "/playground/orders", "/playground/load"):
        assert (await visitor.http.post(f"/console{path}", headers=SAME_ORIGIN)).status_code == 404


async def test_the_transactions_page_counts_sagas_by_version_and_reports_an_outage(
    visitor: Visitor,
) -> None:
    await visitor.sign_in("operator")

    page = (await visitor.http.get("/console/transactions")).text

    assert ">checkout v2</a>" in page
    assert "A replica of order cannot run them: the version is not declared" in page
    assert "The list is unavailable" in page, "an outage must not look like an empty list"


async def test_a_callback_that_this_browser_did_not_start_is_refused(visitor: Visitor) -> None:
    attackers = await visitor.start_sign_in()
    query = {"state": attackers["state"], "code": f"{attackers['code_challenge']} operator"}

    visitor.http.cookies.clear()
    without_cookie = await visitor.http.get(attackers["redirect_uri"], params=query)
    own = await visitor.start_sign_in()
    other_state = await visitor.http.get(attackers["redirect_uri"], params=query)
    other_code = await visitor.http.get(
        attackers["redirect_uri"], params=query | {"state": own["state"]}
    )

    assert [response.status_code for response in (without_cookie, other_state, other_code)] == [
        400,
        400,
        503,
    ]
    assert (await visitor.http.get("/console/")).is_redirect


async def test_strangers_cannot_flood_the_provider_through_the_console(visitor: Visitor) -> None:
    await asyncio.gather(*(visitor.start_sign_in() for _ in range(30)))
    sent = await visitor.start_sign_in()
    forged = {"state": sent["state"], "code": f"{'A' * 43} operator"}
    responses = await asyncio.gather(
        *(visitor.http.get(sent["redirect_uri"], params=forged) for _ in range(40))
    )

    assert visitor.issuer.discoveries <= 2, "one for the keys, and one for the endpoints"
    statuses = [response.status_code for response in responses]
    assert statuses.count(429) == 40 - len(visitor.exchanged_codes) > 0


async def test_an_invalid_discovery_document_is_not_fetched_for_each_visitor(
    visitor: Visitor,
) -> None:
    visitor.issuer.discovery["authorization_endpoint"] = "http://id.example/login"

    assert {(await visitor.http.get("/console/sign-in")).status_code for _ in range(5)} == {503}
    assert visitor.issuer.discoveries <= 2


async def test_a_user_signs_in_with_a_token_that_has_no_type_and_no_audience(
    tmp_path: Path,
) -> None:
    issuer = Issuer(SystemClock())
    claims: dict[str, Any] = {
        "aud": None,
        "client_id": "console",
        "token_use": "access",
        "scope": "operator",
    }
    issuer.app.post("/token")(lambda: {"access_token": issuer.sign(header={"typ": None}, **claims)})
    async with issuer.serving(), asyncio.TaskGroup() as group:
        issuer.discovery |= {
            "authorization_endpoint": f"{issuer.url}/login",
            "token_endpoint": f"{issuer.url}/token",
        }
        settings = ConsoleSettings(
            url=f"{ORIGIN}/console",
            admin_urls={"order": ["http://127.0.0.1:1"]},
            auth_issuer=issuer.url,
            auth_token_types="none",
            auth_audience_claim="client_id",
            auth_audience="storefront,console",
            client_id="console",
        )
        async with (
            open_console(SHOP, tmp_path, settings, Jobs(group)) as console,
            httpx.AsyncClient(
                transport=httpx.ASGITransport(create_app(console)), base_url=ORIGIN
            ) as http,
        ):
            await Visitor(http, issuer, []).sign_in("operator")
            assert (await http.get("/console/repair")).status_code == 200


async def test_the_consoles_id_tokens_cannot_pass_as_access_tokens(tmp_path: Path) -> None:
    settings = ConsoleSettings(
        url=ORIGIN,
        admin_urls={"order": ["http://127.0.0.1:1"]},
        auth_issuer=ORIGIN,
        auth_token_types="JWT",
        auth_audience="a,b",
        client_id="b",
    )

    with pytest.raises(StartupError, match="ID tokens"):
        async with open_console(SHOP, tmp_path, settings, Jobs(asyncio.TaskGroup())):
            pass


async def test_a_sign_in_is_not_traced(visitor: Visitor, spans: InMemorySpanExporter) -> None:
    await visitor.http.get("/console/sign-in/callback?code=secret")

    assert "secret" not in str([span.attributes for span in spans.get_finished_spans()])


async def test_sign_in_redirects_only_to_the_console(visitor: Visitor) -> None:
    for link in ("https://evil.example/console/", "//evil.example", "/other", "/console/\\evil"):
        assert (await visitor.sign_in("operator", link)).headers["Location"] == "/console/", link


async def test_only_an_operator_may_act_and_a_customer_may_not_sign_in(visitor: Visitor) -> None:
    async def act() -> httpx.Response:
        return await visitor.http.post("/console/repair/apply", data=SKIP, headers=SAME_ORIGIN)

    assert ((await visitor.sign_in("staff")).status_code, (await act()).status_code) == (403, 401)
    await visitor.sign_in("operator:read")
    assert (await act()).status_code == 403
    await visitor.sign_in("operator")
    assert "no dead letter has the id 1" in (await act()).text


async def test_a_write_from_another_origin_is_refused(visitor: Visitor) -> None:
    await visitor.sign_in("operator")

    for headers, status in (
        ({"Sec-Fetch-Site": "cross-site"}, 403),
        ({"Sec-Fetch-Site": "same-site", "Origin": ORIGIN}, 403),
        ({"Origin": f"{ORIGIN}:8443"}, 403),
        ({"Origin": "null"}, 403),
        ({}, 403),
        ({"Origin": ORIGIN}, 200),
    ):
        response = await visitor.http.post("/console/repair/apply", data=SKIP, headers=headers)
        assert response.status_code == status, headers


async def test_a_transaction_id_cannot_reach_another_route_of_the_admin_api(
    visitor: Visitor,
) -> None:
    await visitor.sign_in("operator")
    form = SKIP | {"kind": "transaction", "action": "retry", "targets": "order:../messages/1"}

    result = await visitor.http.post("/console/repair/apply", data=form, headers=SAME_ORIGIN)

    assert "1 failed" in result.text and "dead letter" not in result.text


async def test_an_invalid_key_or_id_is_reported_as_invalid(visitor: Visitor) -> None:
    await visitor.sign_in("operator")

    for change in ({"key": "éééééééé"}, {"targets": "order:é"}, {"targets": "order:\0"}):
        result = await visitor.http.post(
            "/console/repair/apply", data=SKIP | change, headers=SAME_ORIGIN
        )
        assert result.status_code == 400 or "invalid-request" in result.text, change


@pytest.mark.parametrize(
    "values", [{"url": ORIGIN}, {"url": "http://ops.example", "auth_issuer": ORIGIN}]
)
def test_a_client_needs_an_issuer_and_an_https_address(values: dict[str, str]) -> None:
    with pytest.raises(ValidationError, match="requires AUTH_ISSUER"):
        ConsoleSettings.model_validate({"client_id": "console", **values})
