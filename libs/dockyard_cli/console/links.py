"""The link that signs a user in to a development console."""

from urllib.parse import urlencode

from dockyard.auth import OPERATOR
from dockyard_cli.credentials import os_user_name
from dockyard_cli.remote_deployment import PlatformEndpoints


def sign_in_link(platform: PlatformEndpoints, console_url: str, *, read_only: bool = False) -> str:
    """Return a link with a new development token for the operating system's user.

    Raises:
        HostEnvironmentError: If the platform has no development key.
    """
    token = platform.issuer.issue(os_user_name(), [f"{OPERATOR}:read" if read_only else OPERATOR])
    return f"{console_url}/sign-in?{urlencode({'token': token})}"
