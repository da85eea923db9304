"""Verification of JWT access tokens, following RFC 8725 and RFC 9068. See ADR 28."""

import hashlib
import json
import math
from collections import OrderedDict
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context
from dataclasses import dataclass
from functools import partial
from typing import Any

from joserfc import jws, jwt
from joserfc.errors import ClaimError, ExpiredTokenError, JoseError
from joserfc.jwk import ECKey, Key

from dockyard.auth import development
from dockyard.auth.issuer_keys import issuer_spellings, open_issuer_keys
from dockyard.clock import Clock
from dockyard.errors import StartupError, UnauthenticatedError
from dockyard.process.background_tasks import BackgroundTask
from dockyard.redaction import Hidden, list_parts
from dockyard.request.caller import Caller
from dockyard.request.claims import Claims, ClaimSource
from dockyard.request.metadata import current_request
from dockyard.settings import AuthSettings, split_list
from dockyard.telemetry.logs import get_logger
from dockyard.validation import SUBJECT

# The tolerated difference between the clocks of the issuer and the service.
LEEWAY_SECONDS = 30
INVALID_TOKEN = "invalid-token"
# An entry takes about 700 bytes. The oldest is evicted first.
MAX_CACHED_TOKENS = 4096
# Anyone can send a token that is refused, so each setting is named in the log only this often.
REFUSAL_LOG_INTERVAL_SECONDS = 60.0
# The `typ` header that only access tokens have (RFC 9068), and the name for a missing header.
ACCESS_TOKEN_TYPE = "at+jwt"
NO_TYPE = "none"
# The claims in which providers state a token's use, and the uses that grant no access.
USE_CLAIMS = ("token_use", "token_type", "typ")
OTHER_USES = frozenset({"id", "id_token", "refresh", "refresh_token", "offline", "logout"})
# The claims of OpenID Connect's ID tokens and logout tokens.
OPENID_CLAIMS = frozenset({"nonce", "at_hash", "c_hash", "events"})

log = get_logger(__name__)

# Returns the issuer's key with an id, or None.
FindKey = Callable[[str], Awaitable[Key | None]]


# Built without validation, because this issuer is no URL, and without the environment, which must not relax it.
DEVELOPMENT_SETTINGS = AuthSettings.model_construct(
    auth_issuer=development.ISSUER,
    auth_audience=development.AUDIENCE,
    auth_algorithms=development.ALGORITHM,
    auth_token_types=development.TOKEN_TYPE,
)


@dataclass(frozen=True, slots=True)
class _VerifiedToken:
    subject: str
    scopes: frozenset[str]
    expires_at_seconds: float
    key_id: str
    key: Key


