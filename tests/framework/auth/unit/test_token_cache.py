"""Tests that the cache of verified tokens never accepts a token that a full check would reject."""

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, Key

from dockyard.auth.tokens import LEEWAY_SECONDS, TokenVerifier
from dockyard.errors import UnauthenticatedError
from dockyard.settings import AuthSettings
from tests.support.fakes.manual_clock import ManualClock

ISSUER = "https://id.example"
LIFETIME_SECONDS = 60


class VerifierHarness:
    """A token verifier with a clock and keys that a test can change, and a valid token."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.keys: dict[str, Key] = {"first": ECKey.generate_key("P-256")}
        settings = AuthSettings(auth_issuer=ISSUER, auth_audience="quay", auth_algorithms="ES256")
        self.verify = TokenVerifier(settings, self._find_key, self.clock).verify
        claims = {
            "iss": ISSUER,
            "aud": "quay",
            "sub": "ada",
            "exp": self.clock.unix_ms() // 1000 + LIFETIME_SECONDS,
        }
        self.token = jwt.encode(
            {"alg": "ES256", "typ": "at+jwt", "kid": "first"}, claims, self.keys["first"]
        )

    async def _find_key(self, key_id: str) -> Key | None:
        return self.keys.get(key_id)


@pytest.fixture
async def cached() -> VerifierHarness:
    harness = VerifierHarness()
    first = await harness.verify(harness.token)
    second = await harness.verify(harness.token)
    assert second.subject is first.subject, "a full check would have decoded a new string"
    return harness


async def test_a_cached_token_expires(cached: VerifierHarness) -> None:
    cached.clock.advance(LIFETIME_SECONDS + LEEWAY_SECONDS + 1)
    with pytest.raises(UnauthenticatedError, match="has expired"):
        await cached.verify(cached.token)


async def test_a_cached_token_is_rejected_after_its_key_is_replaced_or_withdrawn(
    cached: VerifierHarness,
) -> None:
    cached.keys["first"] = ECKey.generate_key("P-256")
    with pytest.raises(UnauthenticatedError, match="invalid signature"):
        await cached.verify(cached.token)
    cached.keys.clear()
    with pytest.raises(UnauthenticatedError, match="unknown key"):
        await cached.verify(cached.token)


async def test_a_cached_token_does_not_vouch_for_another_signature(cached: VerifierHarness) -> None:
    signed_part, _, signature = cached.token.rpartition(".")
    with pytest.raises(UnauthenticatedError, match="invalid signature"):
        await cached.verify(f"{signed_part}.{'A' * len(signature)}")
