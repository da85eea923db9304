"""The storefront as it runs in production: behind a proxy that ends TLS, and with an identity provider."""

import asyncio
import base64
import hashlib
import json
from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated

import httpx
import pytest
from fastapi import Form, HTTPException
from joserfc import jws
from pydantic import ValidationError

from dockyard.clock import SystemClock
from dockyard_cli.deployment_secrets import SecretsDirectory
from storefront.main import service
from storefront.sign_in import SIGN_INS_PER_ADDRESS
from tests.framework.auth.issuer import Issuer
from tests.support.running_service import run_service
from tests.support.shop_system import SHOP
from tests.support.temp_databases import DatabaseFactory

ORIGIN = "https://shop.example"
CLOSED_PEERS = dict.fromkeys(SHOP.services["storefront"].http_peers, "http://127.0.0.1:1")


@dataclass
class Visitor:
    """A browser. The provider's code is the PKCE challenge, and the claims that its token will have."""

    http: httpx.AsyncClient
    exchanged_codes: list[str]

    async def start_sign_in(self, area: str = "", link: str = "") -> httpx.QueryParams:
        response = await self.http.get(f"{area}/sign-in", params={"next": link})
        return httpx.URL(response.headers["Location"]).params

    async def sign_in(self, area: str = "", link: str = "", **claims: str) -> httpx.Response:
        sent = await self.start_sign_in(area, link)
        query = {"state": sent["state"], "code": f"{sent['code_challenge']} {json.dumps(claims)}"}
        return await self.http.get(sent["redirect_uri"], params=query)


def open_browser(address: str = "127.0.0.1", root_path: str = "") -> httpx.AsyncClient:
    transport = httpx.ASGITransport(service.app, client=(address, 1), root_path=root_path)
    return httpx.AsyncClient(
        transport=transport, base_url=ORIGIN + root_path, headers={"Sec-Fetch-Site": "same-origin"}
    )


@pytest.fixture
async def visitor(make_database: DatabaseFactory) -> AsyncIterator[Visitor]:
    issuer, exchanged_codes = Issuer(SystemClock()), []

    @issuer.app.post("/token")
    async def exchange(
        code: Annotated[str, Form()], code_verifier: Annotated[str, Form()]
    ) -> dict[str, str]:
        exchanged_codes.append(code)
        challenge, _, claims = code.partition(" ")
        digest = hashlib.sha256(code_verifier.encode()).digest()
        if base64.urlsafe_b64decode(f"{challenge}=") != digest:
            raise HTTPException(400)
        return {"access_token": issuer.sign(**json.loads(claims))}

    url = await make_database("storefront", seed_sql=("SELECT 1",))
    async with issuer.serving():
        issuer.discovery |= {
            "authorization_endpoint": f"{issuer.url}/login",
            "token_endpoint": f"{issuer.url}/token",
            "end_session_endpoint": f"{issuer.url}/logout",
        }
        settings = {"auth_issuer": issuer.url, "auth_development_key": "", "peers": CLOSED_PEERS}
        async with run_service(service, url, **settings), open_browser() as http:
            yield Visitor(http, exchanged_codes)


async def test_a_customer_signs_in_and_out_at_the_provider(visitor: Visitor) -> None:
    redirect = await visitor.http.get("/signed-in?a=1")
    link = httpx.URL(redirect.headers["Location"]).params["next"]

    signed_in = await visitor.sign_in(link=link)

    assert signed_in.headers["Location"] == "/signed-in?a=1"
    cookie = signed_in.headers.get_list("Set-Cookie")[0]
    assert cookie.startswith("__Host-") and cookie.endswith(
        "HttpOnly; Path=/; SameSite=lax; Secure"
    )
    assert (await visitor.http.get("/signed-in")).status_code == 200
    assert (await visitor.http.get("/staff/")).headers["Location"].startswith("/staff/sign-in")

    signed_out = await visitor.http.post("/sign-out")
    assert signed_out.headers["Refresh"].endswith("/logout?client_id=storefront")
    assert (await visitor.http.get("/signed-in")).is_redirect


