"""The data from which deployment files are rendered: each service's names, ports, peers, secrets and environment."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from urllib.parse import urlsplit

from dockyard.settings import split_list
from dockyard.validation import remove_padding
from dockyard_cli.deployment_secrets import (
    ADMIN_URL_FILE,
    DEVELOPMENT_KEY_FILE,
    OWNER_URL_FILE,
    PEER_SECRETS_FILE,
    POSTGRES,
    REDIS,
    SAMPLE_TOKENS_FILE,
    TARGET_FILE,
    TOOLS,
    owner_directory,
)
from dockyard_cli.local.service_config import PORT_SETTINGS
from dockyard_cli.system import (
    FILE_NAME,
    FIRST_DEFAULT_PORT,
    DeployOptions,
    ServiceSpec,
    System,
    SystemFileError,
)
from dockyard_cli.user_input import parse_base_url

CONNECTIONS_PER_REPLICA = 17
# For migrations, the audit and administrators.
SPARE_CONNECTIONS = 20
MIN_MIGRATION_MEMORY_MIB = 192
SHUTDOWN_SETTINGS = {"shutdown_delay_seconds": 5, "drain_seconds": 10}
# A service ends itself at most four seconds after the drain time. The rest is for a busy machine.
GRACE_MARGIN_SECONDS = 25
# YAML 1.1 does not read these words as strings.
YAML_KEYWORDS = frozenset({"y", "n", "yes", "no", "on", "off", "true", "false", "null"})
NAMES_THAT_KUSTOMIZE_REJECTS = re.compile(r"[0-9.-].*|true|false|null", re.IGNORECASE)
CHARACTERS_THAT_KUBERNETES_LOSES = re.compile(r"[\x7f-\x9f\ufffe\uffff]")
# The templates use these names for containers, Kubernetes objects and files, or for a part of such names.
RESERVED_HOSTS = re.compile(
    r"allow-dns|auth-settings|callers|collector|data|databases|default-deny|dockyard|grafana|jaeger(-.*)?|kustomization"
    r"|gateway|namespace|network-policy|observability|observers|operators|ready|secrets|seed|servers|service-image|tmp"
    r"|config-files|console-(http|to-services)|helm-.*|to-(external-peers|issuer|jaeger|postgres|redis)|.*-"
)
# The templates append these to a service's name.
HOST_SUFFIXES = ("2", "2-admin", "admin", "external", "grpc", "http", "owner", "public", "schema")


@dataclass(frozen=True, slots=True)
class DeployedService:
    """One service and its connections.

    Attributes:
        spec: Its entry in `dockyard.toml`.
        callers: The names of the services that may send it commands.
        peers: The services whose internal gRPC port is in its setting `PEERS`.
        grpc_peers: The services whose internal gRPC port it calls, also for their histories.
        grpc_clients: The services that call its internal gRPC port.
        http_peers: The services whose REST port it calls.
        http_callers: The services that call its REST port.
        secrets: Its secret settings, which are also the names of their files. The development key is not included.
        has_sample_users: True if the plugin names users that it may act as in development.
    """

    spec: ServiceSpec
    callers: Sequence[str]
    peers: Sequence[str]
    grpc_peers: Sequence[ServiceSpec]
    grpc_clients: Sequence[ServiceSpec]
    http_peers: Sequence[ServiceSpec]
    http_callers: Sequence[ServiceSpec]
    secrets: Sequence[str]
    has_sample_users: bool

    @property
    def name(self) -> str:
        return self.spec.name

    @property
    def host(self) -> str:
        return self.spec.host_name

    @property
    def is_simulator(self) -> bool:
        """True if the service replaces an outside system in development, and is absent from production."""
        return bool(self.spec.deploy.simulates)

    @property
    def replicas(self) -> Sequence[str]:
        """Its names in Compose. The second one belongs to the profile `replicas`."""
        return [self.host] if self.is_simulator else [self.host, f"{self.host}-2"]

    @property
    def calls_simulator(self) -> bool:
        return any(peer.deploy.simulates for peer in self.http_peers)

    @property
    def has_issuer(self) -> bool:
        """True if `dockyard.toml` names the service's identity provider. It then refuses a development key."""
        return bool(self.setting("auth_issuer"))

    @property
    def sample_secrets(self) -> Sequence[str]:
        """Its further secret settings in development, beside the development key."""
        return [SAMPLE_TOKENS_FILE] if self.has_sample_users and not self.has_issuer else []

    @property
    def root_path(self) -> str:
        """The setting `root_path` as the service spells it, such as `/api`, or an empty string."""
        return f"/{self.setting('root_path').removeprefix('/')}".removesuffix("/")

    @property
    def migration_memory_mib(self) -> int:
        """The memory limit of the migration, which imports the service's code."""
        return max(MIN_MIGRATION_MEMORY_MIB, self.spec.deploy.memory_mib)

    @property
    def external_ports(self) -> Sequence[int]:
        """The ports of the addresses outside the system that `dockyard.toml` gives the service."""
        addresses = filter(None, (*self.spec.external_peers.values(), self.setting("auth_issuer")))
        return sorted({_port_of(parse_base_url(address)) for address in addresses})

    def setting(self, name: str) -> str:
        """Return the value that `dockyard.toml` gives a setting, or an empty string."""
        return remove_padding(self.spec.environ.get(self.spec.env_prefix + name.upper(), ""))

    def environ(
        self, hosts: Sequence[str], http_urls: Mapping[str, str], secrets: Sequence[str]
    ) -> dict[str, str]:
        """Build the container's environment variables.

        Args:
            hosts: The names under which clients call the service.
            http_urls: The base URL of each of its HTTP peers.
            secrets: The settings to read from files in /secrets.
        """
        configured_hosts = split_list(self.setting("allowed_hosts"))
        allowed_hosts = ("localhost", "127.0.0.1", *hosts, *configured_hosts)
        addresses = {
            peer.name: f"{peer.host_name}-grpc:{peer.internal_grpc_port}"
            for peer in self.grpc_peers
        }
        grpc_addresses = {name: addresses[name] for name in addresses if name in self.peers}

        settings = {
            "host": "0.0.0.0",  # noqa: S104  (inside a container)
            **{port: getattr(self.spec, port) for port in PORT_SETTINGS},
            "allowed_hosts": ",".join(dict.fromkeys(filter(None, allowed_hosts))),
            "peers": {**grpc_addresses, **http_urls, **self.spec.external_peers},
            "follows": {name: addresses[name] for name in self.spec.follows},
            "callers": [*self.callers],
            **{f"{name}_file": f"/secrets/{name}" for name in secrets},
        }
        managed = self.spec.to_environ({name: value for name, value in settings.items() if value})

        defaults = {
            name: value
            for name, value in self.spec.environ.items()
            if not {name, f"{name}_FILE"} & managed.keys()
        }
        return managed | defaults


