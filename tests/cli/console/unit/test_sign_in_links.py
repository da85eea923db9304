"""Tests of the link that signs a user in to a development console."""

import base64
from urllib.parse import parse_qs, urlsplit

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey

from dockyard.auth import DevelopmentIssuer
from dockyard.auth.development import LIFETIME_SECONDS
from dockyard.clock import SystemClock
from dockyard.errors import UnauthenticatedError
from dockyard_cli.console.links import redeem_code, sign_in_link
from dockyard_cli.remote_deployment import RemoteDeployment
from tests.support.tokens import ISSUER

PLATFORM = RemoteDeployment({}, {}, ISSUER.private_key)
USER = "grace.hopper"


@pytest.fixture(autouse=True)
def log_in(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LOGNAME", USER)


def create_code(*, read_only: bool = False) -> str:
    link = sign_in_link(PLATFORM, "http://127.0.0.1:18100", read_only=read_only)
    assert len(link) <= 80
    return parse_qs(urlsplit(link).query)["code"][0]


def now() -> int:
    return SystemClock().unix_ms() // 1000


@pytest.mark.parametrize(("read_only", "scope"), [(False, "operator"), (True, "operator:read")])
def test_a_link_gives_a_token_that_expires_with_it(read_only: bool, scope: str) -> None:
    token = redeem_code(ISSUER, create_code(read_only=read_only), now() + 3600)
    claims = jwt.decode(token, ECKey.import_key(ISSUER.public_key)).claims
    assert (claims["sub"], claims["scope"]) == (USER, scope)
    assert claims["exp"] - claims["iat"] <= LIFETIME_SECONDS - 3600


def test_a_changed_link_is_refused() -> None:
    code = create_code(read_only=True)
    changed = [
        code[:index] + ("B" if char == "A" else "A") + code[index + 1 :]
        for index, char in enumerate(code)
    ]
    # The same signed bytes, with the last field moved into the name.
    signed = base64.urlsafe_b64decode(code.partition(".")[0])
    changed.append(f"{base64.urlsafe_b64encode(signed[:4] + signed[5:]).decode()}.\x01{USER}")
    for forged in (*changed, code[:-1], code[1:], "", ".", "ä.ö"):
        with pytest.raises(UnauthenticatedError, match="incomplete"):
            redeem_code(ISSUER, forged, now())


def test_a_link_works_neither_on_another_platform_nor_after_eight_hours() -> None:
    with pytest.raises(UnauthenticatedError, match="another platform"):
        redeem_code(DevelopmentIssuer(), create_code(), now())
    with pytest.raises(UnauthenticatedError, match="expired"):
        redeem_code(ISSUER, create_code(), now() + LIFETIME_SECONDS)