async def test_staff_have_their_own_client_and_cookie(visitor: Visitor) -> None:
    sent = await visitor.start_sign_in("/staff")
    assert sent["client_id"] == "storefront-staff"
    assert sent["redirect_uri"] == f"{ORIGIN}/staff/sign-in/callback"

    await visitor.sign_in("/staff")
    assert (await visitor.http.get("/staff/")).status_code == 403

    await visitor.sign_in("/staff", scope="staff:reports")
    page = await visitor.http.get("/staff/")
    assert "The sales cannot be shown" in page.text and "Shipments" not in page.text
    assert (await visitor.http.get("/signed-in")).is_redirect


async def test_a_token_that_the_services_would_refuse_does_not_start_a_loop(
    visitor: Visitor,
) -> None:
    response = await visitor.sign_in(aud="another-api")

    assert response.status_code == 403
    assert "wrong `aud` claim" in response.text


@pytest.mark.parametrize("link", ["https://evil.example/", "//evil.example", "/\\evil.example"])
async def test_a_sign_in_leads_only_to_the_storefront(visitor: Visitor, link: str) -> None:
    assert (await visitor.sign_in(link=link)).headers["Location"] == "/"


async def test_every_link_has_the_root_path(visitor: Visitor) -> None:
    async with open_browser(root_path="/store") as http:
        signed_in = await Visitor(http, []).sign_in("/staff", scope="staff")
        page = await http.get(ORIGIN + signed_in.headers["Location"])

    assert page.url.path == "/store/staff/"
    assert page.text.count('="/') == page.text.count('="/store/') > 0


async def test_one_address_cannot_flood_the_provider_or_lock_others_out(visitor: Visitor) -> None:
    sent = await visitor.start_sign_in()
    forged = {"state": sent["state"], "code": f"{'A' * 43} {{}}"}
    count = 3 * SIGN_INS_PER_ADDRESS.quota

    responses = await asyncio.gather(
        *(visitor.http.get(sent["redirect_uri"], params=forged) for _ in range(count))
    )

    statuses = [response.status_code for response in responses]
    assert statuses.count(429) == count - len(visitor.exchanged_codes) > 0
    async with open_browser("127.0.0.2") as http:
        assert (await Visitor(http, []).sign_in()).status_code == 303


async def test_production_has_no_sample_user_and_no_test_card(visitor: Visitor) -> None:
    assert (await visitor.http.post("/sign-in", data={"user": "ada"})).status_code == 403

    await visitor.sign_in()
    page = await visitor.http.post("/checkout/cart_1", data={"version": "{}", "city": "Kiel"})

    assert (page.status_code, page.headers["Retry-After"]) == (503, "1")
    assert 'value="Kiel"' in page.text
    assert "tok_ok" not in page.text and "Coordination" not in page.text


def test_sample_tokens_are_refused_beside_an_issuer() -> None:
    with pytest.raises(ValidationError, match="SAMPLE_TOKENS is not allowed") as raised:
        service.settings_class(
            database_url="postgresql://storefront@127.0.0.1/storefront",
            http_port=1,
            admin_http_port=2,
            auth_issuer="https://id.example",
            sample_tokens={"ada": "secret-token"},
        )
    assert "secret-token" not in str(raised.value.errors(include_input=False))


def test_a_deployment_gives_the_storefront_tokens_but_no_signing_key(tmp_path: Path) -> None:
    secrets = SecretsDirectory(tmp_path, SHOP)
    secrets.generate("postgres:5432", "redis:6379")
    assert not (tmp_path / "storefront/sample_tokens").exists()

    secrets.create_development_key()

    assert secrets.create_development_key() == []
    assert not any("PRIVATE" in path.read_text() for path in (tmp_path / "storefront").iterdir())
    tokens = json.loads((tmp_path / "storefront/sample_tokens").read_text()).values()
    claims = [json.loads(jws.extract_compact(token.encode()).payload) for token in tokens]
    assert {item["scope"] for item in claims} == {"", "staff:dispatch staff:reports"}
    assert all(item["exp"] - item["iat"] > 50 * 365 * 86_400 for item in claims)
