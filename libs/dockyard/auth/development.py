"""A token issuer for development and tests, which needs no server."""

from collections.abc import Iterable, Mapping
from typing import Any

lazy from joserfc import jwt
lazy from joserfc.jwk import ECKey

lazy from dockyard.clock import SystemClock

ISSUER = "urn:dockyard:development"
AUDIENCE = "dockyard"
ALGORITHM = "ES256"
TOKEN_TYPE = "at+jwt"
LIFETIME_SECONDS = 8 * 3600


class DevelopmentIssuer:
    """A signer of access tokens (RFC 9068). Its private key can sign a token for any user and any scope.

    Args:
        private_key: The `private_key` of an earlier instance. By default a new key is generated.

    Raises:
        ValueError: If the key is not an elliptic-curve key in PEM format.
    """

    def __init__(self, private_key: str = "") -> None:
        self._key = ECKey.import_key(private_key) if private_key else ECKey.generate_key("P-256")
        self._key_id = self._key.thumbprint()

    @property
    def private_key(self) -> str:
        """The secret signing key, in PEM format."""
        return self._key.as_pem(private=True).decode()

    @property
    def public_key(self) -> str:
        """The value of the services' setting `AUTH_DEVELOPMENT_KEY`, in PEM format."""
        return self._key.as_pem(private=False).decode()

    def issue(
        self,
        subject: str,
        scopes: Iterable[str] = (),
        *,
        lifetime_seconds: int = LIFETIME_SECONDS,
        claims: Mapping[str, Any] | None = None,
    ) -> str:
        """Return a signed token.

        Args:
            subject: The user's id.
            scopes: The scopes that the token grants.
            lifetime_seconds: The time until the token expires. Defaults to eight hours.
            claims: Claims to add, such as `{"tenant": "north"}`. They replace standard claims of the same name.
        """
        now = SystemClock().unix_ms() // 1000
        payload = {
            "iss": ISSUER,
            "aud": AUDIENCE,
            "sub": subject,
            "scope": " ".join(scopes),
            "iat": now,
            "exp": now + lifetime_seconds,
            **(claims or {}),
        }

        header = {"alg": ALGORITHM, "typ": TOKEN_TYPE, "kid": self._key_id}
        return jwt.encode(header, payload, self._key)
