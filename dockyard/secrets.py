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

from dockyard.authority import certificate_of, issue, new_authority
from dockyard.deployment import Deployment
from dockyard.local.databases import Wanted, can_be_used, database_name, provide, url_of
from dockyard.local.platform import Address
from dockyard.local.problems import EnvironmentProblem, writing
from dockyard.local.redis import new_namespace
from dockyard.local.services import new_card_keys
from dockyard.readers import Reader, let_read
from libs.edge.certificates import AUTHORITIES, CHAIN, KEY
from libs.runtime.server_urls import WRITE_IT_SO, can_be_taken_apart
from libs.topology import SERVICES

# Of the servers, and of those who run commands against the deployment.
OTHERS = POSTGRES, REDIS, TOOLS, PROMETHEUS = "postgres", "redis", "tools", "prometheus"
TARGET = "target.json"
# The certificate and the key of the authority for everybody else's.
AUTHORITY = "authority.pem"
# The URL of the server's administrator, beside the password that it has in it.
ADMIN_URL = "admin_url"
# The role of those who only look, the same in every database.
READER = "dockyard_reader"
ELSEWHERE = "name another directory"
# Needs no quoting anywhere.
NAME = re.compile(r"[a-z_][a-z0-9_]{0,62}")
FOR_SERVICES = {service.name: service for service in SERVICES}
FOR_OTHERS = stat.S_IRWXG | stat.S_IRWXO


@dataclass(frozen=True, slots=True)
class Servers:
    """Where the services find PostgreSQL and Redis: `host:port` each."""

    postgres: str
    redis: str


@dataclass(frozen=True, slots=True)
class Login:
    """What a URL of a database says, and the file that says it."""

    path: Path
    url: str = field(repr=False)
    role: str
    password: str = field(repr=False)
    database: str


