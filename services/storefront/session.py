"""The visitor's session: an access token in a cookie, so that any replica can serve any request.

Staff have a cookie of their own, which browsers send only to the pages below /staff.
"""

from fastapi import Request, Security

from dockyard import Caller, UnauthenticatedError
from dockyard.auth import BrowserSession, access_rule, verify_token
from storefront.service import service

STAFF_PATH = "/staff"
LOOPBACK_HOSTS = ("localhost", "127.0.0.1")


def get_root_path(request: Request) -> str:
    """Return the path below which a proxy serves the storefront. It is usually empty."""
    return str(request.scope.get("root_path", ""))


def get_area(request: Request) -> str:
    """Return `STAFF_PATH` for a staff page, and an empty string for any other."""
    path = request.url.path.removeprefix(get_root_path(request))
    return STAFF_PATH if path.startswith(f"{STAFF_PATH}/") else ""


def get_session(request: Request) -> BrowserSession:
    # The setting ALLOWED_HOSTS limits the host. In production a proxy ends TLS, so the request's scheme says nothing.
    is_local = service.settings.is_development or request.url.hostname in LOOPBACK_HOSTS
    origin = f"{'http' if is_local else 'https'}://{request.url.netloc}"

    area = get_area(request)
    name = f"storefront_{'staff' if area else 'customer'}_{request.url.port or 0}"
    return BrowserSession(name, origin + get_root_path(request) + area)


async def find_caller(request: Request) -> Caller | None:
    """Return the visitor, or None unless their cookie has a valid token."""
    token = get_session(request).read_token(request)
    try:
        return await verify_token(request, token) if token else None
    except UnauthenticatedError:
        return None


SIGNED_IN = Security(access_rule(find_caller))
