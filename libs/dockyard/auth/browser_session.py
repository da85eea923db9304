"""A browser's session, which is the user's access token in a cookie. The server stores nothing."""

from urllib.parse import urlsplit

from fastapi import Request, Response
from fastapi.responses import RedirectResponse

from dockyard.errors import UnauthenticatedError

# Browsers silently drop a cookie above 4,096 bytes.
MAX_TOKEN_LENGTH = 3900
PENDING_SECONDS = 600


class BrowserSession:
    """The cookie in which one web application keeps its user's access token. No script can read it.

    A route that accepts the cookie needs a defence against forged requests: see
    `dockyard.http.BrowserSecurityMiddleware`.

    Args:
        name: The cookie's name. Browsers share cookies between the ports of a host, so each application needs its own.
        url: The URL at which users open the application, such as `https://ops.example/console`. Browsers send the
            cookie only to pages below its path, and for `https` only over TLS.
    """

    def __init__(self, name: str, url: str) -> None:
        self.url = url
        self._path = urlsplit(url).path
        self._is_secure = url.startswith("https:")

        # With this prefix, browsers do not let another subdomain set the cookie.
        prefix = "__Host-" if self._is_secure and not self._path else ""
        self._cookie = prefix + name
        self._pending_cookie = f"{prefix}{name}_sign_in"

    def read_token(self, request: Request) -> str:
        """Return the token in a request's cookie, without verifying it, or an empty string."""
        return request.cookies.get(self._cookie, "")

    def start(self, token: str, link: str = "") -> Response:
        """Return a response that stores a token in the cookie, and redirects to a page of the application.

        Args:
            token: The user's access token.
            link: The page's path and query. Anything else, such as another site's URL, leads to the first page.

        Raises:
            UnauthenticatedError: If the token is too long for a cookie.
        """
        if len(token) > MAX_TOKEN_LENGTH:
            raise UnauthenticatedError(f"the token is longer than {MAX_TOKEN_LENGTH} characters")

        response = redirect_within(self._path, link)
        self._set_cookie(response, self._cookie, token)
        self._set_cookie(response, self._pending_cookie, "", max_age=0)
        return response

    def end(self, response: Response) -> None:
        """Make a response delete the cookie. The token itself stays valid until it expires."""
        self._set_cookie(response, self._cookie, "", max_age=0)

    def read_pending(self, request: Request) -> str:
        """Return the text that `write_pending` has stored in the browser, or an empty string."""
        return request.cookies.get(self._pending_cookie, "")

    def write_pending(self, response: Response, text: str) -> None:
        """Store the state of a sign-in in the browser, for ten minutes or until the session starts."""
        self._set_cookie(response, self._pending_cookie, text, max_age=PENDING_SECONDS)

    def _set_cookie(
        self, response: Response, name: str, value: str, max_age: int | None = None
    ) -> None:
        # `Strict` would withhold the cookies when the provider sends the user back.
        response.set_cookie(
            name,
            value,
            max_age,
            path=self._path or "/",
            secure=self._is_secure,
            httponly=True,
            samesite="lax",
        )


def redirect_within(root_path: str, link: str) -> RedirectResponse:
    """Redirect to a link below `root_path`. Anything else, such as another site's URL, leads to that path itself."""
    home = f"{root_path}/"
    is_own = link.startswith(home) and not link.startswith("//") and "\\" not in link
    return RedirectResponse(link if is_own else home, 303)
