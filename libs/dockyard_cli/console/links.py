"""Links to the web console and to Jaeger, and the short code that signs a user in to a development console.

An access token is too long for one line of a terminal. The code holds the same facts: the user, the scope and the
expiry time. It is signed with HMAC-SHA-256 under the private development key, which the CLI and a development console
both have, so neither stores anything.
"""

import base64
import hmac
import os
import struct
from urllib.parse import quote, urlencode

from dockyard.errors import UnauthenticatedError
from dockyard_cli.user_input import parse_base_url
lazy from dockyard.auth import DevelopmentIssuer
lazy from dockyard.auth.development import LIFETIME_SECONDS
lazy from dockyard.auth.identity import OPERATOR, OPERATOR_READ
lazy from dockyard.clock import SystemClock
lazy from dockyard_cli.credentials import os_user_name
lazy from dockyard_cli.local.platform import LocalPlatform
lazy from dockyard_cli.remote_deployment import PlatformEndpoints

CONSOLE_URL_ENV = "DOCKYARD_CONSOLE_URL"
JAEGER_URL_ENV = "DOCKYARD_CONSOLE_JAEGER_URL"
# The expiry time in Unix seconds, and whether the session is read-only.
CODE_FIELDS = struct.Struct("!I?")
# Half of the hash, the shortest length that RFC 2104 §5 recommends.
SIGNATURE_BYTES = 16


def find_console_url(platform: PlatformEndpoints) -> str:
    """Return the URL at which a user opens the platform's console, or an empty string if none is known."""
    own = platform.console_url if isinstance(platform, LocalPlatform) else ""
    return parse_base_url(os.environ.get(CONSOLE_URL_ENV, "")) or own


def transaction_link(platform: PlatformEndpoints, transaction_id: str) -> str:
    """Return the link to a transaction's page in the platform's console, or an empty string if it has no console."""
    console_url = find_console_url(platform)
    return console_url and f"{console_url}/transactions/{quote(transaction_id)}"


def jaeger_link(trace_id: str) -> str:
    """Return the link to a trace in Jaeger, or an empty string if `DOCKYARD_CONSOLE_JAEGER_URL` is not set."""
    jaeger_url = parse_base_url(os.environ.get(JAEGER_URL_ENV, ""))
    return f"{jaeger_url}/trace/{trace_id}" if jaeger_url and trace_id else ""


def sign_in_link(platform: PlatformEndpoints, console_url: str, *, read_only: bool = False) -> str:
    """Return a link that signs the operating system's user in for eight hours.

    Raises:
        HostEnvironmentError: If the platform has no development key.
    """
    expires_at = SystemClock().unix_ms() // 1000 + LIFETIME_SECONDS
    code = _create_code(platform.issuer, os_user_name(), CODE_FIELDS.pack(expires_at, read_only))
    return f"{console_url}/sign-in?{urlencode({'code': code})}"


def redeem_code(issuer: DevelopmentIssuer, code: str, now_seconds: int) -> str:
    """Return an access token for the code in a sign-in link. The token expires when the code does.

    Raises:
        UnauthenticatedError: If the code was not signed with the issuer's key, or has expired.
    """
    signed, _, user = code.partition(".")
    try:
        fields = base64.urlsafe_b64decode(signed)[: CODE_FIELDS.size]
    except ValueError:
        fields = b""

    expected = _create_code(issuer, user, fields)
    if not hmac.compare_digest(code.encode(), expected.encode()):
        raise UnauthenticatedError("the link is incomplete, or belongs to another platform")

    expires_at, read_only = CODE_FIELDS.unpack(fields)
    if expires_at <= now_seconds:
        raise UnauthenticatedError("the link has expired")

    scope = OPERATOR_READ if read_only else OPERATOR
    return issuer.issue(user, [scope], lifetime_seconds=expires_at - now_seconds)


def _create_code(issuer: DevelopmentIssuer, user: str, fields: bytes) -> str:
    digest = hmac.digest(issuer.private_key.encode(), fields + user.encode(), "sha256")
    signature = digest[:SIGNATURE_BYTES]
    return f"{base64.urlsafe_b64encode(fields + signature).decode()}.{user}"
