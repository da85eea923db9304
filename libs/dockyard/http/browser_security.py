"""The protection of a web application's pages: a content security policy, and a defence against forged requests."""

from starlette.datastructures import Headers, MutableHeaders
from starlette.responses import PlainTextResponse
from starlette.types import ASGIApp, Message, Receive, Scope, Send

SECURITY_HEADERS = {
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self';"
    " connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    # With `no-referrer`, browsers would send `Origin: null` with the application's own forms.
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
}


class BrowserSecurityMiddleware:
    """ASGI middleware for an application with web pages, whose sessions are in cookies.

    It refuses a write that another origin has sent (CSRF), and a multipart form. Responses get a content security
    policy that allows only the application's own files, and are not cached. A route can set its own value of a header.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve or refuse a request."""

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                for name, value in SECURITY_HEADERS.items():
                    headers.setdefault(name, value)
            await send(message)

        app = self._app
        is_http = scope["type"] == "http"
        if is_http and scope["method"] not in {"GET", "HEAD"} and not _is_same_origin(scope):
            app = PlainTextResponse("This request did not come from a page of this site.", 403)
        elif is_http and "multipart/" in Headers(scope=scope).get("content-type", "").lower():
            # Its charset parameter could produce text that is not valid Unicode.
            app = PlainTextResponse("This site accepts only URL-encoded forms.", 415)

        await app(scope, receive, send_with_headers)


def _is_same_origin(scope: Scope) -> bool:
    """Check the headers that a web page cannot set. `SameSite` is not enough: other ports are the same site."""
    headers = Headers(scope=scope)
    if site := headers.get("sec-fetch-site"):
        return site == "same-origin"

    # Browsers send `Sec-Fetch-Site` only over HTTPS and to localhost.
    return "origin" in headers and headers["origin"].partition("://")[2] == headers.get("host")
