"""A check of the `Host` header, which stops DNS rebinding attacks from a browser."""

import re
from collections.abc import Sequence

from starlette.datastructures import Headers
from starlette.types import ASGIApp, Receive, Scope, Send

from dockyard.http.matched_route import route_path
from dockyard.http.normalisation import PROBE_PATHS
from dockyard.http.problem_details import problem_response
from dockyard.telemetry import metrics


class AllowedHostsMiddleware:
    """ASGI middleware that rejects a request for another host with 400.

    Unlike Starlette's `TrustedHostMiddleware`, it responds with problem details, and it exempts health checks and
    metrics, which Kubernetes and Prometheus request by the pod's address.
    """

    def __init__(self, app: ASGIApp, hosts: Sequence[str]) -> None:
        self._app = app
        names = "|".join(re.escape(host).replace(r"\*", r"[][\w.:-]+") for host in hosts)
        self._pattern = re.compile(rf"({names})(:\d{{1,5}})?", re.IGNORECASE | re.ASCII)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Pass a request on if its host is allowed."""
        handler = self._app
        if scope["type"] != "lifespan" and not self._is_allowed(scope):
            metrics.HTTP_REQUESTS.labels("_OTHER", "unmatched", 400).inc()
            handler = problem_response(400, "host-not-allowed", "the Host header is not in ALLOWED_HOSTS", scope)
        await handler(scope, receive, send)

    def _is_allowed(self, scope: Scope) -> bool:
        host = Headers(scope=scope).get("host", "")
        is_probe = scope["type"] == "http" and route_path(scope) in PROBE_PATHS
        return is_probe or self._pattern.fullmatch(host) is not None
