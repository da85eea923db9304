"""Tests that access tokens in the shapes of common identity providers are accepted, and their other tokens are not."""

import json
from typing import Any

import pytest
from joserfc import jws
from joserfc.jwk import ECKey, Key

from dockyard.auth.tokens import TokenVerifier
from dockyard.errors import UnauthenticatedError
from dockyard.settings import AuthSettings
from tests.support.fakes.manual_clock import ManualClock

ISSUER, KEY = "https://id.example", ECKey.generate_key("P-256")
RELAXED = {"auth_token_types": "none,JWT"}
COGNITO = {
    "auth_token_types": "none",
    "auth_audience_claim": "client_id",
    "auth_audience": "storefront,console",
}


def sign(claims: dict[str, Any], token_type: str = "") -> str:
    header = {"alg": "ES256", "kid": "first"} | ({"typ": token_type} if token_type else {})
    return jws.serialize_compact(
        header, json.dumps({"iss": ISSUER, "sub": "ada", "exp": 2**40} | claims), KEY
    )


def create_verifier(settings: dict[str, Any], clock: ManualClock | None = None) -> TokenVerifier:
    async def find_key(key_id: str) -> Key:
        return KEY

    return TokenVerifier(
        AuthSettings(auth_issuer=ISSUER, **settings), find_key, clock or ManualClock()
    )


@pytest.mark.parametrize(
    ("settings", "token"),
    [
        pytest.param(
            RELAXED, sign({"aud": "dockyard", "scp": ["openid"], "cid": "storefront"}), id="Okta"
        ),
        pytest.param(
            COGNITO, sign({"client_id": "storefront", "token_use": "access"}), id="Cognito"
        ),
        pytest.param(
            COGNITO,
            sign({"client_id": "console", "token_use": "access"}),
            id="Cognito's second client",
        ),
        pytest.param(RELAXED, sign({"aud": ["dockyard", f"{ISSUER}/userinfo"]}, "JWT"), id="Auth0"),
        pytest.param(RELAXED, sign({"aud": "dockyard", "roles": ["staff"]}, "JWT"), id="Entra ID"),
        pytest.param(
            RELAXED,
            sign({"aud": "dockyard", "typ": "Bearer", "nonce": "n", "scope": ""}, "JWT"),
            id="nonce",
        ),
    ],
)
async def test_an_access_token_is_accepted_only_with_its_settings(
    settings: dict[str, str], token: str
) -> None:
    assert (await create_verifier(settings).verify(token)).subject == "ada"
    with pytest.raises(UnauthenticatedError):
        await create_verifier({}).verify(token)


@pytest.mark.parametrize(
    ("settings", "claims"),
    [
        (RELAXED, {"aud": "storefront"}),
        (RELAXED, {"aud": "dockyard", "token_use": "id"}),
        (RELAXED, {"aud": "dockyard", "typ": "ID"}),
        (RELAXED, {"aud": "dockyard", "typ": "Refresh", "scope": "openid"}),
        (RELAXED, {"aud": "dockyard", "typ": "Offline", "scope": "openid"}),
        (RELAXED, {"aud": "dockyard", "token_type": "refresh_token"}),
        (RELAXED, {"aud": "dockyard", "nonce": "n", "roles": ["staff"]}),
        (RELAXED, {"aud": "dockyard", "at_hash": "h"}),
        (
            RELAXED,
            {
                "aud": "dockyard",
                "events": {"http://schemas.openid.net/event/backchannel-logout": {}},
            },
        ),
        (RELAXED, {"client_id": "dockyard"}),
        (RELAXED, {"aud": [["dockyard"], {}]}),
        (COGNITO, {"aud": "storefront"}),
        (COGNITO, {"aud": "storefront", "client_id": "storefront"}),
        (
            COGNITO,
            {"aud": "https://other.example", "client_id": "storefront", "token_use": "access"},
        ),
        (COGNITO, {"client_id": "storefront", "token_use": "refresh"}),
        (COGNITO, {"client_id": "store", "token_use": "access"}),
    ],
)
async def test_a_relaxed_setting_admits_no_token_for_another_use(
    settings: dict[str, str], claims: dict[str, Any]
) -> None:
    with pytest.raises(UnauthenticatedError, match=r"is not an access token|`aud`|`client_id`"):
        await create_verifier(settings).verify(sign(claims))


async def test_a_missing_type_does_not_stand_for_any_type() -> None:
    with pytest.raises(UnauthenticatedError, match="`typ`"):
        await create_verifier({"auth_token_types": "none"}).verify(
            sign({"aud": "dockyard"}, "logout+jwt")
        )


@pytest.mark.parametrize(
    ("token", "setting"),
    [
        (sign({"aud": "dockyard"}), "AUTH_TOKEN_TYPES"),
        (sign({"client_id": "dockyard"}, "at+jwt"), "AUTH_AUDIENCE_CLAIM"),
        (sign({"aud": "other"}, "at+jwt"), "AUTH_AUDIENCE"),
        (sign({"aud": "dockyard", "sub": ""}, "at+jwt"), "AUTH_SUBJECT_CLAIM"),
    ],
)
async def test_a_refusal_names_its_setting_in_the_log_once_a_minute(
    token: str, setting: str, caplog: pytest.LogCaptureFixture
) -> None:
    clock = ManualClock()
    verifier = create_verifier({}, clock)
    for seconds in (0, 1, 58, 1):
        clock.advance(seconds)
        with pytest.raises(UnauthenticatedError):
            await verifier.verify(token)

    assert [vars(record)["setting"] for record in caplog.records] == [setting] * 2
