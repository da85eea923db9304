"""How an instance is to be started."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from dockyard.certificates import TLS_DIRECTORY
from dockyard.local.services import NAIVE_SETTINGS
from libs.topology import NAMES, SERVICES

POSTGRES_URL = "DOCKYARD_POSTGRES_URL"
REDIS_URL = "DOCKYARD_REDIS_URL"
OTLP_ENDPOINTS = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
# Longer than anybody stops a process on purpose, to see what the others do.
PATIENCE_SECONDS = 200.0


@dataclass(frozen=True, slots=True)
class Options:
    """What differs from start to start.

    `replicas` says how many processes a service has, where that is more than one.
    `port_offset` None means as last time. An empty URL means a server of our own. `environ` and `once` are further
    variables by service; those in `once` reach only its first process, not the one that follows a crash. A process that
    does not answer for `patience_seconds` is ended and started again. With `keeps_traces` a process of ours takes the
    spans of all services, for `dockyard trace`. With `provide_only` the services find everything that they need,
    databases and servers, and the caller starts them. `without` names, per service, the safeguards to disable
    (see `dockyard.control_group`).
    """

    port_offset: int | None = None
    services: tuple[str, ...] = NAMES
    replicas: Mapping[str, int] = field(default_factory=dict)
    postgres_url: str = field(default="", repr=False)
    redis_url: str = field(default="", repr=False)
    otlp_endpoint: str = ""
    keeps_traces: bool = False
    patience_seconds: float = PATIENCE_SECONDS
    provide_only: bool = False
    environ: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    once: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    without: Mapping[str, str] = field(default_factory=dict)


def from_environ(
    environ: Mapping[str, str],
    port_offset: int | None = None,
    patience_seconds: float = PATIENCE_SECONDS,
    replicas: Mapping[str, int] | None = None,
) -> Options:
    """Read the options from the environment. Unless it names an OTLP collector, traces are stored in the home."""
    collector = next(filter(None, map(environ.get, OTLP_ENDPOINTS)), "")
    # The local receiver accepts only gRPC.
    protocol = {} if collector else {"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "grpc"}
    certificates = _certificates(environ.get(TLS_DIRECTORY, ""))
    return Options(
        port_offset=port_offset,
        postgres_url=environ.get(POSTGRES_URL, ""),
        redis_url=environ.get(REDIS_URL, ""),
        otlp_endpoint=collector,
        keeps_traces=not collector,
        patience_seconds=patience_seconds,
        replicas=replicas or {},
        environ={name: {**certificates.get(name, {}), **protocol} for name in NAMES},
    )


def _certificates(directory: str) -> Mapping[str, Mapping[str, str]]:
    """One for all on this machine: the one that commands have."""
    whole = str(Path(directory).absolute())
    return {one.name: {f"{one.prefix}TLS_DIRECTORY": whole} for one in SERVICES} if directory else {}


def allowing_naive(options: Options) -> Options:
    """The same, with an order service that also takes orders whose calls are made in a row."""
    order = {**options.environ.get("order", {}), **NAIVE_SETTINGS}
    return replace(options, environ={**options.environ, "order": order})
