"""The bearer tokens that commands send: the one in DOCKYARD_TOKEN, or one signed with a platform's development key."""

import getpass
import os
import re
from abc import ABC, abstractmethod

from joserfc.errors import JoseError

from dockyard.auth import DevelopmentIssuer
from dockyard.errors import InvalidRequestError
from dockyard_cli.errors import HostEnvironmentError

TOKEN_ENV = "DOCKYARD_TOKEN"
# The syntax of a bearer token (RFC 6750 §2.1).
TOKEN_PATTERN = re.compile(r"[A-Za-z0-9._~+/-]+=*")


class TokenSource(ABC):
    """The base class of a platform for which the CLI can get bearer tokens."""

    __slots__ = ()

    @abstractmethod
    def _read_development_key(self) -> str:
        """Return the private development key in PEM format, or an empty string if the platform has none."""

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


def load_issuer(private_key: str) -> DevelopmentIssuer:
    """Return the signer for a development key, or for a new key if `private_key` is empty.

    Raises:
        HostEnvironmentError: If the key is invalid.
    """
    try:
        return DevelopmentIssuer(private_key)
    except (ValueError, JoseError):
        raise HostEnvironmentError(
            "`development_key` in the state or target file is not an elliptic-curve key: restore it, or remove it"
        ) from None


def environment_token() -> str:
    """Return the value of DOCKYARD_TOKEN, or an empty string if it is not set.

    Raises:
        InvalidRequestError: If the value is not a token. An HTTP client would quote it in its own error message.
    """
    token = os.environ.get(TOKEN_ENV, "").strip()
    if token and not TOKEN_PATTERN.fullmatch(token):
        raise InvalidRequestError(f"{TOKEN_ENV} is not a bearer token: set it to only the token, without `Bearer`")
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
    except (KeyError, OSError):
        return f"uid-{os.getuid()}"


def describe_token_problem() -> str:
    """Return the advice to print after a service has refused a request's token, or its lack of one."""
    if os.environ.get(TOKEN_ENV, "").strip():
        return f"the command sent the token in {TOKEN_ENV}: replace it, or unset it to use a development token"
    return f"to use another token, set {TOKEN_ENV} to one from your identity provider or from `dockyard token`"
