"""Validation of server URLs and addresses before they reach a client library.

A client's error for a malformed URL can quote parts of it, including the password.
"""

import re
from ipaddress import ip_address
from urllib.parse import urlsplit

MALFORMED_URL_MESSAGE = (
    "must have the form SCHEME://USER:PASSWORD@HOST:PORT/NAME;"
    " in the password, write / ? # @ [ ] as %2F %3F %23 %40 %5B %5D"
)
_HOST = re.compile(r"(\[.*\]|[^:]*)(:[0-9]{1,5})?")

_ADDRESS = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):([0-9]{1,5})")
PORT_MAX = 65_535


def is_host_port(text: str) -> bool:
    """Return True if the string is a single `HOST:PORT` address with a valid port number."""
    match = _ADDRESS.fullmatch(text)
    return match is not None and 1 <= int(match[2]) <= PORT_MAX


def is_parseable_url(url: str) -> bool:
    """Return True if a server URL splits cleanly into its parts. It may list several comma-separated hosts."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    hosts = parts.netloc.rpartition("@")[2].split(",")
    # An @ after the host means that an unescaped password ended the host part early.
    return "@" not in parts.path + parts.query + parts.fragment and all(_HOST.fullmatch(host) for host in hosts)


def is_secure_url(url: str) -> bool:
    """Return whether a URL uses https, or http to this machine."""
    if not is_parseable_url(url):
        return False
    parts = urlsplit(url)
    return bool(parts.hostname) and (
        parts.scheme == "https" or (parts.scheme == "http" and is_loopback(parts.hostname or ""))
    )


def is_loopback(host: str) -> bool:
    """Return whether a host name or address refers to this machine."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
