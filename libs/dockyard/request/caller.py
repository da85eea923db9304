"""The verified identity of the user or service that sent a request. Pure modules import it."""

import hashlib
from dataclasses import dataclass

from dockyard.errors import PermissionDeniedError


@dataclass(frozen=True, slots=True)
class Caller:
    """An authenticated user or service.

    Attributes:
        subject: The user's id from the token, or the service's name.
        scopes: The scopes that the token grants. A service has none.
        is_service: True for another service of the system, on the internal gRPC port.
    """

    subject: str
    scopes: frozenset[str] = frozenset()
    is_service: bool = False

    @property
    def id(self) -> str:
        """The subject with a prefix, `user:` or `service:`, so that a user cannot have the id of a service."""
        return f"{'service' if self.is_service else 'user'}:{self.subject}"

    def has_scope(self, scope: str) -> bool:
        """Return whether the caller has a scope. A scope includes its sub-scopes: `staff` includes `staff:hotels`."""
        return any(scope == granted or scope.startswith(f"{granted}:") for granted in self.scopes)

    def require(self, *scopes: str) -> None:
        """Raise `PermissionDeniedError` unless the caller has all of the scopes."""
        missing = " ".join(scope for scope in scopes if not self.has_scope(scope))
        if missing:
            raise PermissionDeniedError(
                f"this operation needs a token with the scope {missing}",
                code="insufficient-scope",
                details={"scope": missing},
            )

    def own_key(self, key: str) -> str:
        """Return the form in which an idempotency key of this caller is stored. It differs for every caller."""
        return hashlib.sha256(f"{self.id}\0{key}".encode()).hexdigest()[:40]


class ClientKey(str):
    """An idempotency key that knows the HTTP request which carried it.

    Attributes:
        http_digest: The SHA-256 digest of the request's method, path, query and body. Empty for a form or an upload.
        url_values: The values of the declared parameters of the path and the query, under the template of the route.
        first_uses: For each operation that has been given this key, the fingerprint of the first request.
    """

    http_digest: bytes
    url_values: dict[str, str]
    first_uses: dict[str, bytes]
