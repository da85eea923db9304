"""Ports, process names and environment variables for the services of a local instance."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from dockyard.topology import SERVICES, ServiceSpec
from dockyard_cli.local.errors import HostEnvironmentError
from dockyard_cli.local.ports import is_free
from dockyard_cli.local.state import PersistentPortsAndSecrets

PORT_OFFSET_MAX = 50_000
# Keeps the ports below the ephemeral port range of Linux, which starts at 32768.
FREE_OFFSET_MAX = 23_000
# Instances whose offsets differ by at least this much share no ports.
PORT_OFFSET_STEP = 40


# Makes the order service accept the naive coordination mode.
NAIVE_SETTINGS = {"DOCKYARD_ORDER_ALLOW_NAIVE": "true"}


def services_at_offset(offset: int) -> Mapping[str, ServiceSpec]:
    """Return the services with `offset` added to every port, so that several instances can run side by side."""
    return {item.name: item.with_port_offset(offset) for item in SERVICES}


def process_names(services: Sequence[str], replicas: Mapping[str, int]) -> list[str]:
    """Return the process name of each replica of `services`, such as `order`, `order-2` and `order-3`."""
    return [
        f"{name}-{number}" if number > 1 else name
        for name in services
        for number in range(1, replicas.get(name, 1) + 1)
    ]


def service_name(process: str) -> str:
    return process.partition("-")[0]


def assign_replica_ports(
    names: Sequence[str], previous: Mapping[str, Sequence[int]], choose: Callable[[int], int]
) -> dict[str, list[int]]:
    """Assign HTTP, gRPC and admin ports to each additional replica. A service's first replica keeps the defaults.

    `choose` receives the port of the previous run, or 0 if there is none, and returns the port to use.
    """
    replicas = [name for name in names if name != service_name(name)]
    return {name: [choose(port) for port in previous.get(name, [0, 0, 0, 0])] for name in replicas}


def with_replicas(services: Mapping[str, ServiceSpec], ports: Mapping[str, Sequence[int]]) -> Mapping[str, ServiceSpec]:
    """Return the services plus an entry for each additional replica, with that replica's own ports."""
    return {
        **services,
        **{name: _with_ports(services[service_name(name)], *assigned) for name, assigned in ports.items()},
    }


def _with_ports(service: ServiceSpec, http: int, admin_http: int, grpc: int, admin_grpc: int) -> ServiceSpec:
    return replace(service, http_port=http, admin_http_port=admin_http, grpc_port=grpc, admin_grpc_port=admin_grpc)


def find_free_offset(start: int) -> int:
    """Return the first offset from `start` that, added to the services' default ports, gives only free ports.

    Raises:
        HostEnvironmentError: If there is no such offset.
    """
    for offset in range(start, FREE_OFFSET_MAX, PORT_OFFSET_STEP):
        if all(is_free(port) for service in services_at_offset(offset).values() for port in service.ports):
            return offset
    raise HostEnvironmentError(
        f"no port offset from {start} to {FREE_OFFSET_MAX} has all its ports free: stop unused instances or servers"
    )


def service_environ(
    name: str,
    services: Mapping[str, ServiceSpec],
    database_url: str,
    redis_url: str,
    otlp_endpoint: str,
    persistent: PersistentPortsAndSecrets,
) -> dict[str, str]:
    """Build the environment variables for a service process: ports, database, Redis, keys and peers.

    The address of a gRPC peer lists all of its replicas.
    """
    service = services[name]
    ports = ("http_port", "grpc_port", "admin_http_port", "admin_grpc_port")
    fields = {port: str(number) for port in ports if (number := getattr(service, port))}
    fields["database_url"] = database_url
    if service.uses_redis:
        fields |= {"redis_url": redis_url, "redis_namespace": persistent.redis_namespace}
    if service.card_key_setting:
        fields[service.card_key_setting] = persistent.card_keys.get(service.card_key_setting, "")
    for field, (peer, by_grpc) in (service.peers or {}).items():
        peers = [item for item in services.values() if item.name == peer]
        scheme = "ipv4:" if len(peers) > 1 else ""
        fields[field] = scheme + ",".join(item.grpc_address for item in peers) if by_grpc else peers[0].url
    variables = {f"{service.env_prefix}{field.upper()}": value for field, value in fields.items()}
    return variables | ({"OTEL_EXPORTER_OTLP_ENDPOINT": otlp_endpoint} if otlp_endpoint else {})


def new_card_keys() -> dict[str, str]:
    """Generate the key pair for encrypting card tokens, and return the keys by setting name."""
    from dockyard.runtime.envelope_encryption import generate_key_pair

    private, public = generate_key_pair()
    return {"card_private_keys": private, "card_public_key": public}


def check_no_overrides(names: Mapping[str, str], environ: Mapping[str, str]) -> None:
    """Raise `HostEnvironmentError` if the user's environment sets a variable that the supervisor manages.

    The supervisor would otherwise override it silently. All other DOCKYARD_<SERVICE>_* variables are passed on to the
    service.
    """
    clashes = sorted(name for name in names if name in environ)
    if clashes:
        raise HostEnvironmentError(
            f"unset {', '.join(clashes)}: `dockyard up` manages these settings (use `--port-offset N` to move ports)"
        )
