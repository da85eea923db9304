"""A platform that runs elsewhere, as a file describes it: where each service answers, and its database for the audit.

{"services": {"order": {"host": "order", "http_port": 8101, "grpc_port": 9101, "admin_url": "http://…:8121"}, …},
 "database_urls": {"order": "postgresql://…", …}}
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Protocol, TypeVar

import msgspec

from dockyard.client_tls import with_admin_scheme
from dockyard.local.errors import HostEnvironmentError
from dockyard.local.platform import ServiceAddress
from libs.runtime.url_validation import MALFORMED_URL_MESSAGE, is_host_port, is_parseable_url
from libs.topology import SERVICE_NAMES

T = TypeVar("T")


class ServiceMap(dict[str, T]):
    """What the file says of each service. Raises EnvironmentProblem for one that it does not name."""

    def __missing__(self, service: str) -> T:
        raise HostEnvironmentError(f"the target does not say where {service} is: add it to its `services`")


class AdminUrlMap(dict[str, str]):
    """The same of their entrances for operators."""

    def __missing__(self, service: str) -> str:
        raise HostEnvironmentError(
            f"the target does not say where operators reach {service}: add `admin_url` to what it says of it"
        )


class PlatformEndpoints(Protocol):
    """What commands need of a platform, wherever it runs."""

    @property
    def urls(self) -> Mapping[str, str]: ...
    @property
    def admin_urls(self) -> Mapping[str, str]: ...
    @property
    def addresses(self) -> Mapping[str, ServiceAddress]: ...
    @property
    def database_urls(self) -> Mapping[str, str]: ...


@dataclass(frozen=True, slots=True)
class Deployment:
    """Found by its file; nobody here started it, so nobody here may end any of its processes."""

    services: dict[str, ServiceAddress]
    database_urls: dict[str, str] = field(default_factory=dict, repr=False)

    @property
    def addresses(self) -> Mapping[str, ServiceAddress]:
        return ServiceMap(self.services)

    @property
    def urls(self) -> Mapping[str, str]:
        return ServiceMap(
            {name: f"http://{address.host}:{address.http_port}" for name, address in self.services.items()}
        )

    @property
    def admin_urls(self) -> Mapping[str, str]:
        return AdminUrlMap(
            {name: with_admin_scheme(address.admin_url) for name, address in self.services.items() if address.admin_url}
        )

    @classmethod
    def from_file(cls, path: Path) -> "Deployment":
        """Raises EnvironmentProblem."""
        try:
            deployment = msgspec.json.decode(path.read_bytes(), type=cls)
        except OSError as error:
            raise HostEnvironmentError(
                f"{path} cannot be read ({error.strerror}): name another with --target"
            ) from None
        except msgspec.MsgspecError as error:
            raise HostEnvironmentError(f"{path} describes no deployment: {error}") from None
        for name, address in deployment.services.items():
            if not is_host_port(f"{address.host}:{address.http_port}"):
                raise HostEnvironmentError(f"{path} does not say where {name} is: its host and http_port lead nowhere")
        return deployment


def http_addresses(platform: PlatformEndpoints) -> Mapping[str, tuple[str, int]]:
    """Host and HTTP port of each service."""
    return ServiceMap({name: (address.host, address.http_port) for name, address in platform.addresses.items()})


def audit_database_urls(platform: PlatformEndpoints) -> Mapping[str, str]:
    """Its databases. Raises EnvironmentProblem when it does not say where they are."""
    if not platform.database_urls:
        raise HostEnvironmentError("the target names no databases: add their URLs as `database_urls` to audit it")
    for name in SERVICE_NAMES:
        if name not in platform.database_urls:
            raise HostEnvironmentError(
                f"the target does not name the database of {name}: add it to its `database_urls`"
            )
        if not is_parseable_url(platform.database_urls[name]):
            raise HostEnvironmentError(f"the URL of {name}'s database {MALFORMED_URL_MESSAGE}")
    return platform.database_urls
