"""The verified identity of the user or service that sent a request. Pure modules import it."""

import hashlib
from collections.abc import Mapping
from copy import copy
from dataclasses import dataclass
from typing import Any, Self

from dockyard.errors import PermissionDeniedError
from dockyard.request.claims import ClaimReads, Claims


class _ClaimsSlot:
    """A place for a caller's claims that is not a field, so that no serialiser, `repr` or pickle includes them."""

    __slots__ = ("_claims",)
    _claims: Claims


@dataclass(frozen=True, slots=True, init=False)
class Caller(_ClaimsSlot):
    """An authenticated user or service.

    An access rule of your own can pass `claims`, a mapping of JSON values.

    Attributes:
        subject: The user's id from the token, or the service's name.
        scopes: The scopes that the token grants. A service has none.
        is_service: True for another service of the system, on the internal gRPC port.
    """

    subject: str
    scopes: frozenset[str] = frozenset()
    is_service: bool = False

    def __init__(
        self,
        subject: str,
        scopes: frozenset[str] = frozenset(),
        is_service: bool = False,
        *,
        claims: Mapping[str, Any] | None = None,
    ) -> None:
        object.__setattr__(self, "subject", subject)
        object.__setattr__(self, "scopes", scopes)
        object.__setattr__(self, "is_service", is_service)
        if claims is not None:
            object.__setattr__(self, "_claims", Claims.of(claims))

    @property
    def claims(self) -> Mapping[str, Any]:
        """The token's verified claims, such as `claims["tenant"]`. They are read-only, and a service has none.

        A claim that a request reads must be equal in a retry with the same idempotency key, unless it is a time or an
        id of the token or session. The claims are not a field: `repr`, `==`, `dataclasses.replace`, pickles and
        payloads leave them out.
        """
        return self._get_claims()

    @property
    def claim_reads(self) -> ClaimReads:
        """The record of the claims that this caller's request has read."""
        return self._get_claims().reads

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

    def for_request(self, earlier: Caller | None) -> Self:
        """Return a copy for one request, whose reads of claims no other request sees.

        Args:
            earlier: The caller that another access rule has found for the same request. Its reads still count.
        """
        claims = self._get_claims().for_request(earlier.claim_reads if earlier else None)

        copied = copy(self)
        object.__setattr__(copied, "_claims", claims)
        return copied

    def __copy__(self) -> Self:
        """Copy all attributes, also those of a subclass. A dataclass would copy only its fields."""
        state: Any = object.__getstate__(self)
        attributes, slots = state

        copied = object.__new__(type(self))
        for name, value in (slots | (attributes or {})).items():
            object.__setattr__(copied, name, value)
        return copied

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return copy(self)

    def _get_claims(self) -> Claims:
        claims: Claims | None = getattr(self, "_claims", None)
        return Claims.of({}) if claims is None else claims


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
