"""The description of a system's services, and the parser of the file `dockyard.toml` that contains it."""

import json
import math
import os
import re
import sys
import tomllib
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import date, time
from importlib import import_module
from itertools import count
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any, Literal, get_args

import msgspec

import dockyard
import dockyard.audit
from dockyard.errors import InvalidRequestError
from dockyard.process.service_module import find_service_module
from dockyard_cli.plugins import Plugin
from dockyard_cli.user_input import parse_path, read_text_file, split_commas

# SQLAlchemy is slow to import.
lazy from dockyard.audit.findings import Invariant

HOST = "127.0.0.1"
"""The address on which a local platform listens."""
FILE_NAME = "dockyard.toml"
# The contracts that `dockyard check` compares with, in the same directory.
SNAPSHOT_FILE_NAME = "dockyard-contracts.json"
# Names the file or its directory, so that commands work from any directory.
FILE_ENV = "DOCKYARD_SYSTEM"
DEFAULT_CONTRACTS = "contracts"
NO_SERVICES = f"{FILE_NAME} declares no service yet: run `dockyard new service NAME`, or add a line `[services.NAME]`"
FIRST_DEFAULT_PORT = 8201
ADMIN_PORT_DISTANCE = 20
GRPC_PORT_DISTANCE = 1000
INTERNAL_GRPC_PORT_DISTANCE = 1010
# A name becomes part of environment variables and of PostgreSQL identifiers, which are limited to 63 characters.
NAME_PATTERN = re.compile(r"[a-z][a-z0-9_]{0,27}")
# Log files and directories of secrets have these names. Every development certificate is valid for localhost.
RESERVED_NAMES = (
    "console",
    "etcd",
    "localhost",
    "patroni",
    "postgres",
    "prometheus",
    "redis",
    "supervisor",
    "tools",
    "traces",
)
VARIABLE_NAME_PATTERN = re.compile(r"[\w.-]+")
# The keys whose lists may also be written with commas, each with the conversion of its items.
LIST_KEYS: Mapping[str, Callable[[str], str]] = {
    "sources": str,
    "peers": str.lower,
    "http_peers": str.lower,
    "follows": str.lower,
    "public_hosts": str.lower,
    "extras": str.lower,
}

_HostPattern = Annotated[str, msgspec.Meta(pattern=r"^(\*\.)?(\{service\}|[a-z0-9.-])+\Z")]
_Extra = Literal["tls", "collector", "grafana", "kubernetes", "helm"]
_PackageName = Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z_]\w*(\.[A-Za-z_]\w*)*\Z")]


class SystemFileError(InvalidRequestError):
    """An error raised when `dockyard.toml` is missing or invalid. The CLI prints it and exits with code 2."""


class ServiceDeployOptions(msgspec.Struct, frozen=True):
    """A service's key `deploy` in `dockyard.toml`. docs/reference/configuration.md describes the fields."""

    memory_mib: Annotated[int, msgspec.Meta(ge=64)] = 256
    cpu_millicores: Annotated[int, msgspec.Meta(ge=1)] = 250
    max_body_kib: Annotated[int, msgspec.Meta(ge=1, le=65_536)] = 1024
    simulates: Annotated[str, msgspec.Meta(pattern=r"^(https?://\S+)?$")] = ""
    compose_environment: dict[str, str] = {}


class DeployOptions(msgspec.Struct, frozen=True):
    """The table `[deploy]` of `dockyard.toml`. docs/reference/configuration.md describes the fields."""

    name: Annotated[str, msgspec.Meta(pattern=r"^([a-z]([a-z0-9-]{0,61}[a-z0-9])?)?$")] = ""
    dockerfile: str = "Dockerfile"
    public_hosts: tuple[_HostPattern, ...] = ()
    extras: tuple[_Extra, ...] = ()
    seed: str = ""


