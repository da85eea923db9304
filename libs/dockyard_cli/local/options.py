"""Startup options of a local instance."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from dockyard.topology import SERVICE_NAMES, SERVICES
from dockyard_cli.client_tls import TLS_DIRECTORY_ENV
from dockyard_cli.local.service_config import NAIVE_SETTINGS

POSTGRES_URL_ENV = "DOCKYARD_POSTGRES_URL"
REDIS_URL_ENV = "DOCKYARD_REDIS_URL"
OTLP_ENDPOINT_ENVS = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
# Long enough that a process paused on purpose, to test the others, is not restarted.
LIVENESS_TIMEOUT_SECONDS = 200.0


@dataclass(frozen=True, slots=True)
class PlatformOptions:
    """Options for starting a local instance of the platform.

    Attributes:
        port_offset: Number added to every port. None reuses the previous offset.
        services: The services to run.
        replicas: Number of processes by service. The default is 1.
        postgres_url: Admin URL of an external PostgreSQL. If empty, the supervisor starts its own.
        redis_url: URL of an external Redis. If empty, the supervisor starts its own.
        otlp_endpoint: URL of an external OTLP collector.
        store_traces: True to run a local receiver that stores spans for `dockyard trace`.
        liveness_timeout_seconds: Time after which an unresponsive process is restarted.
        provision_only: True to set up only servers and databases. The caller starts the services.
        environ: Extra environment variables by service.
        environ_once: Like `environ`, but only for the first start, not for restarts.
        disabled_safeguards: Safeguards to disable, by service. See `dockyard_cli.run_without_safeguards`.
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
    """Build the startup options of a local instance from environment variables.

    Traces are stored in the data directory unless an OTLP collector is configured.
    """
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
    """Return environment variables that make every service use the same TLS directory as the CLI."""
    absolute = str(Path(directory).absolute())
    return {service.name: {f"{service.env_prefix}TLS_DIRECTORY": absolute} for service in SERVICES} if directory else {}


def with_naive_allowed(options: PlatformOptions) -> PlatformOptions:
    """Return a copy of the platform's startup options in which the order service accepts "naive" orders.

    A naive checkout calls the other services in sequence, with no saga log and no compensation.
    """
    order = {**options.environ.get("order", {}), **NAIVE_SETTINGS}
    return replace(options, environ={**options.environ, "order": order})
