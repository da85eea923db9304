"""An OpenID Connect issuer on a real socket, and a service that trusts it."""

import asyncio
import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Annotated, Any

from fastapi import FastAPI, HTTPException, Security
from joserfc import jws
from joserfc.jwk import ECKey, Key

from dockyard import Caller, Service, authenticate
from dockyard.clock import Clock
from tests.support.running_service import RunningService, run_service
from tests.support.socket_servers import serve_http

service = Service("quay")


@service.app.get("/me")
async def show_caller(caller: Annotated[Caller, Security(authenticate)]) -> list[str]:
    return [caller.subject, *sorted(caller.scopes)]


@service.app.get("/berths", dependencies=[Security(authenticate, scopes=["staff:berths"])])
async def list_berths() -> None: ...


def new_key(key_id: str) -> ECKey:
    return ECKey.generate_key("P-256", {"kid": key_id})


def _drop_none(values: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in values.items() if value is not None}


class Issuer:
    """An issuer whose documents a test can change, delay or make fail."""

    def __init__(self, clock: Clock) -> None:
        self.url = ""
        self.key = new_key("first")
        self.published: list[Any] = [self.key.as_dict(private=False)]
        self.discovery: dict[str, str] = {}
        self.is_down = False
        self.may_respond = asyncio.Event()
        self.may_respond.set()
        self.fetches = 0
        self.discoveries = 0
        self.app = FastAPI()
        self._clock = clock

    def sign(
        self, key: Key | None = None, header: dict[str, Any] | None = None, **claims: Any
    ) -> str:
        """Return a valid token, except for the given changes. A value of None removes a claim or a header."""
        key = key or self.key
        header = {"alg": "ES256", "typ": "at+jwt", "kid": key.kid, **(header or {})}
        expires_at = self._clock.unix_ms() // 1000 + 3600
        claims = {"iss": self.url, "aud": "dockyard", "sub": "ada", "exp": expires_at, **claims}
        return jws.serialize_compact(
            _drop_none(header), json.dumps(_drop_none(claims)), key, [header["alg"]]
        )

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[None]:
        self.app.get("/.well-known/openid-configuration")(self._describe)
        self.app.get("/keys")(self._list_keys)
        async with serve_http(self.app) as client:
            self.url = str(client.base_url)
            self.discovery = {"issuer": self.url, "jwks_uri": f"{self.url}/keys"}
            yield

    async def _describe(self) -> dict[str, str]:
        self.discoveries += 1
        return self.discovery

    async def _list_keys(self) -> dict[str, Any]:
        keys = list(self.published)
        self.fetches += 1
        await self.may_respond.wait()
        if self.is_down:
            raise HTTPException(503)
        return {"keys": keys}


@asynccontextmanager
async def trusting(
    issuer_url: str, database_url: str, **options: Any
) -> AsyncIterator[RunningService]:
    """Run the service with an issuer instead of the development key."""
    async with run_service(
        service, database_url, auth_issuer=issuer_url, auth_development_key="", **options
    ) as running:
        yield running


async def call(running: RunningService, token: str, path: str = "/me") -> Any:
    """Return the caller's subject and scopes, or the error's status and message."""
    response = await running.http.get(path, headers={"authorization": f"Bearer {token}"})
    return (
        response.json()
        if response.is_success
        else f"{response.status_code} {response.json()['detail']}"
    )