@dataclass(frozen=True, slots=True)
class Deployment:
    """Everything that the templates need to know about a system.

    Attributes:
        name: The name of the images and of the Kubernetes namespace.
        options: The table `[deploy]`.
        services: The services, by ascending port.
        networks: The two services in each Compose network between peers, by the network's name.
        console_port: The port of the web console on the host.
        prometheus_port: The port of Prometheus on the host.
        grafana_port: The port of Grafana on the host.
    """

    name: str
    options: DeployOptions
    services: Sequence[DeployedService]
    networks: Mapping[str, frozenset[str]]
    console_port: int
    prometheus_port: int
    grafana_port: int

    @classmethod
    def of(cls, system: System) -> Deployment:
        """Derive a system's deployment. This imports the system's plugin, for the names of its secrets.

        Raises:
            SystemFileError: If the system cannot be deployed as `dockyard.toml` describes it.
        """
        specs = sorted(system.services.values(), key=lambda spec: spec.http_port)
        _check_deployable(system)

        plugin = system.load_plugin()
        secrets = plugin.generate_secrets()
        called = {spec.name: {*system.grpc_peers(spec.name), *spec.follows} for spec in specs}
        services = [
            DeployedService(
                spec,
                callers=system.callers(spec.name),
                peers=system.grpc_peers(spec.name),
                grpc_peers=[peer for peer in specs if peer.name in called[spec.name]],
                grpc_clients=[peer for peer in specs if spec.name in called[peer.name]],
                http_peers=[peer for peer in specs if peer.name in spec.http_peers],
                http_callers=[peer for peer in specs if spec.name in peer.http_peers],
                secrets=[
                    *_built_in_secrets(spec),
                    *(name for group in secrets for name in group.get(spec.name, ())),
                ],
                has_sample_users=spec.name in plugin.sample_users,
            )
            for spec in specs
        ]

        host_ports = {port for spec in specs for port in spec.public_ports}
        lowest_port = min((spec.http_port for spec in specs), default=FIRST_DEFAULT_PORT)
        base_port = lowest_port // 100 * 100
        console = _take_port(base_port, host_ports)
        prometheus = _take_port(base_port + 90, host_ports)
        grafana = _take_port(base_port + 30, host_ports)

        name = system.deploy.name or system.name.replace("_", "-").rstrip("-")
        networks = _networks(system, specs)
        return cls(name, system.deploy, services, networks, console, prometheus, grafana)

    def postgres_connections(self, replicas: int) -> int:
        """Return the connections that one PostgreSQL server needs for this many replicas of every service."""
        return len(self.services) * replicas * CONNECTIONS_PER_REPLICA + SPARE_CONNECTIONS

    def peer_networks(self, service: DeployedService) -> dict[str, list[str]]:
        """Return the Compose networks that a service shares with a peer, each with the service's aliases in it."""
        clients = {"grpc": service.grpc_clients, "http": service.http_callers}

        aliases = {}
        for network, pair in self.networks.items():
            if service.name in pair:
                aliases[network] = [
                    f"{service.host}-{protocol}"
                    for protocol, peers in clients.items()
                    if any(pair == {service.name, peer.name} for peer in peers)
                ]
        return aliases

    @property
    def grace_seconds(self) -> int:
        """The time from SIGTERM to SIGKILL, which covers the longest shutdown that `dockyard.toml` configures."""
        shutdowns = []
        for service in self.services:
            phases = [
                service.spec.get_seconds(name, default)
                for name, default in SHUTDOWN_SETTINGS.items()
            ]
            shutdowns.append(sum(phases))

        return int(max(shutdowns)) + GRACE_MARGIN_SECONDS

    def compose_environ(self, service: DeployedService) -> dict[str, str]:
        """Return a service's environment variables in Compose."""
        hosts = [host for replica in service.replicas for host in (replica, f"{replica}-admin")]
        if service.http_callers:
            hosts.append(f"{service.host}-http")

        urls = {
            peer.name: f"http://{peer.host_name}-http:{peer.http_port}"
            for peer in service.http_peers
        }
        secrets = [*service.secrets, *service.sample_secrets]
        if not service.has_issuer:
            secrets.append(DEVELOPMENT_KEY_FILE)
        environ = service.environ(hosts, urls, secrets)

        # Docker chooses the gateway's address. Clients can reach a service only through it, and it replaces the header.
        environ |= service.spec.to_environ({"forwarded_allow_ips": "*"})

        # The template adds these, because Compose must see their `${...}`.
        return {
            name: value
            for name, value in environ.items()
            if name not in service.spec.deploy.compose_environment
        }

    def admin_urls(self, *, compose: bool) -> dict[str, list[str]]:
        """Return the console's setting `ADMIN_URLS` for Compose, or else for production in Kubernetes."""
        urls = {}
        for service in self.services:
            if compose or not service.is_simulator:
                hosts = service.replicas if compose else [service.host]
                port = service.spec.admin_http_port
                urls[service.name] = [f"http://{host}-admin:{port}" for host in hosts]
        return urls

    def public_hosts(self, service: DeployedService) -> list[str]:
        """Return the names under which an ingress serves a service."""
        hosts = () if service.is_simulator else self.options.public_hosts
        return [host.replace("{service}", service.host) for host in hosts]

    def kubernetes_environ(
        self, service: DeployedService, *, production: bool, hosts: Sequence[str] | None = None
    ) -> dict[str, str]:
        """Return a service's environment variables in Kubernetes, except those that select the identity provider.

        Args:
            service: The service.
            production: Whether it calls the real systems instead of their simulators, and has no sample users.
            hosts: Its names outside the namespace. By default, those in the cluster and its public ones.
        """
        if hosts is None:
            # `*.NAMESPACE` would accept an attacker's domain if the namespace is also a top-level domain, as `app` is.
            hosts = [
                f"{service.host}.{self.name}",
                f"{service.host}-admin.{self.name}",
                f"*.{self.name}.svc",
                f"*.{self.name}.svc.cluster.local",
                *self.public_hosts(service),
            ]

        urls = {
            peer.name: f"http://{peer.host_name}:{peer.http_port}" for peer in service.http_peers
        }
        if production:
            urls |= {
                peer.name: peer.deploy.simulates
                for peer in service.http_peers
                if peer.deploy.simulates
            }

        shutdown = service.spec.to_environ(SHUTDOWN_SETTINGS)
        all_hosts = [service.host, f"{service.host}-admin", *hosts]
        secrets = service.secrets if production else [*service.secrets, *service.sample_secrets]
        environ = service.environ(all_hosts, urls, secrets)
        return environ | {name: value for name, value in shutdown.items() if name not in environ}

    def development_secrets(self) -> Iterator[tuple[str, str, Sequence[str]]]:
        """Yield the directory, host name and files of each owner of secrets in a development deployment."""
        for service in self.services:
            files = (*service.secrets, DEVELOPMENT_KEY_FILE, *service.sample_secrets)
            yield service.name, service.host, files
            yield owner_directory(service.name), f"{service.host}-owner", (OWNER_URL_FILE,)
        yield POSTGRES, POSTGRES, ("password", ADMIN_URL_FILE)
        yield REDIS, REDIS, ("redis.conf",)
        yield TOOLS, TOOLS, (TARGET_FILE,)