@dataclass(frozen=True, slots=True)
class ServiceSpec:
    """The name, ports and dependencies of one service.

    Attributes:
        name: The service's name.
        package: The module that declares the service, or a package that declares it in `main.py`.
        http_port: The port of the public REST API.
        admin_http_port: The port of the admin REST API and the metrics.
        grpc_port: The port of the gRPC API, or 0 if there is none.
        internal_grpc_port: The port of the gRPC API for other services, or 0 if there is none.
        uses_redis: True if the service needs Redis.
        peers: The services that it calls over gRPC.
        http_peers: The services that it calls over HTTP.
        follows: The services whose topics' histories it projects.
        external_peers: The addresses of its peers outside the system, by name.
        environ: Default values of environment variables, including those of settings.
        deploy: Its options for the generated deployment files.
        is_embedded: True if it runs inside an application that the user starts, on that application's database.
    """

    name: str
    package: str
    http_port: int
    admin_http_port: int
    grpc_port: int = 0
    internal_grpc_port: int = 0
    uses_redis: bool = True
    peers: tuple[str, ...] = ()
    http_peers: tuple[str, ...] = ()
    external_peers: Mapping[str, str] = field(default_factory=dict)
    environ: Mapping[str, str] = field(default_factory=dict)
    deploy: ServiceDeployOptions = field(default_factory=ServiceDeployOptions)
    is_embedded: bool = False
    follows: tuple[str, ...] = ()

    @property
    def callees(self) -> tuple[str, ...]:
        """The services of the system that it calls in any way."""
        return tuple(dict.fromkeys((*self.peers, *self.http_peers, *self.follows)))

    @property
    def host_name(self) -> str:
        """The service's name in Compose and Kubernetes, where names cannot contain underscores."""
        return self.name.replace("_", "-")

    @property
    def env_prefix(self) -> str:
        """The prefix of the service's environment variables, such as `DOCKYARD_HOTELS_`."""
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
    def internal_grpc_address(self) -> str:
        """The `host:port` of the service's gRPC API for other services on this machine."""
        return f"{HOST}:{self.internal_grpc_port}"

    @property
    def admin_url(self) -> str:
        """The base URL of the service's admin REST API on this machine."""
        return f"http://{HOST}:{self.admin_http_port}"

    @property
    def public_ports(self) -> Mapping[int, str]:
        """The service's enabled public ports, each mapped to a label such as "hotels HTTP"."""
        return self._label_ports({self.http_port: "HTTP", self.grpc_port: "gRPC"})

    @property
    def admin_ports(self) -> Mapping[int, str]:
        """The service's admin port, mapped to a label such as "hotels admin HTTP"."""
        return self._label_ports({self.admin_http_port: "admin HTTP"})

    @property
    def ports(self) -> Mapping[int, str]:
        """All enabled ports of the service, public, admin and internal, each mapped to a label."""
        return {
            **self.public_ports,
            **self.admin_ports,
            **self._label_ports({self.internal_grpc_port: "internal gRPC"}),
        }

    @property
    def start_hint(self) -> str:
        """The instruction for starting the service by hand."""
        command = (
            "YOUR_SERVER_COMMAND" if self.is_embedded else f"python -m dockyard {self.package}"
        )
        return f'start {self.name} yourself, in another terminal: (eval "$(dockyard env {self.name})"; {command})'

    def to_environ(self, settings: Mapping[str, object]) -> dict[str, str]:
        """Convert settings of this service to environment variables: strings and dates as text, the rest as JSON."""
        environ = {}
        for name, value in settings.items():
            is_text = isinstance(value, str | date | time)
            text = str(value) if is_text else json.dumps(value, default=str)
            environ[self.env_prefix + name.upper().replace("-", "_")] = text
        return environ

    def get_seconds(self, setting: str, default: float) -> float:
        """Return a duration from the service's settings, or `default`. The service itself refuses an invalid one."""
        try:
            seconds = float(self.environ.get(self.env_prefix + setting.upper(), ""))
        except ValueError:
            return default
        return seconds if 0 <= seconds < math.inf else default

    def with_port_offset(self, offset: int) -> ServiceSpec:
        """Return a copy with `offset` added to every enabled port, except an application's own."""
        return replace(
            self,
            http_port=self.http_port if self.is_embedded else self.http_port + offset,
            admin_http_port=self.admin_http_port + offset,
            grpc_port=self.grpc_port + offset if self.grpc_port else 0,
            internal_grpc_port=self.internal_grpc_port + offset if self.internal_grpc_port else 0,
        )

    def _label_ports(self, ports: Mapping[int, str]) -> Mapping[int, str]:
        return {port: f"{self.name} {purpose}" for port, purpose in ports.items() if port}


