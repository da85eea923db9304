"""The single list of the platform's services, with their ports and the peers that each one calls."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

# The default address of services that run on one machine.
HOST = "127.0.0.1"
# The service that coordinates the distributed transaction of each order.
COORDINATOR = "order"


@dataclass(frozen=True, slots=True)
class ServiceSpec:
    """The name, ports and dependencies of one service.

    Attributes:
        name: The service's name, which is also its package name under `services`.
        http_port: The port of the public REST API.
        admin_http_port: The port of the admin REST API and the metrics.
        grpc_port: The port of the gRPC API, or 0 if there is none.
        admin_grpc_port: The port of the admin gRPC API, or 0 if there is none.
        uses_redis: True if the service needs Redis.
        peers: Maps each setting that holds another service's address to that service's name and a flag: True for its
            gRPC address, False for its HTTP URL.
        card_key_setting: The setting that receives the public or private key for card tokens. Empty if the service
            needs neither.
    """

    name: str
    http_port: int
    admin_http_port: int
    grpc_port: int = 0
    admin_grpc_port: int = 0
    uses_redis: bool = True
    peers: Mapping[str, tuple[str, bool]] | None = None
    card_key_setting: str = ""

    @property
    def env_prefix(self) -> str:
        """The prefix of the service's environment variables, such as `DOCKYARD_ORDER_`."""
        return f"DOCKYARD_{self.name.upper()}_"

    @property
    def url(self) -> str:
        """The base URL of the service's public REST API on this machine."""
        return f"http://{HOST}:{self.http_port}"

    @property
    def grpc_address(self) -> str:
        """The `host:port` of the service's gRPC API on this machine."""
        return f"{HOST}:{self.grpc_port}"

    @property
    def admin_url(self) -> str:
        """The base URL of the service's admin REST API on this machine."""
        return f"http://{HOST}:{self.admin_http_port}"

    @property
    def public_ports(self) -> Mapping[int, str]:
        """The service's enabled public ports, each mapped to a label such as "order HTTP"."""
        return _enabled_ports({self.http_port: f"{self.name} HTTP", self.grpc_port: f"{self.name} gRPC"})

    @property
    def admin_ports(self) -> Mapping[int, str]:
        """The service's enabled admin ports, each mapped to a label such as "order admin HTTP"."""
        return _enabled_ports(
            {self.admin_http_port: f"{self.name} admin HTTP", self.admin_grpc_port: f"{self.name} admin gRPC"}
        )

    @property
    def ports(self) -> Mapping[int, str]:
        """All enabled ports of the service, public and admin, each mapped to a label."""
        return {**self.public_ports, **self.admin_ports}

    def with_port_offset(self, offset: int) -> "ServiceSpec":
        """Return a copy of this service specification with `offset` added to every enabled port."""
        return replace(
            self,
            http_port=self.http_port + offset,
            admin_http_port=self.admin_http_port + offset,
            grpc_port=self.grpc_port and self.grpc_port + offset,
            admin_grpc_port=self.admin_grpc_port and self.admin_grpc_port + offset,
        )

    @property
    def migrations(self) -> Path:
        """The directory of the service's database migrations, in a checkout or in an installed package."""
        return Path(__file__).parents[2] / "services" / self.name / "migrations"


def _enabled_ports(ports: Mapping[int, str]) -> Mapping[int, str]:
    return {port: purpose for port, purpose in ports.items() if port}


def _participant(
    name: str, number: int, peers: Mapping[str, tuple[str, bool]] | None = None, card_key_setting: str = ""
) -> ServiceSpec:
    """Build the ports and peers of a service that takes part in checkouts, deriving its ports from `number`.

    Every participant gets the coordinator's address, which it needs to resolve expired holds and prepared transactions.
    """
    peers = {**(peers or {}), "coordinator_address": (COORDINATOR, True)}
    return ServiceSpec(
        name, 8100 + number, 8120 + number, 9100 + number, 9120 + number, peers=peers, card_key_setting=card_key_setting
    )


# In the order in which a choreographed checkout visits them.
_PARTICIPANTS = (
    _participant("inventory", 3),
    _participant("payment", 2, {"psp_url": ("psp", False)}, card_key_setting="card_private_keys"),
    _participant("shipping", 4),
)
PARTICIPANTS = tuple(service.name for service in _PARTICIPANTS)
# In start-up order: each service comes after the services that it sends commands to.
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
# The services that publish and consume events.
MESSAGING_SERVICES = (COORDINATOR, *PARTICIPANTS)
