"""Ports, process names and environment variables for the services of a local instance."""

import os
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace

from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.ports import try_claim
from dockyard_cli.local.redis_users import get_user
from dockyard_cli.local.state import PersistentPortsAndSecrets, RecordedPlatformState
from dockyard_cli.system import HOST, ServiceSpec, System

MAX_PORT_OFFSET = 50_000
# Keeps the ports below the ephemeral port range of Linux, which starts at 32768.
MAX_FREE_OFFSET = 23_000
# Instances whose offsets differ by at least this much share no ports.
PORT_OFFSET_STEP = 40
PORT_SETTINGS = ("http_port", "admin_http_port", "grpc_port", "internal_grpc_port")


def service_name(process: str) -> str:
    return process.partition("-")[0]


def assign_replica_ports(
    names: Sequence[str], previous: Mapping[str, Sequence[int]], choose: Callable[[int], int]
) -> dict[str, list[int]]:
    """Assign its own ports to each additional replica. A service's first replica keeps the defaults.

    `choose` receives the port of the previous start, or 0 if there is none, and returns the port to use.
    """
    replicas = [name for name in names if name != service_name(name)]
    return {
        name: [choose(port) for port in previous.get(name, [0] * len(PORT_SETTINGS))]
        for name in replicas
    }


def list_processes(
    system: System, persistent: PersistentPortsAndSecrets
) -> Mapping[str, ServiceSpec]:
    """Return an instance's services, and an entry for each additional replica with that replica's own ports."""
    processes = dict(system.services_at(persistent.port_offset))
    for name, (http, admin, grpc, internal) in persistent.replica_ports.items():
        first = processes[service_name(name)]
        processes[name] = replace(
            first,
            http_port=http,
            admin_http_port=admin,
            grpc_port=grpc,
            internal_grpc_port=internal,
        )
    return processes


@contextmanager
def claim_free_offset(system: System, start: int, ignored: Collection[str] = ()) -> Iterator[int]:
    """Yield the first offset from `start` that, added to the services' default ports, gives only free ports.

    No other process or thread picks these ports during the block, so start the instance inside it.
    The ports of the `ignored` services and of embedded services may be in use.

    Raises:
        HostEnvironmentError: If there is no such offset.
    """
    for offset in range(start, MAX_FREE_OFFSET, PORT_OFFSET_STEP):
        claim = try_claim(list_service_ports(system, offset, ignored))
        if claim is not None:
            with claim:
                yield offset
            return
    raise HostEnvironmentError(
        f"no port offset from {start} to {MAX_FREE_OFFSET} has all its ports free: stop unused instances or servers"
    )


def list_service_ports(system: System, offset: int, ignored: Collection[str] = ()) -> list[int]:
    """Return the ports of the services at an offset, except those of embedded and `ignored` services."""
    names = (name for name in system.standalone_names if name not in ignored)
    services = [system.services[name].with_port_offset(offset) for name in names]
    return [port for service in services for port in service.ports]


def service_environ(
    name: str,
    system: System,
    database_url: str,
    redis_url: str,
    otlp_endpoint: str,
    persistent: PersistentPortsAndSecrets,
) -> dict[str, str]:
    """Build the environment variables that the supervisor manages for a process: ports, servers, secrets and peers."""
    processes = list_processes(system, persistent)
    service = processes[name]

    ports = {setting: getattr(service, setting) for setting in PORT_SETTINGS}
    settings: dict[str, object] = {setting: port for setting, port in ports.items() if port}
    settings["database_url"] = database_url
    if service.uses_redis:
        settings |= {"redis_url": redis_url, "redis_namespace": persistent.redis_namespace}
    settings |= persistent.secret_settings.get(service.name, {})

    peers = {
        **{peer: _grpc_target(peer, processes) for peer in system.grpc_peers(service.name)},
        **{peer: processes[peer].url for peer in service.http_peers},
        **service.external_peers,
    }
    access = {
        "peers": peers,
        "follows": {name: _grpc_target(name, processes) for name in service.follows},
        "callers": [*system.callers(service.name), *persistent.extra_callers],
        "peer_secrets": persistent.peer_secrets.get(service.name),
        "auth_development_key": persistent.development_public_key,
        "sample_tokens": persistent.sample_tokens.get(service.name),
    }
    settings |= {setting: value for setting, value in access.items() if value}

    environ = service.to_environ(settings)
    if otlp_endpoint:
        environ["OTEL_EXPORTER_OTLP_ENDPOINT"] = otlp_endpoint
    return environ


def process_environ(
    name: str, state: RecordedPlatformState, overrides: Mapping[str, str] | None = None
) -> dict[str, str]:
    """Return the managed environment variables of a process of a started instance, its import path, and `overrides`.

    A service that is connected to an identity provider gets neither the development key nor sample tokens.
    """
    assert state.system is not None
    service = state.system.services[service_name(name)]
    overrides = overrides or {}

    redis_user = get_user(state.persistent, service.name)
    redis_url = redis_user.log_in(state.redis_url) if state.has_redis_users else state.redis_url
    database_url = state.database_urls[service.name]
    managed = service_environ(
        name, state.system, database_url, redis_url, state.otlp_endpoint, state.persistent
    )
    if has_issuer(service, overrides):
        managed.pop(f"{service.env_prefix}AUTH_DEVELOPMENT_KEY", None)
        managed.pop(f"{service.env_prefix}SAMPLE_TOKENS", None)
    if port := state.persistent.console_port:
        managed["DOCKYARD_CONSOLE_URL"] = f"http://{HOST}:{port}"

    sources = (*state.system.sources, os.environ.get("PYTHONPATH"))
    import_path = os.pathsep.join(filter(None, sources))
    return {**managed, "PYTHONPATH": import_path, **overrides}


def has_issuer(service: ServiceSpec, overrides: Mapping[str, str]) -> bool:
    """Return whether `dockyard.toml`, this process's environment or `overrides` sets a service's `auth_issuer`."""
    environ = {**service.environ, **os.environ, **overrides}
    return any(environ.get(f"{service.env_prefix}AUTH_ISSUER{suffix}") for suffix in ("", "_FILE"))


def _grpc_target(service: str, processes: Mapping[str, ServiceSpec]) -> str:
    """Return the internal gRPC address of a service, which lists all of its replicas."""
    addresses = [
        process.internal_grpc_address for process in processes.values() if process.name == service
    ]
    scheme = "ipv4:" if len(addresses) > 1 else ""
    return scheme + ",".join(addresses)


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