def _check_deployable(system: System) -> None:
    system.check_none_is_embedded()

    taken = YAML_KEYWORDS | {
        f"{spec.host_name}-{end}" for spec in system.services.values() for end in HOST_SUFFIXES
    }
    for spec in system.services.values():
        where = f"{FILE_NAME}: [services.{spec.name}]"
        if spec.host_name in taken or RESERVED_HOSTS.fullmatch(spec.host_name):
            raise SystemFileError(
                f"{where}: the deployment files cannot have a service of this name: choose another"
            )
        is_followed = any(spec.name in other.follows for other in system.services.values())
        uses_grpc = spec.peers or spec.follows or is_followed or system.callers(spec.name)
        if spec.deploy.simulates and uses_grpc:
            raise SystemFileError(
                f"{where}: a service with `simulates` is absent from production, so it can only call and be called "
                "through `http_peers`"
            )
        _check_variables(spec, system.deploy.extras, where)

    if system.services and all(spec.deploy.simulates for spec in system.services.values()):
        raise SystemFileError(
            f"{FILE_NAME}: every service has `simulates`, so production would be empty"
        )


def _check_variables(spec: ServiceSpec, extras: Sequence[str], where: str) -> None:
    """Refuse the variables that Kustomize or Helm would reject or change, however they are quoted."""
    for name, value in spec.environ.items():
        if "kubernetes" in extras and NAMES_THAT_KUSTOMIZE_REJECTS.fullmatch(name):
            raise SystemFileError(
                f"{where}: Kustomize does not read the variable name {name} as text: "
                "start it with a letter, and avoid true, false and null"
            )
        if {"kubernetes", "helm"} & {*extras} and (
            found := CHARACTERS_THAT_KUBERNETES_LOSES.search(value)
        ):
            raise SystemFileError(
                f"{where}: Kustomize and Helm cannot pass on the character {found[0]!a} in {name}: remove it"
            )


