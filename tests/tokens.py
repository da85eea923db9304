"""Credentials for the services that tests run in their own process."""

from typing import Any

from dockyard.auth import DevelopmentIssuer

ISSUER = DevelopmentIssuer()
# The one service that may call the internal gRPC port, and its secret.
PEER, PEER_SECRET = "tester", "t" * 32
AUTH_SETTINGS: dict[str, Any] = {
    "auth_development_key": ISSUER.public_key,
    "callers": [PEER],
    "peer_secrets": {PEER: PEER_SECRET},
}
PEER_METADATA = (("authorization", f"Bearer {PEER_SECRET}"),)


def bearer(subject: str, *scopes: str) -> dict[str, str]:
    """Return the HTTP header of a user."""
    # Issued at the epoch, so that it is also valid for a service whose manual clock is in the past.
    token = ISSUER.issue(subject, scopes, claims={"iat": 0})
    return {"authorization": f"Bearer {token}"}


def metadata(subject: str, *scopes: str) -> tuple[tuple[str, str], ...]:
    """Return the gRPC metadata of a user."""
    return tuple(bearer(subject, *scopes).items())


async def allow_all(method: str, context: Any) -> None:
    """Authorise any call, for tests of a bare gRPC server."""
