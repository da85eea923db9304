"""How an instance is to be started."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from dockyard.client_tls import TLS_DIRECTORY_ENV
from dockyard.local.service_config import NAIVE_SETTINGS
from libs.topology import SERVICE_NAMES, SERVICES

POSTGRES_URL_ENV = "DOCKYARD_POSTGRES_URL"
REDIS_URL_ENV = "DOCKYARD_REDIS_URL"
OTLP_ENDPOINT_ENVS = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
# Longer than anybody stops a process on purpose, to see what the others do.
LIVENESS_TIMEOUT_SECONDS = 200.0


@dataclass(frozen=True, slots=True)
class PlatformOptions:
    """What differs from start to start.

    `replicas` says how many processes a service has, where that is more than one.
    `port_offset` None means as last time. An empty URL means a server of our own. `environ` and `once` are further
    variables by service; those in `once` reach only its first process, not the one that follows a crash. A process that
    does not answer for `patience_seconds` is ended and started again. With `store_traces` a process of ours takes the
    spans of all services, for `dockyard trace`. With `provision_only` the services find everything that they need,
    databases and servers, and the caller starts them. `without` names, per service, the safeguards to disable
    (see `dockyard.control_group`).
    """

    port_offset: int | None = None
    services: tuple[str, ...] = SERVICE_NAMES
    replicas: Mapping[str, int] = field(default_factory=dict)
    postgres_url: str = field(default="", repr=False)
    redis_url: str = field(default="", repr=False)
    otlp_endpoint: str = ""
    store_traces: bool = False
    liveness_timeout_seconds: float = LIVENESS_TIMEOUT_SECONDS
    provision_only: bool = False
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    environ_once: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    disabled_safeguards: Mapping[str, str] = field(default_factory=dict)


def options_from_environ(
    environ: Mapping[str, str],
    port_offset: int | None = None,
    liveness_timeout_seconds: float = LIVENESS_TIMEOUT_SECONDS,
    replicas: Mapping[str, int] | None = None,
) -> PlatformOptions:
    """Read the options from the environment. Unless it names an OTLP collector, traces are stored in the home."""
    collector = next(filter(None, map(environ.get, OTLP_ENDPOINT_ENVS)), "")
    # The local receiver accepts only gRPC.
    protocol = {} if collector else {"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "grpc"}
    certificates = _tls_environ(environ.get(TLS_DIRECTORY_ENV, ""))
    return PlatformOptions(
        port_offset=port_offset,
        postgres_url=environ.get(POSTGRES_URL_ENV, ""),
        redis_url=environ.get(REDIS_URL_ENV, ""),
        otlp_endpoint=collector,
        store_traces=not collector,
        liveness_timeout_seconds=liveness_timeout_seconds,
        replicas=replicas or {},
        environ={name: {**certificates.get(name, {}), **protocol} for name in SERVICE_NAMES},
    )


def _tls_environ(directory: str) -> Mapping[str, Mapping[str, str]]:
    """One for all on this machine: the one that commands have."""
    absolute = str(Path(directory).absolute())
    return {service.name: {f"{service.env_prefix}TLS_DIRECTORY": absolute} for service in SERVICES} if directory else {}


def with_naive_allowed(options: PlatformOptions) -> PlatformOptions:
    """The same, with an order service that also takes orders whose calls are made in a row."""
    order = {**options.environ.get("order", {}), **NAIVE_SETTINGS}
    return replace(options, environ={**options.environ, "order": order})
