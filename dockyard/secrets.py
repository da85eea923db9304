"""The secrets of a deployment: a directory for each service, with a file for each setting that is one.

What is there already stays: made again, the directory is the same. Container platforms hand a directory to the service
that it is for, and nobody else; its settings are read from the files (`DOCKYARD_ORDER_DATABASE_URL_FILE`).
"""

import fcntl
import os
import re
import secrets
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.parse import quote, unquote, urlsplit

import msgspec

from dockyard.deployment import Deployment
from dockyard.dev_ca import create_ca, extract_ca_certificate, issue_certificate
from dockyard.local.databases import DatabaseSpec, build_database_url, can_connect, database_name, provision_databases
from dockyard.local.errors import HostEnvironmentError, translate_write_errors
from dockyard.local.platform import ServiceAddress
from dockyard.local.redis import new_namespace
from dockyard.local.service_config import new_card_keys
from dockyard.readonly_roles import ReadOnlyRole, create_readonly_roles
from libs.edge.certificates import CA_FILE, CERT_FILE, KEY_FILE
from libs.runtime.url_validation import MALFORMED_URL_MESSAGE, is_parseable_url
from libs.topology import SERVICES

# Of the servers, and of those who run commands against the deployment.
NON_SERVICE_OWNERS = POSTGRES, REDIS, TOOLS, PROMETHEUS = "postgres", "redis", "tools", "prometheus"
TARGET_FILE = "target.json"
# The certificate and the key of the authority for everybody else's.
CA_KEY_PAIR_FILE = "authority.pem"
# The URL of the server's administrator, beside the password that it has in it.
ADMIN_URL_FILE = "admin_url"
# The role of those who only look, the same in every database.
READONLY_ROLE = "dockyard_reader"
DIRECTORY_HINT = "name another directory"
# Needs no quoting anywhere.
IDENTIFIER_PATTERN = re.compile(r"[a-z_][a-z0-9_]{0,62}")
SERVICES_BY_NAME = {service.name: service for service in SERVICES}
GROUP_OTHER_PERMISSIONS = stat.S_IRWXG | stat.S_IRWXO


@dataclass(frozen=True, slots=True)
class ServerAddresses:
    """Where the services find PostgreSQL and Redis: `host:port` each."""

    postgres: str
    redis: str


@dataclass(frozen=True, slots=True)
class DatabaseLogin:
    """What a URL of a database says, and the file that says it."""

    path: Path
    url: str = field(repr=False)
    role: str
    password: str = field(repr=False)
    database: str


