"""Discovery of a Redis primary through Sentinel, and the parsing of `redis+sentinel://` URLs."""

import ssl
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import parse_qsl, unquote, urlencode, urlsplit

from redis import exceptions
from redis.asyncio import Sentinel

SCHEMES = ("redis+sentinel", "rediss+sentinel")
URL_FORM = "redis+sentinel://USER:PASSWORD@HOST:PORT,HOST:PORT/PRIMARY_NAME/DATABASE_NUMBER"
DEFAULT_PORT = 26379
_OPTION_PREFIX = "sentinel_"
_OPTIONS = ("sentinel_username", "sentinel_password")


@dataclass(frozen=True, slots=True)
class SentinelUrl:
    """The parts of a Sentinel URL.

    Attributes:
        sentinels: The host and port of each sentinel.
        primary_name: The name under which the sentinels monitor the primary.
        credentials: `username` and `password` for the sentinels, if the URL has them.
        server_url: A plain Redis URL with the primary's credentials, database and options. Its host is a placeholder.
    """

    sentinels: list[tuple[str, int]]
    primary_name: str
    credentials: dict[str, str] = field(repr=False)
    server_url: str = field(repr=False)

    @classmethod
    def parse(cls, url: str) -> SentinelUrl:
        """Split a `redis+sentinel://` or `rediss+sentinel://` URL, or raise `ValueError` if it is malformed."""
        parts = urlsplit(url)
        login, at, hosts = parts.netloc.rpartition("@")
        addresses = [urlsplit(f"//{host}") for host in hosts.split(",")]
        name, _, database = parts.path.removeprefix("/").partition("/")
        if (
            not name
            or not all(item.hostname for item in addresses)
            or "@" in parts.path + parts.query
            or parts.fragment
        ):
            raise ValueError("no host or primary name, or an unescaped password")

        options = dict(parse_qsl(parts.query))
        credentials = {
            key.removeprefix(_OPTION_PREFIX): options.pop(key) for key in _OPTIONS if key in options
        }
        scheme = parts.scheme.removesuffix("+sentinel")

        return cls(
            [(str(item.hostname), item.port or DEFAULT_PORT) for item in addresses],
            unquote(name),
            credentials,
            f"{scheme}://{login}{at}primary/{database}?{urlencode(options)}",
        )


class DiagnosingSentinel(Sentinel):
    """A Sentinel client that tells a wrong password, certificate or primary name apart from an outage.

    redis-py reports all of them as `MasterNotFoundError`, but only an outage ends by itself.
    """

    async def discover_master(self, service_name: str) -> Any:
        """Return the primary's host and port, or raise a `RedisError` that says why there is none."""
        try:
            return await super().discover_master(service_name)
        except exceptions.ConnectionError:
            raise await self._diagnose(service_name) from None

    async def _diagnose(self, name: str) -> exceptions.RedisError:
        problem: exceptions.RedisError = exceptions.ConnectionError("no sentinel is reachable")
        for sentinel in self.sentinels:
            try:
                if name in await sentinel.sentinel_masters():
                    return exceptions.ConnectionError("the sentinels report it as down")
                problem = exceptions.ResponseError(f"the sentinels have no primary named {name}")
            except exceptions.AuthenticationError as error:
                problem = exceptions.AuthenticationError(
                    f"a sentinel rejects sentinel_password: {error}"
                )
            except (exceptions.ConnectionError, exceptions.TimeoutError) as error:
                if isinstance(error.__context__, ssl.SSLCertVerificationError):
                    problem = exceptions.AuthenticationError(f"a sentinel is not trusted: {error}")
        return problem
