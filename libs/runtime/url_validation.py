"""URLs of servers, looked at before a client sees them: clients show pieces of what they cannot take apart."""

import re
from urllib.parse import urlsplit

MALFORMED_URL_MESSAGE = (
    "is not SCHEME://USER:PASSWORD@HOST:PORT/NAME, where a password's / ? # @ [ ] are %2F %3F %23 %40 %5B %5D"
)
_HOST = re.compile(r"(\[.*\]|[^:]*)(:[0-9]{1,5})?")

_ADDRESS = re.compile(r"(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9._-]+):([0-9]{1,5})")
PORT_MAX = 65_535


def is_host_port(text: str) -> bool:
    """Whether it is the HOST:PORT of one server."""
    match = _ADDRESS.fullmatch(text)
    return match is not None and 1 <= int(match[2]) <= PORT_MAX


def is_parseable_url(url: str) -> bool:
    """Whether every part is where it belongs; there may be several hosts, with commas between them."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    hosts = parts.netloc.rpartition("@")[2].split(",")
    # An @ further on means that the password ended the host's part early.
    return "@" not in parts.path + parts.query + parts.fragment and all(_HOST.fullmatch(host) for host in hosts)
