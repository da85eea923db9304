"""Who is there: each service of the platform, its ports, and what it is told of the others. The one list of them."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

# Where services listen that share one machine, unless they are told otherwise.
HOST = "127.0.0.1"
# Who begins orders, and ends them.
COORDINATOR = "order"


@dataclass(frozen=True, slots=True)
class ServiceSpec:
    """A service as the others and the platform see it. A gRPC port of 0 means that it has none.

    Operators reach it on ports of their own, and so does whoever reads its metrics.
    """

    name: str
    http_port: int
    admin_http_port: int
    grpc_port: int = 0
    admin_grpc_port: int = 0
    uses_redis: bool = True
    # Settings that name another service: field → (service, by gRPC).
    peers: Mapping[str, tuple[str, bool]] | None = None
    # The setting that gets its one of the two keys for cards.
    card_key_setting: str = ""

    @property
    def env_prefix(self) -> str:
        return f"DOCKYARD_{self.name.upper()}_"

    @property
    def url(self) -> str:
        return f"http://{HOST}:{self.http_port}"

    @property
    def grpc_address(self) -> str:
        return f"{HOST}:{self.grpc_port}"

    @property
    def admin_url(self) -> str:
        return f"http://{HOST}:{self.admin_http_port}"

    @property
    def public_ports(self) -> Mapping[int, str]:
        """What each of them is for."""
        return _enabled_ports({self.http_port: f"{self.name} HTTP", self.grpc_port: f"{self.name} gRPC"})

    @property
    def admin_ports(self) -> Mapping[int, str]:
        return _enabled_ports(
            {self.admin_http_port: f"{self.name} admin HTTP", self.admin_grpc_port: f"{self.name} admin gRPC"}
        )

    @property
    def ports(self) -> Mapping[int, str]:
        return {**self.public_ports, **self.admin_ports}

    def with_port_offset(self, offset: int) -> "ServiceSpec":
        """The same on other ports."""
        return replace(
            self,
            http_port=self.http_port + offset,
            admin_http_port=self.admin_http_port + offset,
            grpc_port=self.grpc_port and self.grpc_port + offset,
            admin_grpc_port=self.admin_grpc_port and self.admin_grpc_port + offset,
        )

    @property
    def migrations(self) -> Path:
        """Beside this package, whether it is installed or a checkout."""
        return Path(__file__).parents[1] / "services" / self.name / "migrations"


def _enabled_ports(ports: Mapping[int, str]) -> Mapping[int, str]:
    return {port: purpose for port, purpose in ports.items() if port}


def _participant(
    name: str, number: int, peers: Mapping[str, tuple[str, bool]] | None = None, card_key_setting: str = ""
) -> ServiceSpec:
    """Who takes part in the coordinator's transactions asks it about what was kept for too long."""
    peers = {**(peers or {}), "coordinator_address": (COORDINATOR, True)}
    return ServiceSpec(
        name, 8100 + number, 8120 + number, 9100 + number, 9120 + number, peers=peers, card_key_setting=card_key_setting
    )


# In the order in which a choreographed checkout meets them.
_PARTICIPANTS = (
    _participant("inventory", 3),
    _participant("payment", 2, {"psp_url": ("psp", False)}, card_key_setting="card_private_keys"),
    _participant("shipping", 4),
)
PARTICIPANTS = tuple(service.name for service in _PARTICIPANTS)
# Each after those whom it calls.
SERVICES = (
    ServiceSpec("psp", 8109, 8129, uses_redis=False),
    *_PARTICIPANTS,
    ServiceSpec(
        COORDINATOR,
        8101,
        8121,
        9101,
        9121,
        peers={f"{name}_address": (name, True) for name in PARTICIPANTS},
        card_key_setting="card_public_key",
    ),
)
SERVICE_NAMES = tuple(service.name for service in SERVICES)
# Who tells others what happened, and hears it.
MESSAGING_SERVICES = (COORDINATOR, *PARTICIPANTS)