def _built_in_secrets(spec: ServiceSpec) -> Sequence[str]:
    redis_secrets = ("redis_url", "redis_namespace") if spec.uses_redis else ()
    return ("database_url", *redis_secrets, PEER_SECRETS_FILE)


def _take_port(preferred: int, taken: set[int]) -> int:
    """Return the first port from `preferred` that is not in `taken`, and add it."""
    port = next(port for port in count(preferred) if port not in taken)
    taken.add(port)
    return port


def _networks(system: System, specs: Sequence[ServiceSpec]) -> dict[str, frozenset[str]]:
    networks: dict[str, frozenset[str]] = {}
    for spec in specs:
        for peer in spec.callees:
            name = f"{spec.host_name}-{system.services[peer].host_name}"
            pair = frozenset((spec.name, peer))
            if pair not in networks.values() and networks.setdefault(name, pair) != pair:
                raise SystemFileError(
                    f"{FILE_NAME}: two pairs of peers would share the network {name}: rename one"
                )

    return networks


def _port_of(address: str) -> int:
    """Return the port of a URL or of a gRPC target. Like gRPC and HTTPS, it defaults to 443."""
    is_url = address.startswith(("http://", "https://", "grpc://", "grpcs://"))
    url = urlsplit(address) if is_url else None
    port = re.search(r":(\d+)$", url.netloc if url else address)
    default_port = 80 if address.startswith("http://") else 443
    return int(port[1]) if port else default_port
