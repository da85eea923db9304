"""The services on this machine: on which ports, and with which settings each is started."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace

from dockyard.local.ports import is_free
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.state import Kept
from libs.topology import SERVICES, Service

PORT_OFFSET_MAX = 50_000
# Above, ports belong to outgoing connections on Linux (from 32768).
FREE_OFFSET_MAX = 23_000
# Instances whose offsets differ by so many have no port in common.
PORTS_APART = 40


# Further settings of the order service that it needs to take orders whose calls are made in a row.
NAIVE_SETTINGS = {"DOCKYARD_ORDER_ALLOW_NAIVE": "true"}


def at_offset(offset: int) -> Mapping[str, Service]:
    """The services with every port moved by `offset`, so that instances run side by side."""
    return {one.name: one.moved(offset) for one in SERVICES}


def process_names(services: Sequence[str], replicas: Mapping[str, int]) -> list[str]:
    """All that run these services: the first is called like its service, the others are numbered, as in `order-2`."""
    return [
        f"{name}-{number}" if number > 1 else name
        for name in services
        for number in range(1, replicas.get(name, 1) + 1)
    ]


def service_of(process: str) -> str:
    return process.partition("-")[0]


def replica_ports(
    names: Sequence[str], kept: Mapping[str, Sequence[int]], choose: Callable[[int], int]
) -> dict[str, list[int]]:
    """Four for each process that is not the first of its service: those of last time where `choose` keeps them."""
    others = [name for name in names if name != service_of(name)]
    return {name: [choose(port) for port in kept.get(name, [0, 0, 0, 0])] for name in others}


def processes(services: Mapping[str, Service], ports: Mapping[str, Sequence[int]]) -> Mapping[str, Service]:
    """Each process as the service that it is, on ports of its own: the first ones, then these replicas."""
    return {**services, **{name: _on(services[service_of(name)], *own) for name, own in ports.items()}}


def _on(service: Service, http: int, admin_http: int, grpc: int, admin_grpc: int) -> Service:
    return replace(service, http_port=http, admin_http_port=admin_http, grpc_port=grpc, admin_grpc_port=admin_grpc)


def free_offset(start: int) -> int:
    """An offset at which every port is free, the first from `start` on. Raises EnvironmentProblem."""
    for offset in range(start, FREE_OFFSET_MAX, PORTS_APART):
        if all(is_free(port) for service in at_offset(offset).values() for port in service.ports):
            return offset
    raise EnvironmentProblem(f"no port offset from {start} to {FREE_OFFSET_MAX} has all its ports free: stop something")


def settings(
    name: str,
    services: Mapping[str, Service],
    database_url: str,
    redis_url: str,
    otlp_endpoint: str,
    kept: Kept,
) -> dict[str, str]:
    """The variables that the platform starts one of these processes with. It calls all of each peer's."""
    service = services[name]
    ports = ("http_port", "grpc_port", "admin_http_port", "admin_grpc_port")
    fields = {port: str(number) for port in ports if (number := getattr(service, port))}
    fields["database_url"] = database_url
    if service.uses_redis:
        fields |= {"redis_url": redis_url, "redis_namespace": kept.redis_namespace}
    if service.card_key:
        fields[service.card_key] = kept.card_keys.get(service.card_key, "")
    for field, (peer, by_grpc) in (service.peers or {}).items():
        peers = [one for one in services.values() if one.name == peer]
        several = "ipv4:" if len(peers) > 1 else ""
        fields[field] = several + ",".join(one.grpc_address for one in peers) if by_grpc else peers[0].url
    variables = {f"{service.prefix}{field.upper()}": value for field, value in fields.items()}
    return variables | ({"OTEL_EXPORTER_OTLP_ENDPOINT": otlp_endpoint} if otlp_endpoint else {})


def new_card_keys() -> dict[str, str]:
    """By the settings that they are for: a new private key for payment, and the public one for whoever seals cards."""
    from libs.runtime.sealing import new_key_pair

    private, public = new_key_pair()
    return {"card_private_keys": private, "card_public_key": public}


def check_not_set(names: Mapping[str, str], environ: Mapping[str, str]) -> None:
    """Raises EnvironmentProblem when the caller's environment sets what the platform decides.

    To override it silently would be worse. Everything else of DOCKYARD_<SERVICE>_* reaches the service.
    """
    clashes = sorted(name for name in names if name in environ)
    if clashes:
        raise EnvironmentProblem(
            f"{', '.join(clashes)} is decided by `dockyard up` itself: unset it (`--port-offset N` moves ports)"
        )