class Secrets:
    """The files below one directory."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def make(self, servers: Servers) -> list[Path]:
        """Writes what is missing; the files that are new. Raises EnvironmentProblem."""
        self._close()
        with self._alone():
            return self._make(servers)

    def _close(self) -> None:
        """Whoever gets into it may read all of it, so nobody else does: containers are handed what is inside."""
        with writing(self._directory, ELSEWHERE):
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not self._directory.stat().st_mode & FOR_OTHERS:
            return
        others = {path.name for path in self._directory.iterdir()} - {*FOR_SERVICES, *OTHERS}
        if others:
            raise EnvironmentProblem(
                f"{self._directory} is open to others and holds {min(others)} too: name a directory for secrets alone"
            )
        self._directory.chmod(0o700)

    @contextmanager
    def _alone(self) -> Iterator[None]:
        """Two at once would each keep some of their own, which do not fit together."""
        with writing(self._directory, ELSEWHERE):
            directory = os.open(self._directory, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            yield
        finally:
            os.close(directory)

    def _make(self, servers: Servers) -> list[Path]:
        new: list[Path] = []
        admin = self._keep(new, POSTGRES, "password", _password())
        redis = self._redis_password(self._keep(new, REDIS, "redis.conf", f"requirepass {_password()}\n"))
        self._keep(new, POSTGRES, ADMIN_URL, f"postgresql://postgres:{quote(admin)}@{servers.postgres}/postgres")
        existing = next(self._directory.glob("*/redis_namespace"), None)
        namespace = existing.read_text(errors="replace").strip() if existing else new_namespace()
        card_keys = self._card_keys()
        urls, reading = {}, _password()
        for name, service in FOR_SERVICES.items():
            role = database_name(name, "")
            url = f"postgresql://{role}:{_password()}@{servers.postgres}/{role}"
            own = self._login(name, "database_url", self._keep(new, name, "database_url", url))
            urls[name] = url_of(own.url, own.database, READER, reading)
            if service.uses_redis:
                self._keep(new, name, "redis_url", f"redis://:{quote(redis)}@{servers.redis}/0")
                self._keep(new, name, "redis_namespace", namespace)
            if service.card_key:
                self._keep(new, name, service.card_key, card_keys.get(service.card_key, ""))
        self._keep(new, TOOLS, TARGET, _target(urls))
        return new

    def _redis_password(self, settings: str) -> str:
        found = re.search(r"^requirepass (\S+)", settings, re.MULTILINE)
        if found is None:
            raise EnvironmentProblem(
                f"{self._directory / REDIS / 'redis.conf'} has no line `requirepass PASSWORD`: add it"
            )
        return found[1]

    def _card_keys(self) -> dict[str, str]:
        """A new pair, or nothing when there is one. Raises EnvironmentProblem when half of it is gone."""
        paths = [self._directory / name / one.card_key for name, one in FOR_SERVICES.items() if one.card_key]
        there = [path for path in paths if path.exists()]
        if there and len(there) < len(paths):
            raise EnvironmentProblem(
                f"{there[0]} is there without its other half: restore that, or remove this one too"
            )
        return {} if there else new_card_keys()

    def certify(self) -> list[Path]:
        """Gives everybody a new certificate, of an authority that stays; the new files. Raises EnvironmentProblem."""
        self._close()
        with self._alone():
            new: list[Path] = []
            authority = self._keep(new, TOOLS, AUTHORITY, new_authority())
            for owner in (*FOR_SERVICES, PROMETHEUS, TOOLS):
                names = [owner, *(f"{owner}-{entrance}" for entrance in ("grpc", "admin", "2-admin"))]
                files = (*issue(authority, names), certificate_of(authority))
                for name, text in zip((CHAIN, KEY, AUTHORITIES), files, strict=True):
                    new.append(_write(self._directory / owner / "tls" / name, text))
            return new

    def _keep(self, new: list[Path], owner: str, name: str, value: str) -> str:
        """What the file says; the value when there is none yet."""
        path = self._directory / owner / name
        with writing(path, ELSEWHERE):
            if path.exists():
                return self._read(owner, name)
        new.append(_write(path, value))
        return value

    async def create_databases(self) -> Mapping[str, str]:
        """Makes the roles and databases that the services' URLs name, and the roles by which the target reads them.

        Returns the services' URLs. Raises EnvironmentProblem.
        """
        owners = {name: self._login(name, "database_url", self._read(name, "database_url")) for name in FOR_SERVICES}
        admin_url, correct = self._read(POSTGRES, ADMIN_URL), f"correct {self._directory / POSTGRES / ADMIN_URL}"
        await provide(admin_url, [self._wanted(name, owner) for name, owner in owners.items()], correct)
        await self._try(owners.values())
        readers = self._readers(owners)
        await let_read(admin_url, [Reader(one.role, one.password, owners[name].url) for name, one in readers], correct)
        await self._try(one for _, one in readers)
        return {name: owner.url for name, owner in owners.items()}

    def _wanted(self, service: str, owner: Login) -> Wanted:
        if owner.role != owner.database:
            raise EnvironmentProblem(f"{owner.path}: role and database have one name")
        return Wanted(service, owner.database, owner.password)

    def _readers(self, owners: Mapping[str, Login]) -> Sequence[tuple[str, Login]]:
        """By service; without those who own what they read."""
        self._read(TOOLS, TARGET)
        urls = Deployment.read(self._directory / TOOLS / TARGET).database_urls
        readers = [(name, self._login(TOOLS, TARGET, url)) for name, url in urls.items() if name in owners]
        return [(name, one) for name, one in readers if one.role != owners[name].role]

    async def _try(self, logins: Iterable[Login]) -> None:
        """Raises EnvironmentProblem for the first that does not get in."""
        for one in logins:
            if not await can_be_used(one.url, f"correct {one.path}"):
                raise EnvironmentProblem(
                    f"{one.path} does not get in: the administrator in {self._directory / POSTGRES / ADMIN_URL} may "
                    f"not make roles; have {one.role} made, and its database"
                )

    def _login(self, owner: str, name: str, url: str) -> Login:
        """Raises EnvironmentProblem for a URL that cannot be taken apart, or has strange names."""
        path = self._directory / owner / name
        if not can_be_taken_apart(url):
            raise EnvironmentProblem(f"{path}: a URL {WRITE_IT_SO}")
        parts = urlsplit(url)
        login = Login(path, url, unquote(parts.username or ""), unquote(parts.password or ""), parts.path.strip("/"))
        if not (NAME.fullmatch(login.role) and NAME.fullmatch(login.database)):
            raise EnvironmentProblem(f"{path}: roles and databases have names of small letters, digits and _")
        return login

    def _read(self, owner: str, name: str) -> str:
        path = self._directory / owner / name
        try:
            text = path.read_text(encoding="utf-8").strip()
        except UnicodeDecodeError:
            text = ""
        except OSError as error:
            raise EnvironmentProblem(
                f"{path} cannot be read ({error.strerror}): make it with `dockyard secrets create {self._directory}`"
            ) from None
        if not text:
            raise EnvironmentProblem(f"{path} is empty or no text: restore it, or remove it to have a new one made")
        return text


def _write(path: Path, text: str) -> Path:
    """Whole or not there, whenever this ends. Raises EnvironmentProblem."""
    with writing(path, ELSEWHERE):
        path.parent.mkdir(parents=True, exist_ok=True)
        unfinished = path.with_name(f".{path.name}.unfinished")
        unfinished.unlink(missing_ok=True)
        unfinished.write_text(text)
        # Container users have ids of their own.
        unfinished.chmod(0o444)
        unfinished.replace(path)
    return path


def _password() -> str:
    return secrets.token_urlsafe(24)


def _target(database_urls: Mapping[str, str]) -> str:
    """The deployment as those see it who run beside the services, where each has its own name."""
    services = {
        name: Address(name, one.http_port, one.grpc_port, f"http://{name}-admin:{one.admin_http_port}")
        for name, one in FOR_SERVICES.items()
    }
    return msgspec.json.encode(Deployment(services, dict(database_urls))).decode()
