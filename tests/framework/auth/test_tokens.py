"""Tests of which tokens a service accepts, and of its 401 and 403 responses."""

import base64
import json
from typing import Any

import pytest
from joserfc.jwk import OctKey, RSAKey
from pydantic import ValidationError

from dockyard import ServiceSettings
from dockyard.errors import StartupError
from dockyard.settings import InvalidSettingsError, load_settings
from tests.framework.auth.issuer import Issuer, call, new_key, service, trusting
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import RunningService, run_service
from tests.support.tokens import ISSUER


def encode(part: object) -> str:
    return base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=")


async def test_forged_and_misdirected_tokens_are_rejected(
    quay: RunningService, issuer: Issuer
) -> None:
    header, payload, signature = issuer.sign().split(".")
    attacker, valid_header = new_key("first"), {"alg": "ES256", "typ": "at+jwt", "kid": "first"}
    public_key_as_secret = OctKey.import_key(
        json.dumps(issuer.published[0]).encode().hex(), {"kid": "first"}
    )
    stranger = new_key("stranger")
    issuer.app.get("/other-keys")(lambda: {"keys": [stranger.as_dict(private=False)]})
    problems = {
        "must be signed with": [
            f"{encode(valid_header | {'alg': 'none'})}.{payload}.",
            f"{encode(valid_header | {'alg': ['ES256']})}.{payload}.{signature}",
            issuer.sign(public_key_as_secret, {"alg": "HS256"}),
        ],
        "invalid signature": [
            issuer.sign(attacker),
            issuer.sign(attacker, {"jwk": attacker.as_dict(private=False)}),
            f"{header}.{issuer.sign(sub='grace').split('.')[1]}.{signature}",
            f"{header}.{payload}.",
            f"{encode(valid_header | {'alg': 'RS256'})}.{payload}.{signature}",
            f"{encode(valid_header | {'crit': [{}]})}.{payload}.{signature}",
        ],
        "unknown key": [
            issuer.sign(stranger),
            issuer.sign(stranger, {"jku": f"{issuer.url}/other-keys"}),
            ISSUER.issue("ada"),
        ],
        "`typ`": [issuer.sign(header={"typ": "JWT"})],
        "has expired": [issuer.sign(exp=1)],
        "`exp`": [issuer.sign(exp=None), issuer.sign(exp="never")],
        "`nbf`": [issuer.sign(nbf=2**40)],
        "`aud`": [issuer.sign(aud="other"), issuer.sign(aud=None), issuer.sign(aud=["dockyard-2"])],
        "`iss`": [issuer.sign(iss="https://other.example"), issuer.sign(iss=None)],
        "no valid subject": [
            issuer.sign(sub=None),
            issuer.sign(sub="a\0b"),
            issuer.sign(sub="a" * 256),
        ],
        "not a JWT": [
            "abc",
            "a.b.c",
            f"{encode(['alg'])}.{payload}.{signature}",
            f"{encode(1)}.{payload}.{signature}",
        ],
    }
    for problem, tokens in problems.items():
        for token in tokens:
            outcome = await call(quay, token)
            assert outcome.startswith("401"), token
            assert problem in outcome, token


async def test_token_expires_after_the_leeway(
    quay: RunningService, issuer: Issuer, clock: ManualClock
) -> None:
    token = issuer.sign(
        aud=["account", "dockyard"], scope="a b", header={"typ": "application/AT+JWT"}
    )
    clock.advance(3600 + 29)
    assert await call(quay, token) == ["ada", "a", "b"]
    clock.advance(1)
    assert await call(quay, token) == "401 the token has expired"


async def test_token_is_accepted_by_a_service_whose_clock_is_behind(
    quay: RunningService, issuer: Issuer
) -> None:
    assert await call(quay, issuer.sign(iat=2**40, scope="a")) == ["ada", "a"]