@dataclass(frozen=True, slots=True)
class System:
    """A set of services that work together, as `dockyard.toml` describes it.

    The file has one table `[services.NAME]` per service. All keys are optional:

    - `peers`: The services that this one calls over gRPC, such as a coordinator's participants. Both sides get each
      other's address in `settings.peers`, because a participant asks its coordinator about expired holds. Listing a
      peer also permits this service to send it commands, which the peer refuses otherwise.
    - `http_peers`: The services that this one calls over HTTP. It gets their base URLs.
    - `follows`: The services whose topics' histories this one projects. It gets their addresses and a credential, with
      which it may only read the histories that list it in `readers`.
    - `external_peers`: Addresses outside the system, such as `{visas = "https://visas.example"}`. A gRPC server has
      `grpcs://` or `grpc://`. A topic or a choreography cannot name them: exchange events with them through Kafka or
      webhooks.
    - `package`: The module that declares the service, such as `app.sagas`, or a package that
      declares it in `main.py`. Defaults to the service's name.
    - `embedded`: `true` if the service runs inside an application that you start yourself, on the port `port`.
    - `port`: The port of the REST API. Defaults to 8201, 8202 and so on. The admin API listens on this port plus 20,
      gRPC on this port plus 1000, and gRPC for other services on this port plus 1010.
    - `grpc`, `redis`: `false` if the service has no gRPC API, or needs no Redis.
    - `settings`: Default values of the service's settings, such as `{log_level = "DEBUG"}`.
    - `environment`: Default values of other environment variables.
    - `deploy`: Options for the generated deployment files, such as `{memory_mib = 512}`.

    Attributes:
        name: Key `name`. Names the data directory and the databases. Defaults to the name of the file's directory.
        root: The directory that contains the file.
        sources: Key `sources`: the import roots, relative to the file. Defaults to the file's directory.
        services: The services by name.
        plugin: Key `plugin`: a module whose variable `plugin` is a `Plugin`.
        invariants: Key `invariants`: a module with the invariants that `dockyard audit` checks.
        contracts: Key `contracts`: the package to which `dockyard new service` adds a participant's contract.
        snapshot: The file of the accepted contracts, relative to `root`.
        has_fixed_ports: True if the file chooses a port. Otherwise `dockyard up` moves to free ports when it must.
        deploy: Table `deploy`: options for the generated deployment files.
    """

    name: str
    root: str
    sources: tuple[str, ...]
    services: Mapping[str, ServiceSpec]
    plugin: str = ""
    invariants: str = ""
    contracts: str = DEFAULT_CONTRACTS
    snapshot: str = SNAPSHOT_FILE_NAME
    has_fixed_ports: bool = False
    deploy: DeployOptions = field(default_factory=DeployOptions)

    @classmethod
    def find(cls, directory: Path | None = None) -> System:
        """Load the `dockyard.toml` in `directory` or the nearest directory above it.

        Args:
            directory: Where to start. By default the variable DOCKYARD_SYSTEM names the file, or else the search starts
                in the current directory.

        Raises:
            SystemFileError: If there is no such file, or it is invalid.
        """
        return cls.load(require_file(directory))

    @classmethod
    def load(cls, path: Path) -> System:
        """Load a system's description from the file at `path`.

        Raises:
            SystemFileError: If the file is unreadable or invalid.
        """
        try:
            values = tomllib.loads(read_text_file(path))
            return _parse_system(values, path.resolve().parent)
        except OSError as error:
            raise SystemFileError(f"{path} cannot be read ({error.strerror})") from None
        except InvalidRequestError as error:
            raise SystemFileError(error.message) from None
        except ValueError as error:
            raise SystemFileError(f"{path}: {error}") from None

    @property
    def standalone_names(self) -> tuple[str, ...]:
        """The names of the services that are not embedded, for which a platform provides databases and processes."""
        return tuple(name for name, service in self.services.items() if not service.is_embedded)

    @property
    def embedded_names(self) -> tuple[str, ...]:
        """The names of the services that run inside an application of the user."""
        return tuple(name for name, service in self.services.items() if service.is_embedded)

    def check_none_is_embedded(self) -> None:
        """Raise `SystemFileError` if the system has a service that generated files and secrets cannot deploy."""
        if embedded := self.embedded_names:
            raise SystemFileError(
                f"{min(embedded)} is embedded, so Dockyard cannot generate this system's deployment: add the settings "
                "in docs/how-to/add-to-an-existing-app.md to the application's own deployment"
            )

    def check_service_names(self, names: Iterable[str]) -> None:
        """Raise `InvalidRequestError` unless each of the names that a user has typed is a service."""
        if unknown := sorted({*names} - self.services.keys()):
            raise InvalidRequestError(
                f"unknown service {', '.join(unknown)}: choose from {', '.join(self.services)}"
            )

    def services_at(self, port_offset: int) -> Mapping[str, ServiceSpec]:
        """Return the services by name, with `port_offset` added to every port."""
        return {
            name: service.with_port_offset(port_offset) for name, service in self.services.items()
        }

    def callers(self, name: str) -> Sequence[str]:
        """Return the services that may call a service's internal gRPC port: those that list it in `peers`."""
        return [caller.name for caller in self.services.values() if name in caller.peers]

    def grpc_peers(self, name: str) -> Sequence[str]:
        """Return the services whose gRPC address a service gets: those that it calls, and those that call it."""
        callers = (caller for caller in self.callers(name) if self.services[caller].grpc_port)
        return [*dict.fromkeys((*self.services[name].peers, *callers))]

    def callers_first(self) -> Iterator[Sequence[str]]:
        """Yield the services in groups, each before the services that it calls. A cycle ends the ordering.

        A simulator's calls, which are webhooks, do not count.
        """
        remaining = dict(self.services)
        while remaining:
            callers = (service for service in remaining.values() if not service.deploy.simulates)
            called = {peer for service in callers for peer in service.callees}
            group = [name for name in remaining if name not in called] or [*remaining]
            yield group
            remaining = {name: service for name, service in remaining.items() if name not in group}

    def owns(self, filename: str) -> bool:
        """Return whether a file is in the system's sources, and not in a virtual environment or the framework there."""
        path = Path(filename)
        cli = Path(__file__).parent
        is_framework = path.is_relative_to(cli) or path.is_relative_to(cli.with_name("dockyard"))
        return (
            not is_framework
            and "site-packages" not in path.parts
            and any(map(path.is_relative_to, self.sources))
        )

    def import_module(self, name: str) -> ModuleType:
        """Put the system's sources on the import path, and import a module such as `trips.main`.

        Raises:
            SystemFileError: If there is no such module.
        """
        sys.path[:0] = [source for source in self.sources if source not in sys.path]
        try:
            return import_module(name)
        except ModuleNotFoundError as error:
            if not f"{name}.".startswith(f"{error.name}."):
                raise
            raise SystemFileError(
                f"{FILE_NAME} needs the module {name}, which is not in {', '.join(self.sources)}: "
                "create it, or correct its name or `sources`"
            ) from None

    def import_service(self, name: str) -> dockyard.Service[Any]:
        """Import one of the system's services.

        Raises:
            SystemFileError: If its module is missing, declares no service, or disagrees with `dockyard.toml`.
        """
        spec = self.services[name]
        self.import_module(spec.package)
        module = find_service_module(spec.package)
        service = getattr(self.import_module(module), "service", None)

        if not isinstance(service, dockyard.Service):
            raise SystemFileError(
                f"the module {module} must assign a `dockyard.Service` to `service`"
            )
        if service.name != name:
            raise SystemFileError(
                f"{module} calls its service {service.name}, but {FILE_NAME} says {name}: rename one"
            )
        if service.registry.process.is_embedded != spec.is_embedded:
            raise SystemFileError(
                f"{module} and {FILE_NAME} disagree about whether {name} is embedded: set both `embedded=True` in "
                f"`Service` and `embedded = true` in [services.{name}], or neither"
            )

        return service

    def load_plugin(self) -> Plugin:
        """Import the system's plugin, or return an empty one if it has none.

        Raises:
            SystemFileError: If the module is missing or declares no plugin.
        """
        if not self.plugin:
            return Plugin()

        # Only the command imports a plugin, so its package need not be among the services' sources.
        package, _, _ = self.plugin.partition(".")
        if Path(self.root, package).is_dir() and self.root not in sys.path:
            sys.path.append(self.root)

        plugin = getattr(self.import_module(self.plugin), "plugin", None)
        if not isinstance(plugin, Plugin):
            raise SystemFileError(
                f"the module {self.plugin} must assign a `dockyard_cli.Plugin` to `plugin`"
            )
        return plugin

    def load_invariants(self) -> Sequence[dockyard.audit.findings.Invariant]:
        """Import the system's invariants, not including the built-in ones.

        Raises:
            SystemFileError: If the module is missing or declares no invariant.
        """
        if not self.invariants:
            return []

        values = vars(self.import_module(self.invariants)).values()
        found = [value for value in values if isinstance(value, Invariant)]
        if not found:
            raise SystemFileError(
                f"the module {self.invariants} has no function with the decorator `@invariant`"
            )
        return found


