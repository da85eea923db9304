"""Selection of the outbound HTTP proxy for external calls, from `http_proxy`, `https_proxy` and `no_proxy`."""

from collections.abc import Mapping
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

from dockyard.runtime.url_validation import is_loopback

# The channel option that makes gRPC ignore the proxy variables.
GRPC_NO_PROXY = ("grpc.enable_http_proxy", 0)


def proxy_for(url: str) -> str | None:
    """Return the URL of the proxy for an external `url`, or None. Loopback addresses never use a proxy."""
    parts = urlsplit(url)
    proxy = getproxies().get(parts.scheme)
    if not proxy or is_loopback(parts.hostname or "") or proxy_bypass(parts.netloc.rpartition("@")[2]):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def no_proxy_with_loopback(environ: Mapping[str, str]) -> str:
    """Return the `no_proxy` list of `environ` plus localhost, so that clients reach this machine without a proxy."""
    hosts = environ.get("no_proxy") or environ.get("NO_PROXY")
    if hosts == "*":
        return hosts
    return ",".join(filter(None, (hosts, "127.0.0.1", "localhost")))