class SecretsDirectory:
    """The files below one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def generate(self, servers: ServerAddresses) -> list[Path]:
        """Writes what is missing; the files that are new. Raises EnvironmentProblem."""
        self._restrict_permissions()
        with self._lock():
            return self._generate(servers)

    def _restrict_permissions(self) -> None:
        """Whoever gets into it may read all of it, so nobody else does: containers are handed what is inside."""
        with translate_write_errors(self._directory, DIRECTORY_HINT):
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not self._directory.stat().st_mode & GROUP_OTHER_PERMISSIONS:
            return
        unexpected = {path.name for path in self._directory.iterdir()} - {*SERVICES_BY_NAME, *NON_SERVICE_OWNERS}
        if unexpected:
            raise HostEnvironmentError(
                f"{self._directory} is open to others and holds {min(unexpected)} too: name a directory for secrets alone"
            )
        self._directory.chmod(0o700)

    @contextmanager
    def _lock(self) -> Iterator[None]:
        """Two at once would each keep some of their own, which do not fit together."""
        with translate_write_errors(self._directory, DIRECTORY_HINT):
            directory = os.open(self._directory, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            yield
        finally:
            os.close(directory)

    def _generate(self, servers: ServerAddresses) -> list[Path]:
        created: list[Path] = []
        admin_password = self._get_or_create(created, POSTGRES, "password", _generate_password())
        redis_password = self._parse_redis_password(
            self._get_or_create(created, REDIS, "redis.conf", f"requirepass {_generate_password()}\n")
        )
        self._get_or_create(
            created,
            POSTGRES,
            ADMIN_URL_FILE,
            f"postgresql://postgres:{quote(admin_password)}@{servers.postgres}/postgres",
        )
        existing = next(self._directory.glob("*/redis_namespace"), None)
        namespace = existing.read_text(errors="replace").strip() if existing else new_namespace()
        card_keys = self._generate_card_keys()
        urls, reader_password = {}, _generate_password()
        for name, service in SERVICES_BY_NAME.items():
            role = database_name(name, "")
            url = f"postgresql://{role}:{_generate_password()}@{servers.postgres}/{role}"
            login = self._parse_login(name, "database_url", self._get_or_create(created, name, "database_url", url))
            urls[name] = build_database_url(login.url, login.database, READONLY_ROLE, reader_password)
            if service.uses_redis:
                self._get_or_create(created, name, "redis_url", f"redis://:{quote(redis_password)}@{servers.redis}/0")
                self._get_or_create(created, name, "redis_namespace", namespace)
            if service.card_key_setting:
                self._get_or_create(
                    created, name, service.card_key_setting, card_keys.get(service.card_key_setting, "")
                )
        self._get_or_create(created, TOOLS, TARGET_FILE, _build_target_json(urls))
        return created

    def _parse_redis_password(self, settings: str) -> str:
        match = re.search(r"^requirepass (\S+)", settings, re.MULTILINE)
        if match is None:
            raise HostEnvironmentError(
                f"{self._directory / REDIS / 'redis.conf'} has no line `requirepass PASSWORD`: add it"
            )
        return match[1]

    def _generate_card_keys(self) -> dict[str, str]:
        """A new pair, or nothing when there is one. Raises EnvironmentProblem when half of it is gone."""
        paths = [
            self._directory / name / service.card_key_setting
            for name, service in SERVICES_BY_NAME.items()
            if service.card_key_setting
        ]
        existing = [path for path in paths if path.exists()]
        if existing and len(existing) < len(paths):
            raise HostEnvironmentError(
                f"{existing[0]} is there without its other half: restore that, or remove this one too"
            )
        return {} if existing else new_card_keys()

    def issue_certificates(self) -> list[Path]:
        """Gives everybody a new certificate, of an authority that stays; the new files. Raises EnvironmentProblem."""
        self._restrict_permissions()
        with self._lock():
            created: list[Path] = []
            ca_pem = self._get_or_create(created, TOOLS, CA_KEY_PAIR_FILE, create_ca())
            for owner in (*SERVICES_BY_NAME, PROMETHEUS, TOOLS):
                names = [owner, *(f"{owner}-{suffix}" for suffix in ("grpc", "admin", "2-admin"))]
                files = (*issue_certificate(ca_pem, names), extract_ca_certificate(ca_pem))
                for name, text in zip((CERT_FILE, KEY_FILE, CA_FILE), files, strict=True):
                    created.append(_write_atomically(self._directory / owner / "tls" / name, text))
            return created

    def _get_or_create(self, created: list[Path], owner: str, name: str, value: str) -> str:
        """What the file says; the value when there is none yet."""
        path = self._directory / owner / name
        with translate_write_errors(path, DIRECTORY_HINT):
            if path.exists():
                return self._read(owner, name)
        created.append(_write_atomically(path, value))
        return value

    async def create_databases(self) -> Mapping[str, str]:
        """Makes the roles and databases that the services' URLs name, and the roles by which the target reads them.

        Returns the services' URLs. Raises EnvironmentProblem.
        """
        owners = {
            name: self._parse_login(name, "database_url", self._read(name, "database_url")) for name in SERVICES_BY_NAME
        }
        admin_url, hint = self._read(POSTGRES, ADMIN_URL_FILE), f"correct {self._directory / POSTGRES / ADMIN_URL_FILE}"
        await provision_databases(admin_url, [self._database_spec(name, owner) for name, owner in owners.items()], hint)
        await self._check_logins(owners.values())
        readers = self._readonly_logins(owners)
        await create_readonly_roles(
            admin_url, [ReadOnlyRole(login.role, login.password, owners[name].url) for name, login in readers], hint
        )
        await self._check_logins(login for _, login in readers)
        return {name: owner.url for name, owner in owners.items()}

    def _database_spec(self, service: str, owner: DatabaseLogin) -> DatabaseSpec:
        if owner.role != owner.database:
            raise HostEnvironmentError(f"{owner.path}: role and database have one name")
        return DatabaseSpec(service, owner.database, owner.password)

    def _readonly_logins(self, owners: Mapping[str, DatabaseLogin]) -> Sequence[tuple[str, DatabaseLogin]]:
        """By service; without those who own what they read."""
        self._read(TOOLS, TARGET_FILE)
        urls = Deployment.from_file(self._directory / TOOLS / TARGET_FILE).database_urls
        readers = [(name, self._parse_login(TOOLS, TARGET_FILE, url)) for name, url in urls.items() if name in owners]
        return [(name, login) for name, login in readers if login.role != owners[name].role]

    async def _check_logins(self, logins: Iterable[DatabaseLogin]) -> None:
        """Raises EnvironmentProblem for the first that does not get in."""
        for login in logins:
            if not await can_connect(login.url, f"correct {login.path}"):
                raise HostEnvironmentError(
                    f"{login.path} does not get in: the administrator in {self._directory / POSTGRES / ADMIN_URL_FILE} may "
                    f"not make roles; have {login.role} made, and its database"
                )

    def _parse_login(self, owner: str, name: str, url: str) -> DatabaseLogin:
        """Raises EnvironmentProblem for a URL that cannot be taken apart, or has strange names."""
        path = self._directory / owner / name
        if not is_parseable_url(url):
            raise HostEnvironmentError(f"{path}: a URL {MALFORMED_URL_MESSAGE}")
        parts = urlsplit(url)
        login = DatabaseLogin(
            path, url, unquote(parts.username or ""), unquote(parts.password or ""), parts.path.strip("/")
        )
        if not (IDENTIFIER_PATTERN.fullmatch(login.role) and IDENTIFIER_PATTERN.fullmatch(login.database)):
            raise HostEnvironmentError(f"{path}: roles and databases have names of small letters, digits and _")
        return login

    def _read(self, owner: str, name: str) -> str:
        path = self._directory / owner / name
        try:
            text = path.read_text(encoding="utf-8").strip()
        except UnicodeDecodeError:
            text = ""
        except OSError as error:
            raise HostEnvironmentError(
                f"{path} cannot be read ({error.strerror}): make it with `dockyard secrets create {self._directory}`"
            ) from None
        if not text:
            raise HostEnvironmentError(f"{path} is empty or no text: restore it, or remove it to have a new one made")
        return text


def _write_atomically(path: Path, text: str) -> Path:
    """Whole or not there, whenever this ends. Raises EnvironmentProblem."""
    with translate_write_errors(path, DIRECTORY_HINT):
        path.parent.mkdir(parents=True, exist_ok=True)
        temp_path = path.with_name(f".{path.name}.unfinished")
        temp_path.unlink(missing_ok=True)
        temp_path.write_text(text)
        # Container users have ids of their own.
        temp_path.chmod(0o444)
        temp_path.replace(path)
    return path


def _generate_password() -> str:
    return secrets.token_urlsafe(24)


def _build_target_json(database_urls: Mapping[str, str]) -> str:
    """The deployment as those see it who run beside the services, where each has its own name."""
    services = {
        name: ServiceAddress(
            name, service.http_port, service.grpc_port, f"http://{name}-admin:{service.admin_http_port}"
        )
        for name, service in SERVICES_BY_NAME.items()
    }
    return msgspec.json.encode(Deployment(services, dict(database_urls))).decode()