async def test_responses_carry_a_bearer_challenge(quay: RunningService, issuer: Issuer) -> None:
    async def challenge(*values: str) -> tuple[int, str | None]:
        response = await quay.http.get(
            "/berths", headers=[("authorization", value) for value in values]
        )
        return response.status_code, response.headers.get("www-authenticate")

    del quay.http.headers["authorization"]
    staff = f"bearer {issuer.sign(scope='staff')}"
    denied = (403, 'Bearer error="insufficient_scope", scope="staff:berths"')

    assert (
        await challenge()
        == await challenge("Basic YTpi")
        == await challenge(staff, staff)
        == (401, "Bearer")
    )
    assert await challenge("Bearer abc") == (401, 'Bearer error="invalid_token"')
    assert (
        await challenge(f"Bearer {issuer.sign(scope='staf staff:berth staff:berths:read berths')}")
        == denied
    )
    assert await challenge(staff) == (200, None)


async def test_claims_and_type_are_settings(
    issuer: Issuer, database_url: str, clock: ManualClock
) -> None:
    key = RSAKey.generate_key(2048, {"kid": "rsa"})
    issuer.published += [key.as_dict(private=False), {"kty": "unknown", "kid": "new"}, "not a key"]
    settings = {
        "auth_token_types": "JWT",
        "auth_subject_claim": "email",
        "auth_scope_claim": "realm.roles",
    }
    token = issuer.sign(
        key, {"alg": "RS256", "typ": "JWT"}, email="ada@example.com", realm={"roles": ["staff", 1]}
    )

    async with trusting(
        issuer.url, database_url, clock=clock, auth_algorithms="RS256", **settings
    ) as quay:
        assert await call(quay, token) == ["ada@example.com", "staff"]
        assert await call(quay, issuer.sign()) == "401 the token must be signed with one of RS256"


@pytest.mark.parametrize(
    ("values", "message"),
    [
        (
            {"auth_issuer": "https://id.example", "auth_development_key": ISSUER.public_key},
            "not allowed together",
        ),
        ({"auth_issuer": "https://id.example", "breakpoint_seconds": 1}, "allowed only with"),
        (
            {"auth_development_key": ISSUER.public_key, "host": "::", "breakpoint_seconds": 1},
            "allowed only with",
        ),
        ({"auth_issuer": "https://id.example", "abandon_changed_sagas": True}, "allowed only with"),
        ({"auth_issuer": "https://id.example", "failpoint": "saga.started"}, "allowed only with"),
        (
            {"auth_development_key": ISSUER.public_key, "host": "::", "failpoint": "saga.started"},
            "allowed only with",
        ),
        (
            {"auth_issuer": "https://id.example", "group_commit_timeout_seconds": 60},
            "allowed only with",
        ),
        ({"auth_issuer": "http://id.example"}, "must be the https URL"),
        ({"auth_jwks_url": "http://id.example/keys"}, "must be the https URL"),
        ({"auth_algorithms": "RS256,HS256"}, "auth_algorithms"),
        ({"auth_algorithms": "none"}, "auth_algorithms"),
        ({"peer_secrets": {"trips": "short"}}, "peer_secrets"),
    ],
)
def test_unsafe_settings_are_refused(values: dict[str, Any], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        ServiceSettings(database_url="postgresql://db/x", http_port=1, admin_http_port=2, **values)


def test_a_subclass_cannot_make_a_development_setting_its_default() -> None:
    class Careless(ServiceSettings):
        abandon_changed_sagas: bool = True

    values = {
        "database_url": "postgresql://db/x",
        "http_port": 1,
        "admin_http_port": 2,
        "failpoint": "saga.started",
    }
    expected = (
        "\n  DOCKYARD_SERVICE_ABANDON_CHANGED_SAGAS, DOCKYARD_SERVICE_FAILPOINT: allowed only with"
    )
    with pytest.raises(InvalidSettingsError, match=expected):
        load_settings(Careless, values)


@pytest.mark.parametrize(
    ("key", "message"), [("", "set AUTH_ISSUER"), ("abc", "AUTH_DEVELOPMENT_KEY is not")]
)
async def test_service_does_not_start_without_a_source_of_keys(
    database_url: str, key: str, message: str
) -> None:
    with pytest.raises(StartupError, match=message):
        async with run_service(service, database_url, auth_development_key=key):
            pass