def find_file(directory: Path | None = None) -> Path | None:
    """Return the path of the file that `System.find` would load, or None if there is none."""
    if directory is None and os.environ.get(FILE_ENV):
        path = parse_path(os.environ[FILE_ENV])
        return path / FILE_NAME if path.is_dir() else path

    start = (directory or Path.cwd()).resolve()
    candidates = (parent / FILE_NAME for parent in (start, *start.parents))
    return next((path for path in candidates if path.is_file()), None)


def require_file(directory: Path | None = None) -> Path:
    """Return the path of the file that `System.find` would load. Raises `SystemFileError` if there is none."""
    if path := find_file(directory):
        return path
    raise SystemFileError(describe_missing_file(directory))


def describe_missing_file(directory: Path | None = None) -> str:
    return (
        f"there is no {FILE_NAME} in {directory or Path.cwd()} or above it: change to your system's directory, "
        "generate one with `dockyard new`, or create the file with a line `[services.NAME]` for each service"
    )


def default_name(directory: Path) -> str:
    """Return a valid name for a system, derived from the name of its directory."""
    name = re.sub(r"[^a-z0-9]+", "_", directory.name.lower())
    name = name.lstrip("_0123456789")
    return name[:28].rstrip("_") or "system"


class _ServiceTable(msgspec.Struct):
    peers: tuple[str, ...] = ()
    http_peers: tuple[str, ...] = ()
    follows: tuple[str, ...] = ()
    external_peers: dict[str, str] = {}
    package: str = ""
    embedded: bool = False
    port: Annotated[int, msgspec.Meta(ge=1024, le=14_000)] | None = None
    grpc: bool = True
    redis: bool = True
    settings: dict[str, Any] = {}
    environment: dict[str, str] = {}
    deploy: dict[str, Any] = {}