class TokenVerifier:
    """A verifier of one issuer's access tokens. Its error messages never contain a part of the token.

    A valid token is cached by its digest until it expires or its key is fetched again, so the cache never accepts a
    token that a full check would refuse. The cache holds no other claims than the subject and the scopes. See ADR 28.
    """

    def __init__(self, settings: AuthSettings, find_key: FindKey, clock: Clock) -> None:
        self._settings = settings
        self._algorithms = split_list(settings.auth_algorithms)
        self._find_key = find_key
        self._clock = clock

        self._cache: OrderedDict[bytes, _VerifiedToken] = OrderedDict()
        self._refusal_logged_at: dict[str, float] = {}
        self._token_types = {
            _normalise_type(name) for name in split_list(settings.auth_token_types)
        }

        # Providers add headers of their own. Unknown headers that are marked as critical are still refused.
        self._registry = jws.JWSRegistry(algorithms=self._algorithms, strict_check_header=False)
        self._claims = jwt.JWTClaimsRegistry(
            now=lambda: clock.unix_ms() // 1000,
            leeway=LEEWAY_SECONDS,
            iss={"essential": True, "values": issuer_spellings(settings.auth_issuer)},
            exp={"essential": True},
        )

    async def verify(self, token: str) -> Caller:
        """Return the user that a token identifies.

        Raises:
            UnauthenticatedError: If the token is invalid.
            UnavailableError: If its key is unknown and the issuer is unavailable.
        """
        digest = hashlib.sha256(token.encode()).digest()
        verified = self._cache.get(digest)
        if verified is None or not await self._is_still_valid(verified):
            verified = await self._verify_in_full(token)
            self._cache[digest] = verified
            if len(self._cache) > MAX_CACHED_TOKENS:
                self._cache.popitem(last=False)

        claims = Claims(ClaimSource(partial(self._decode_claims, token)))
        return Caller(verified.subject, verified.scopes, claims=claims)

    def _decode_claims(self, verified_token: str) -> dict[str, Any]:
        payload = jws.extract_compact(verified_token.encode(), registry=self._registry).payload
        claims: dict[str, Any] = json.loads(payload)
        return claims

    async def _is_still_valid(self, verified: _VerifiedToken) -> bool:
        has_expired = self._clock.unix_ms() / 1000 >= verified.expires_at_seconds
        return not has_expired and await self._find_key(verified.key_id) is verified.key

    async def _verify_in_full(self, token: str) -> _VerifiedToken:
        key_id, token_type = self._check_header(token)
        key = await self._find_key(key_id)
        if key is None:
            raise _invalid("was signed with an unknown key")

        with _refusing("has an invalid signature"):
            claims = jwt.decode(token, key, registry=self._registry).claims
            # Only `nbf` and `exp` limit a token's validity (RFC 7519, section 4.1). If `iat` were checked too, a
            # replica whose clock is behind would refuse every new token.
            claims.pop("iat", None)
            self._claims.validate(claims)

        self._check_audience(claims)
        if token_type != ACCESS_TOKEN_TYPE and _has_other_use(claims):
            raise _invalid("is not an access token")

        subject = _find_claim(claims, self._settings.auth_subject_claim)
        if not isinstance(subject, str) or not SUBJECT.is_valid(subject):
            problem = f"has no valid subject in the claim `{self._settings.auth_subject_claim}`"
            raise self._refuse(problem, "AUTH_SUBJECT_CLAIM")

        scope_claim = _find_claim(claims, self._settings.auth_scope_claim)
        return _VerifiedToken(subject, _parse_scopes(scope_claim), claims["exp"], key_id, key)

    def _check_header(self, token: str) -> tuple[str, str]:
        """Check the algorithm and the type before any key is fetched, and return the key's id and the type."""
        with _refusing("is not a JWT"):
            unverified = jws.extract_compact(token.encode(), registry=self._registry)
            header = dict(unverified.headers())

        if str(header.get("alg")) not in self._algorithms:
            raise self._refuse(
                f"must be signed with one of {', '.join(self._algorithms)}", "AUTH_ALGORITHMS"
            )

        token_type = _normalise_type(str(header.get("typ", NO_TYPE)))
        if token_type not in self._token_types:
            accepted = " or ".join(split_list(self._settings.auth_token_types))
            problem = f"must have the `typ` {accepted}"
            if token_type == NO_TYPE:
                problem += f", but has {NO_TYPE}"
            raise self._refuse(problem, "AUTH_TOKEN_TYPES")

        return str(header.get("kid")), token_type

    def _check_audience(self, claims: Mapping[str, Any]) -> None:
        name = self._settings.auth_audience_claim
        if name not in claims:
            raise self._refuse(f"has no `{name}` claim", "AUTH_AUDIENCE_CLAIM")
        # Such a token is an ID token, or an access token that the client has requested for another API.
        if name != "aud" and "aud" in claims:
            raise self._refuse(
                f"has an `aud` claim, so its `{name}` does not count", "AUTH_AUDIENCE_CLAIM"
            )

        named = claims[name] if isinstance(claims[name], list) else [claims[name]]
        if not any(audience in named for audience in split_list(self._settings.auth_audience)):
            raise self._refuse(f"has a wrong `{name}` claim", "AUTH_AUDIENCE")

    def _refuse(self, problem: str, setting: str) -> UnauthenticatedError:
        """Return the error for a token that another value of a setting would admit, and name the setting in the log."""
        now = self._clock.monotonic()
        if now - self._refusal_logged_at.get(setting, -math.inf) >= REFUSAL_LOG_INTERVAL_SECONDS:
            self._refusal_logged_at[setting] = now
            message = "refused a token that %s; if it is an access token from your provider, check the setting %s"
            log.warning(message, problem, setting, extra={"setting": setting})
        return _invalid(problem)


