"""The credentials that the CLI sends or generates: bearer tokens, TLS certificates and the secrets of gRPC peers.

A token comes from DOCKYARD_TOKEN, or is signed with a platform's development key. The certificates for mTLS are read
from the directory in DOCKYARD_TLS_DIRECTORY. See docs/operate/deployment.md.
"""

import getpass
import json
import os
import re
import secrets
import ssl
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from functools import cache

lazy from joserfc.errors import JoseError

from dockyard.errors import InvalidRequestError, StartupError
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.system import System
from dockyard_cli.user_input import parse_path, parse_token
lazy from dockyard.auth import DevelopmentIssuer
lazy from dockyard.network.certificates import CertificateStore, get_certificate_store

# As long as the development key, which does not expire.
SAMPLE_TOKEN_LIFETIME_SECONDS = 100 * 365 * 86_400
TOKEN_ENV = "DOCKYARD_TOKEN"
# The syntax of a bearer token (RFC 6750 §2.1).
TOKEN_PATTERN = re.compile(r"[A-Za-z0-9._~+/-]+=*")
TLS_DIRECTORY_ENV = "DOCKYARD_TLS_DIRECTORY"


class TokenSource(ABC):
    """The base class of a platform for which the CLI can get bearer tokens."""

    __slots__ = ()

    @property
    def has_development_key(self) -> bool:
        return bool(self._read_development_key())

    @property
    def issuer(self) -> DevelopmentIssuer:
        """The signer of the platform's development tokens. Every access loads the key again.

        Raises:
            HostEnvironmentError: If the platform has no valid development key.
        """
        key = self._read_development_key()
        if not key:
            raise HostEnvironmentError(
                f"the platform has no development key to sign tokens with: set {TOKEN_ENV} to a token from its "
                "identity provider. `dockyard up` and `dockyard secrets create --development-key` create a key"
            )
        return load_issuer(key)

    def token(self, subject: str, *scopes: str) -> str:
        """Return the token in DOCKYARD_TOKEN if that is set, and otherwise a new development token.

        Args:
            subject: The user's id. If empty, the name of the operating system's user.
            scopes: The scopes that the token grants.

        Raises:
            HostEnvironmentError: If DOCKYARD_TOKEN is not set and the platform has no development key.
        """
        return environment_token() or self.issuer.issue(subject or os_user_name(), scopes)

    def auth_headers(self, subject: str, *scopes: str) -> dict[str, str]:
        """Return an HTTP header with the result of `token`. Its items are also valid gRPC metadata."""
        return bearer_headers(self.token(subject, *scopes))

    @abstractmethod
    def _read_development_key(self) -> str:
        """Return the private development key in PEM format, or an empty string if the platform has none."""


def load_issuer(private_key: str) -> DevelopmentIssuer:
    """Return the signer for a development key, or for a new key if `private_key` is empty.

    Raises:
        HostEnvironmentError: If the key is invalid.
    """
    try:
        return DevelopmentIssuer(private_key)
    except ValueError, JoseError:
        raise HostEnvironmentError(
            "`development_key` in the state or target file is not an elliptic-curve key: restore it, or remove it"
        ) from None


def environment_token() -> str:
    """Return the value of DOCKYARD_TOKEN, or an empty string if it is not set.

    Raises:
        InvalidRequestError: If the value is not a token. An HTTP client would quote it in its own error message.
    """
    token = parse_token(os.environ.get(TOKEN_ENV, ""))
    if token and not TOKEN_PATTERN.fullmatch(token):
        raise InvalidRequestError(
            f"{TOKEN_ENV} is not a bearer token: set it to only the token, such as the output of `dockyard token`"
        )
    return token


def environ_without_token() -> dict[str, str]:
    """Return this process's environment without DOCKYARD_TOKEN, for a child process that runs the services' code."""
    return {name: value for name, value in os.environ.items() if name != TOKEN_ENV}


def bearer_headers(token: str) -> dict[str, str]:
    """Return the `authorization` header for a token, or no header if the token is empty."""
    return {"authorization": f"Bearer {token}"} if token else {}


def os_user_name() -> str:
    """Return the login name of this process's user, or `uid-N` if it has none, as is common in a container."""
    try:
        return getpass.getuser()
    except KeyError, OSError:
        return f"uid-{os.getuid()}"


def describe_token_problem() -> str:
    """Return the advice to print after a service has refused a request's token, or its lack of one."""
    if parse_token(os.environ.get(TOKEN_ENV, "")):
        return f"the command sent the token in {TOKEN_ENV}: replace it, or unset it to use a development token"
    return f"to use another token, set {TOKEN_ENV} to one from your identity provider or from `dockyard token`"


def load_client_certificates() -> CertificateStore | None:
    """Load the CLI's TLS certificates, or return None if DOCKYARD_TLS_DIRECTORY is not set.

    Raises:
        HostEnvironmentError: If the certificates cannot be loaded.
    """
    directory = os.environ.get(TLS_DIRECTORY_ENV, "")
    if not directory:
        return None

    try:
        return get_certificate_store(str(parse_path(directory)))
    except StartupError as error:
        raise HostEnvironmentError(str(error)) from None


def tls_verify(url: str) -> ssl.SSLContext | bool:
    """Return the value of httpx's `verify` argument for a request to `url`.

    The public CA bundle is loaded only for https URLs, because loading it takes as long as twenty requests.

    Raises:
        HostEnvironmentError: If the client certificates cannot be loaded.
    """
    certificates = load_client_certificates()
    if certificates is not None:
        return certificates.for_http_client()
    return _empty_trust_context() if url.lower().startswith("http:") else True


@cache
def _empty_trust_context() -> ssl.SSLContext:
    return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def with_admin_scheme(url: str) -> str:
    """Return an admin API URL with its scheme changed to https if TLS certificates are configured."""
    return url.replace("http://", "https://", 1) if os.environ.get(TLS_DIRECTORY_ENV) else url


def sign_sample_tokens(issuer: DevelopmentIssuer, users: Mapping[str, Sequence[str]]) -> str:
    """Return a service's setting `sample_tokens`: a JSON object with a token for each user and their scopes."""
    tokens = {
        user: issuer.issue(user, scopes, lifetime_seconds=SAMPLE_TOKEN_LIFETIME_SECONDS)
        for user, scopes in users.items()
    }
    return json.dumps(tokens)


def complete_peer_secrets(
    system: System, existing: Mapping[str, Mapping[str, str]], extra_callers: Sequence[str] = ()
) -> dict[str, dict[str, str]]:
    """Return the setting `peer_secrets` of each service, with a secret for every pair that talks over gRPC.

    Existing entries are kept. If only one service of a pair has an entry, the other gets a copy. Each of
    `extra_callers` gets a secret with every service.
    """
    result = {name: dict(existing.get(name, {})) for name in (*system.services, *extra_callers)}
    calls = {name: (*service.peers, *service.follows) for name, service in system.services.items()}
    calls |= dict.fromkeys(extra_callers, tuple(system.services))

    for name, peers in calls.items():
        for peer in peers:
            secret = result[name].get(peer) or result[peer].get(name) or secrets.token_urlsafe(32)
            result[name].setdefault(peer, secret)
            result[peer].setdefault(name, secret)
    return result