class _SystemTable(msgspec.Struct):
    name: str = ""
    sources: tuple[str, ...] = (".",)
    plugin: str = ""
    invariants: str = ""
    deploy: dict[str, Any] = {}
    contracts: _PackageName = DEFAULT_CONTRACTS
    snapshot: str = SNAPSHOT_FILE_NAME
    services: dict[str, dict[str, Any]] = {}


def _convert[T](values: Mapping[str, Any], table: type[T], where: str) -> T:
    """Validate one table of the file, and raise `ValueError` for an unknown key or a value of the wrong type."""
    if unknown := values.keys() - table.__annotations__.keys():
        raise ValueError(
            f"{where}unknown key `{min(unknown)}`: choose from {', '.join(table.__annotations__)}"
        )

    try:
        normalized = {key: _normalize(key, value) for key, value in values.items()}
        return msgspec.convert(normalized, table, strict=False)
    except ValueError as error:
        problem = str(error).replace("`$.", "`")
        if "at `extras" in problem:
            problem += f": choose from {', '.join(get_args(_Extra))}"
        raise ValueError(where + problem) from None


def _normalize(key: str, value: Any) -> Any:
    """Return a key's value in its usual form, if the file has another form with a clear meaning."""
    if key in LIST_KEYS and isinstance(value, str | list):
        items = split_commas([value]) if isinstance(value, str) else value
        return [LIST_KEYS[key](item) if isinstance(item, str) else item for item in items]

    if key in ("environment", "compose_environment") and isinstance(value, dict):
        return {name: _format_variable(name, item) for name, item in value.items()}

    return value


def _format_variable(name: str, value: object) -> str:
    """Return the text of an environment variable. A float is refused, because TOML reads `1.10` as `1.1`."""
    if not isinstance(value, str | int):
        raise ValueError(f"the value of the environment variable {name} must be in quotes")
    return value if isinstance(value, str) else json.dumps(value)


def _parse_system(values: Mapping[str, Any], directory: Path) -> System:
    file = _convert(values, _SystemTable, "")
    name = file.name or default_name(directory)
    _check_name(name, "name")

    sources = [(directory / source).resolve() for source in file.sources]
    if missing := [source for source in sources if not source.is_dir()]:
        raise ValueError(f"sources: {missing[0]} is not a directory")

    tables = {
        key: _convert(table, _ServiceTable, f"[services.{key}]: ")
        for key, table in file.services.items()
    }
    services = _parse_services(tables)

    system = System(
        name,
        str(directory),
        tuple(map(str, sources)),
        services,
        file.plugin,
        file.invariants,
        file.contracts,
        snapshot=file.snapshot,
        has_fixed_ports=any(table.port for table in tables.values()),
        deploy=_convert(file.deploy, DeployOptions, "[deploy]: "),
    )

    for service in services.values():
        _check_peers(system, service)
    return system