def parse_bearer(headers: Sequence[str]) -> str:
    """Return the token in a request's `Authorization` headers (RFC 6750 section 2.1).

    Raises:
        UnauthenticatedError: Unless there is exactly one such header, with a bearer token.
    """
    header = headers[0] if len(headers) == 1 else ""
    scheme, _, token = header.partition(" ")
    if scheme.lower() != "bearer" or not token.strip():
        raise UnauthenticatedError("this operation needs one header `Authorization: Bearer TOKEN`")

    # `strip()` would also remove a no-break space, which a service could not forward in the header.
    return token.strip(" \t")


@asynccontextmanager
async def open_verifier(
    settings: AuthSettings, clock: Clock, add_task: Callable[[BackgroundTask], None]
) -> AsyncIterator[TokenVerifier]:
    """Create the verifier for a service's issuer, or for its development key. Without either, it accepts no token.

    Raises:
        StartupError: If the development key is invalid.
    """
    if not settings.auth_issuer:
        yield _create_development_verifier(settings.auth_development_key, clock)
        return

    async with open_issuer_keys(settings, clock) as keys:
        add_task(keys.run)
        yield TokenVerifier(settings, keys.get, clock)


def require_issuer(settings: AuthSettings) -> None:
    """Raise `StartupError` if the settings have neither an issuer nor a development key."""
    if not settings.auth_issuer and not settings.auth_development_key:
        raise StartupError(
            "set AUTH_ISSUER to the URL of your identity provider; see docs/operate/authentication.md"
        )


@list_parts.register(Context)
def _list_read_claims(variables: Context) -> list[Hidden]:
    """Return the claims that the request of these context variables has read, to remove them from errors."""
    caller = variables.copy().run(current_request).caller
    if caller is None or not caller.claim_reads.names:
        return []
    return [Hidden(caller.claim_reads.list_read_values())]


def _create_development_verifier(public_key: str, clock: Clock) -> TokenVerifier:
    try:
        key = ECKey.import_key(public_key) if public_key else None
    except JoseError, ValueError:
        raise StartupError(
            "AUTH_DEVELOPMENT_KEY is not an elliptic-curve key in PEM format"
        ) from None
    keys = {key.thumbprint(): key} if key else {}

    async def find_key(key_id: str) -> Key | None:
        return keys.get(key_id)

    return TokenVerifier(DEVELOPMENT_SETTINGS, find_key, clock)


@contextmanager
def _refusing(problem: str) -> Iterator[None]:
    """Convert joserfc's errors, whose messages may quote the token, to `UnauthenticatedError`."""
    try:
        yield
    except ExpiredTokenError:
        raise _invalid("has expired") from None
    except ClaimError as error:
        raise _invalid(f"has a missing or wrong `{error.claim}` claim") from None
    except JoseError, ValueError, TypeError, RecursionError:
        raise _invalid(problem) from None


def _invalid(problem: str) -> UnauthenticatedError:
    return UnauthenticatedError(f"the token {problem}", code=INVALID_TOKEN)


def _normalise_type(token_type: str) -> str:
    return token_type.lower().removeprefix("application/")


def _has_other_use(claims: Mapping[str, Any]) -> bool:
    """Return whether the claims mark an ID, refresh or logout token. This is a second defence after the audience."""
    if any(str(claims.get(name)).lower() in OTHER_USES for name in USE_CLAIMS):
        return True
    # Some providers copy the `nonce` to their access tokens, which also have scopes.
    return not OPENID_CLAIMS.isdisjoint(claims) and "scope" not in claims and "scp" not in claims


def _find_claim(claims: Mapping[str, Any], name: str) -> Any:
    """Return a claim by its name, or else by a path such as `realm_access.roles`. Return None if it is missing."""
    if name in claims:
        return claims[name]

    first, _, rest = name.partition(".")
    nested = claims.get(first)
    return _find_claim(nested, rest) if isinstance(nested, dict) else None


def _parse_scopes(claim: object) -> frozenset[str]:
    if isinstance(claim, str):
        return frozenset(claim.split())
    if isinstance(claim, list):
        return frozenset(item for item in claim if isinstance(item, str))
    return frozenset()