def _parse_services(tables: Mapping[str, _ServiceTable]) -> dict[str, ServiceSpec]:
    """Build the services, giving default ports to those without one, and check that no port is used twice."""
    services: dict[str, ServiceSpec] = {}
    used: dict[int, str] = {}
    for name in sorted(tables, key=lambda name: tables[name].port is None):
        table = tables[name]
        service = _parse_service(name, table, table.port or find_unused_port(used))
        services[name] = service

        if shared := service.ports.keys() & used.keys():
            port = min(shared)
            raise ValueError(
                f"{used[port]} and {service.ports[port]} both use port {port}: change one `port`"
            )
        used |= service.ports

    return {name: services[name] for name in tables}


def find_unused_port(used: Collection[int], first: int = FIRST_DEFAULT_PORT) -> int:
    """Return the lowest `port` from `first` on with which a service has none of the `used` ports."""
    distances = (0, ADMIN_PORT_DISTANCE, GRPC_PORT_DISTANCE, INTERNAL_GRPC_PORT_DISTANCE)
    return next(port for port in count(first) if all(port + step not in used for step in distances))


def _parse_service(name: str, table: _ServiceTable, port: int) -> ServiceSpec:
    _check_name(name, f"[services.{name}]")
    if name in RESERVED_NAMES:
        raise ValueError(
            f"[services.{name}]: the names {', '.join(RESERVED_NAMES)} are reserved: choose another"
        )
    if table.embedded and table.port is None:
        raise ValueError(
            f"[services.{name}]: an embedded service needs `port`: set it to the application's own port"
        )

    service = ServiceSpec(
        name=name,
        package=table.package or name,
        http_port=port,
        admin_http_port=port + ADMIN_PORT_DISTANCE,
        grpc_port=port + GRPC_PORT_DISTANCE if table.grpc else 0,
        internal_grpc_port=port + INTERNAL_GRPC_PORT_DISTANCE if table.grpc else 0,
        uses_redis=table.redis,
        peers=table.peers,
        http_peers=table.http_peers,
        follows=table.follows,
        external_peers=table.external_peers,
        deploy=_convert(table.deploy, ServiceDeployOptions, f"[services.{name}.deploy]: "),
        is_embedded=table.embedded,
    )
    environ = table.environment | service.to_environ(table.settings)
    for variable, value in (*environ.items(), *service.deploy.compose_environment.items()):
        if not VARIABLE_NAME_PATTERN.fullmatch(variable) or "\0" in value:
            raise ValueError(
                f"[services.{name}]: {variable!r} cannot be an environment variable: use only letters, digits, "
                "`_`, `.` and `-` in its name, and no NUL character in its value"
            )

    return replace(service, environ=environ)


def _check_name(name: str, where: str) -> None:
    if not NAME_PATTERN.fullmatch(name):
        raise ValueError(
            f"{where}: {name!r} must be a lowercase letter followed by at most 27 of a-z, 0-9 and _"
        )


def _check_peers(system: System, service: ServiceSpec) -> None:
    where = f"[services.{service.name}]"
    for publisher in service.follows:
        if publisher == service.name or publisher not in system.services:
            raise ValueError(
                f"{where}: `follows` takes other services of this system, not {publisher!r}"
            )
        if not system.services[publisher].grpc_port:
            raise ValueError(
                f"{where}: {publisher!r} needs gRPC to serve its history: remove its `grpc = false`"
            )

    for peer in (*service.peers, *service.http_peers):
        if peer not in system.services:
            raise ValueError(
                f"{where}: the peer {peer!r} is not one of {', '.join(system.services)}: "
                f"add [services.{peer}], or give its address in `external_peers`"
            )
        if peer in service.peers and not system.services[peer].grpc_port:
            raise ValueError(f"{where}: the peer {peer!r} has no gRPC API: move it to `http_peers`")

    names = [*system.grpc_peers(service.name), *service.http_peers, *service.external_peers]
    if repeated := [name for name in names if names.count(name) > 1]:
        raise ValueError(
            f"{where}: the peer {repeated[0]!r} would get two addresses: "
            "connect two services through only one of `peers`, `http_peers` and `external_peers`"
        )
