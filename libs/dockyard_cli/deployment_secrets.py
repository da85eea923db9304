"""Generation of a deployment's secrets: one directory per service, with one file per secret setting.

What an operator has written is kept, so generation is safe to repeat. Only the generated TLS certificates and Redis
users are replaced. The container platform mounts each directory only into its own service, which reads it through
settings such as `DOCKYARD_TRIPS_DATABASE_URL_FILE`. See docs/operate/deployment.md.
"""

import fcntl
import os
import re
import secrets
import stat
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from urllib.parse import parse_qs, quote, unquote, urlsplit

import msgspec

from dockyard.errors import InvalidRequestError
from dockyard.network.certificates import CA_FILE, CERT_FILE, KEY_FILE
from dockyard.network.urls import MALFORMED_URL_MESSAGE, is_parseable_url
from dockyard.validation import remove_padding
from dockyard_cli.credentials import complete_peer_secrets, load_issuer, sign_sample_tokens
from dockyard_cli.dev_ca import create_ca, extract_ca_certificate, is_from_ca, issue_certificate
from dockyard_cli.errors import HostEnvironmentError, translate_write_errors
from dockyard_cli.local.database_provisioning import (
    DatabaseSpec,
    ReadOnlyDatabaseRole,
    build_database_url,
    can_connect,
    create_readonly_roles,
    database_name,
    owner_role,
    provision_databases,
)
from dockyard_cli.local.redis import new_namespace
from dockyard_cli.local.state import DatabaseUrls
from dockyard_cli.plugins import Secrets
from dockyard_cli.redis_rules import RedisUser, user_name
from dockyard_cli.remote_deployment import RemoteDeployment, ServiceAddress
from dockyard_cli.system import ServiceSpec, System
from dockyard_cli.user_input import read_text_file

# Subdirectories for the infrastructure and for the CLI ("tools").
POSTGRES = "postgres"
REDIS = "redis"
TOOLS = "tools"
PROMETHEUS = "prometheus"
NON_SERVICE_OWNERS = (POSTGRES, REDIS, TOOLS, PROMETHEUS)
TARGET_FILE = "target.json"
PEER_SECRETS_FILE = "peer_secrets"
REDIS_CONFIG_FILE = "redis.conf"
REDIS_USERS_HEADING = (
    "# The services' users. `dockyard secrets create` replaces the lines from here to their end.\n"
)
REDIS_USERS_END = "# The end of the services' users.\n"
# The public key. The private key is only in the target file.
DEVELOPMENT_KEY_FILE = "auth_development_key"
SAMPLE_TOKENS_FILE = "sample_tokens"
# The certificate and private key of the CA that signs all other certificates.
CA_KEY_PAIR_FILE = "authority.pem"
# The PostgreSQL admin URL. It is stored next to the password file and contains the same password.
ADMIN_URL_FILE = "admin_url"
# The URL of the role that owns a service's database. It has its own directory, which only the migration gets.
OWNER_URL_FILE = "database_owner_url"
# The audit's read-only role, which is the same in every database.
READONLY_ROLE = "dockyard_reader"
DIRECTORY_HINT = "choose another directory"
# A PostgreSQL identifier that needs no quoting.
IDENTIFIER_PATTERN = re.compile(r"[a-z_][a-z0-9_]{0,62}")
REDIS_USER_PATTERN = re.compile(r"[\w.-]+")
# The options of a PostgreSQL URL that secure the connection. Others, such as `sslkey`, may hold the admin's identity.
TLS_OPTIONS = (
    "ssl=",
    "sslmode=",
    "sslrootcert=",
    "sslcrl=",
    "sslnegotiation=",
    "ssl_min_",
    "ssl_max_",
)
GROUP_OTHER_PERMISSIONS = stat.S_IRWXG | stat.S_IRWXO


@dataclass(frozen=True, slots=True)
class DatabaseLogin:
    """The role, password and database name parsed from a database URL, and the file that contains the URL."""

    path: Path
    url: str = field(repr=False)
    role: str
    password: str = field(repr=False)
    database: str


class SecretsDirectory:
    """A directory tree that holds the passwords, keys and TLS certificates of one deployment.

    Its methods raise `HostEnvironmentError` if a file is invalid or cannot be read or written.
    """

    def __init__(self, directory: Path, system: System) -> None:
        system.check_none_is_embedded()
        self._system = system
        self._directory = directory

    def generate(self, postgres: str, redis: str) -> list[Path]:
        """Generate a deployment's missing passwords, keys and connection URLs, and return the new files' paths.

        `postgres` and `redis` are the `host:port` addresses at which the services connect to the servers.
        """
        self._restrict_permissions()
        with self._lock():
            return self._generate(postgres, redis)

    def create_development_key(self) -> list[Path]:
        """Create the key pair for development tokens unless it exists, and return the files written.

        Call `generate` first. The private key goes into the CLI's target file, and each service gets the public key.
        A service with sample users also gets their tokens.
        """
        with self._lock():
            created = []
            target_path = self._directory / TOOLS / TARGET_FILE
            target = RemoteDeployment.from_file(target_path)
            issuer = load_issuer(target.development_key)

            paths = {
                name: self._directory / name / DEVELOPMENT_KEY_FILE
                for name in self._system.services
            }
            for name, path in paths.items():
                if not path.exists():
                    continue
                if self._read(name, DEVELOPMENT_KEY_FILE) != issuer.public_key.strip():
                    raise HostEnvironmentError(
                        f"{path} does not match `development_key` in {target_path}: "
                        f"restore that key, or delete each service's {DEVELOPMENT_KEY_FILE}"
                    )

            if not target.development_key:
                target = replace(target, development_key=issuer.private_key)
                created.append(_write_target(target_path, target))

            for name, users in self._system.load_plugin().sample_users.items():
                tokens_path = self._directory / name / SAMPLE_TOKENS_FILE
                # Without the public key, existing tokens may belong to an earlier key.
                if name in paths and not (tokens_path.exists() and paths[name].exists()):
                    tokens = sign_sample_tokens(issuer, users)
                    created.append(_write_atomically(tokens_path, tokens))

            missing = [path for path in paths.values() if not path.exists()]
            return created + [_write_atomically(path, issuer.public_key) for path in missing]

    def find_services_without_redis_user(self) -> list[str]:
        """Return the services whose Redis URL has no `USER:` of its own, as with a provider's access key."""
        users = self._read_redis_users()
        counts = Counter(user.name for user in users.values())
        return [
            name for name, user in users.items() if user.name == "default" or counts[user.name] > 1
        ]

    def define_redis_users(self, get_rules: Callable[[str, str], str]) -> list[str]:
        """Return the arguments of `ACL SETUSER` for each service whose Redis URL has a user of its own.

        Args:
            get_rules: Returns the ACL rules for a namespace and the name of a service.
        """
        definitions: dict[str, str] = {}
        skipped = self.find_services_without_redis_user()
        for name, user in self._read_redis_users().items():
            if name in skipped:
                continue
            if not (user.password and REDIS_USER_PATTERN.fullmatch(user.name)):
                raise HostEnvironmentError(
                    f"{self._directory / name / 'redis_url'} needs a user and a password of its own: "
                    f"remove its USER:PASSWORD@, and run `dockyard secrets create {self._directory}`"
                )

            rules = get_rules(self._read(name, "redis_namespace"), name)
            definitions[user.name] = user.definition(rules)

        return [*definitions.values()]

    def write_redis_users(self, get_rules: Callable[[str, str], str]) -> list[Path]:
        """Bring the users in the Redis configuration up to date, and return its path if it was written."""
        with self._lock():
            path = self._directory / REDIS / REDIS_CONFIG_FILE
            old = self._read(REDIS, REDIS_CONFIG_FILE) + "\n"

            before, heading, rest = old.partition(REDIS_USERS_HEADING)
            _, end, after = rest.partition(REDIS_USERS_END)
            if not end:
                lines = f'"{REDIS_USERS_HEADING.strip()}" and "{REDIS_USERS_END.strip()}"'
                raise HostEnvironmentError(
                    f"{path} has no place for the users: add the lines {lines}"
                )

            definitions = self.define_redis_users(get_rules)
            users = "".join(f"user {definition}\n" for definition in definitions)
            new = before + heading + users + end + after
            return [] if new == old else [_write_atomically(path, new)]

    def issue_certificates(self) -> list[Path]:
        """Issue new TLS certificates to every service, Prometheus and the CLI, and return the files written.

        The CA is created on the first call and reused afterwards. Another CA's certificates are never replaced.
        """
        self._restrict_permissions()
        with self._lock():
            created: list[Path] = []
            ca_pem = self._get_or_create(created, TOOLS, CA_KEY_PAIR_FILE, create_ca())
            owners = (*self._system.services, PROMETHEUS, TOOLS)
            for owner in owners:
                self._check_certificates_are_generated(owner, ca_pem)

            for owner in owners:
                service = self._system.services.get(owner)
                host = service.host_name if service else owner
                names = [*dict.fromkeys((owner, host))]
                names += [f"{host}-{end}" for end in ("grpc", "admin", "2-admin")]

                files = (*issue_certificate(ca_pem, names), extract_ca_certificate(ca_pem))
                for name, text in zip((CERT_FILE, KEY_FILE, CA_FILE), files, strict=True):
                    created.append(_write_atomically(self._directory / owner / "tls" / name, text))

            return created

    async def create_databases(self) -> Mapping[str, DatabaseUrls]:
        """Create the roles and databases named in the services' URLs, and the read-only roles for the audit.

        Returns:
            The database URLs of each service, by service name.
        """
        logins = {name: self._read_login(name, "database_url") for name in self._system.services}
        owners = {name: self._read_login(owner_directory(name), OWNER_URL_FILE) for name in logins}

        admin_url = self._read(POSTGRES, ADMIN_URL_FILE)
        hint = f"correct {self._directory / POSTGRES / ADMIN_URL_FILE}"

        specs = [self._database_spec(name, login, owners[name]) for name, login in logins.items()]
        provisioned = await provision_databases(admin_url, specs, hint)
        owners = {name: owner for name, owner in owners.items() if provisioned[name].owner}
        await self._check_logins([*logins.values(), *owners.values()])

        readers = self._readonly_logins(logins)
        grantors = logins | owners
        roles = [
            ReadOnlyDatabaseRole(login.role, login.password, grantors[name].url)
            for name, login in readers
        ]
        await create_readonly_roles(admin_url, roles, hint)
        await self._check_logins(login for _, login in readers)

        return {
            name: DatabaseUrls(logins[name].url, owners[name].url if name in owners else "")
            for name in logins
        }

    def _restrict_permissions(self) -> None:
        """Create the secrets directory and make it accessible only to its owner.

        The files inside are world-readable so that containers can mount them, so this is their only protection.
        """
        with translate_write_errors(self._directory, DIRECTORY_HINT):
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        if not self._directory.stat().st_mode & GROUP_OTHER_PERMISSIONS:
            return

        expected = {
            *self._system.services,
            *map(owner_directory, self._system.services),
            *NON_SERVICE_OWNERS,
        }
        unexpected = {path.name for path in self._directory.iterdir()} - expected
        if unexpected:
            raise HostEnvironmentError(
                f"{self._directory} is accessible to other users and also contains {min(unexpected)}: "
                "use a dedicated directory for secrets"
            )

        self._directory.chmod(0o700)

    @contextmanager
    def _lock(self) -> Iterator[None]:
        """Lock the secrets directory, so that two processes cannot write passwords that do not match each other."""
        with translate_write_errors(self._directory, DIRECTORY_HINT):
            directory = os.open(self._directory, os.O_RDONLY)
        try:
            fcntl.flock(directory, fcntl.LOCK_EX)
            yield
        finally:
            os.close(directory)

    def _generate(self, postgres: str, redis: str) -> list[Path]:
        created: list[Path] = []
        admin_password = self._get_or_create(created, POSTGRES, "password", _generate_password())
        self._check_admin_password(admin_password)
        self._get_or_create(created, REDIS, REDIS_CONFIG_FILE, _new_redis_config())

        admin_url = f"postgresql://postgres:{quote(admin_password)}@{postgres}/postgres"
        admin_url = self._get_or_create(created, POSTGRES, ADMIN_URL_FILE, admin_url)
        tls_query = _extract_tls_query(admin_url)

        existing = next(self._directory.glob("*/redis_namespace"), None)
        namespace = self._read(existing.parent.name, existing.name) if existing else new_namespace()

        for generated in self._system.load_plugin().generate_secrets():
            created += self._store_together(generated)

        logins = {}
        for name, service in self._system.services.items():
            role = database_name(self._system.name, name)
            url = f"postgresql://{role}:{_generate_password()}@{postgres}/{role}{tls_query}"
            url = self._get_or_create(created, name, "database_url", url)
            logins[name] = self._parse_login(name, "database_url", url)

            owner_url = _build_owner_url(logins[name])
            self._get_or_create(created, owner_directory(name), OWNER_URL_FILE, owner_url)

            if service.uses_redis:
                created += self._add_redis_login(name, f"redis://{redis}/0", namespace)
                self._get_or_create(created, name, "redis_namespace", namespace)

        created += self._add_to_target(logins)
        created += self._add_peer_secrets()
        return created

    def _check_admin_password(self, password: str) -> None:
        """Refuse to put a trimmed password into the admin URL, because PostgreSQL's image does not trim it."""
        path = self._directory / POSTGRES / "password"
        admin_url_path = path.with_name(ADMIN_URL_FILE)
        if not admin_url_path.exists() and path.read_bytes().rstrip(b"\r\n") != password.encode():
            raise HostEnvironmentError(
                f"{path} has a byte order mark, white space or quotes around the password: remove them, or if "
                f"PostgreSQL already uses this file, write its URL into {admin_url_path}"
            )

    def _add_to_target(self, logins: Mapping[str, DatabaseLogin]) -> list[Path]:
        """Add the services that the CLI's target file does not list yet, and return its path if it was written."""
        path = self._directory / TOOLS / TARGET_FILE
        target = RemoteDeployment({})
        with translate_write_errors(path, DIRECTORY_HINT):
            if path.exists():
                self._read(TOOLS, TARGET_FILE)  # Raises if the file is empty or unreadable.
                target = RemoteDeployment.from_file(path)

        missing = {name: login for name, login in logins.items() if name not in target.services}
        if not missing:
            return []

        # The read-only role is the same in every database, so it has one password.
        urls = target.database_urls.values()
        readers = (self._parse_login(TOOLS, TARGET_FILE, url) for url in urls)
        passwords = (login.password for login in readers if login.role == READONLY_ROLE)
        password = next(passwords, _generate_password())

        for name, login in missing.items():
            target.services[name] = _address_in_deployment(self._system.services[name])
            url = build_database_url(login.url, login.database, READONLY_ROLE, password)
            target.database_urls.setdefault(name, url)

        return [_write_target(path, target)]

    def _add_peer_secrets(self) -> list[Path]:
        """Give every pair of gRPC peers a secret, keeping the existing ones, and return the files written."""
        paths = {name: self._directory / name / PEER_SECRETS_FILE for name in self._system.services}
        existing = {
            name: self._read_peer_secrets(name) for name, path in paths.items() if path.exists()
        }

        written = []
        for name, values in complete_peer_secrets(self._system, existing).items():
            if values != existing.get(name):
                text = msgspec.json.encode(values).decode()
                written.append(_write_atomically(paths[name], text))
        return written

    def _read_peer_secrets(self, service: str) -> dict[str, str]:
        try:
            return msgspec.json.decode(self._read(service, PEER_SECRETS_FILE), type=dict[str, str])
        except msgspec.MsgspecError:
            raise HostEnvironmentError(
                f"{self._directory / service / PEER_SECRETS_FILE} is not a JSON object of secrets by service name: "
                "restore it, or delete it to generate it again"
            ) from None

    def _add_redis_login(self, service: str, default_url: str, namespace: str) -> list[Path]:
        """Give a service's Redis URL its own user, unless it has a login, and return its path if it was written."""
        path = self._directory / service / "redis_url"
        url = self._read(service, "redis_url") if path.exists() else default_url
        if not is_parseable_url(url):
            raise HostEnvironmentError(f"{path}: the URL {MALFORMED_URL_MESSAGE}")

        parts = urlsplit(url)
        options = parse_qs(parts.query)
        if "@" in parts.netloc or any(key.endswith(("username", "password")) for key in options):
            return []

        user = RedisUser(user_name(namespace, service), _generate_password())
        return [_write_atomically(path, user.log_in(url))]

    def _read_redis_users(self) -> dict[str, RedisUser]:
        users = {}
        for name, service in self._system.services.items():
            if not service.uses_redis:
                continue
            url = urlsplit(self._read(name, "redis_url"))
            users[name] = RedisUser(unquote(url.username or "default"), unquote(url.password or ""))
        return users

    def _store_together(self, secrets: Secrets) -> list[Path]:
        """Write secrets that belong together, such as a key pair, unless they exist. Return the new files' paths.

        Raises:
            HostEnvironmentError: If only some of the files exist.
        """
        files = {
            self._directory / service / setting: value
            for service, values in secrets.items()
            for setting, value in values.items()
        }
        existing = [path for path in files if path.exists()]
        missing = [path for path in files if not path.exists()]
        if existing and missing:
            raise HostEnvironmentError(
                f"{existing[0]} exists, but {missing[0]}, which belongs to it, is missing: restore it, or delete both"
            )

        for path in existing:
            self._read(path.parent.name, path.name)  # Raises if the file is empty or unreadable.
        return [_write_atomically(path, files[path]) for path in missing]

    def _check_certificates_are_generated(self, owner: str, ca_pem: str) -> None:
        directory = self._directory / owner / "tls"
        found = {
            name: self._read(owner, f"tls/{name}")
            for name in (CERT_FILE, CA_FILE)
            if (directory / name).exists()
        }
        has_only_key = (directory / KEY_FILE).exists() and CERT_FILE not in found
        if has_only_key or not all(is_from_ca(pem, ca_pem) for pem in found.values()):
            raise HostEnvironmentError(
                f"{directory} has a certificate or key that this command did not issue: omit --tls, or move it away"
            )

    def _get_or_create(self, created: list[Path], owner: str, name: str, value: str) -> str:
        """Return the content of a secret file. If the file is missing, write `value` and add its path to `created`."""
        path = self._directory / owner / name
        with translate_write_errors(path, DIRECTORY_HINT):
            if path.exists():
                return self._read(owner, name)

        created.append(_write_atomically(path, value))
        return value

    def _read_login(self, directory: str, name: str) -> DatabaseLogin:
        return self._parse_login(directory, name, self._read(directory, name))

    def _database_spec(
        self, service: str, login: DatabaseLogin, owner: DatabaseLogin
    ) -> DatabaseSpec:
        if login.role != login.database:
            raise HostEnvironmentError(
                f"{login.path}: the role and the database must have the same name"
            )

        spec = DatabaseSpec(service, login.database, login.password, owner.password)
        if (owner.role, owner.database) != (spec.owner, spec.name):
            raise HostEnvironmentError(
                f"{owner.path}: the role must be {spec.owner}, and the database {spec.name}"
            )

        return spec

    def _readonly_logins(
        self, services: Mapping[str, DatabaseLogin]
    ) -> Sequence[tuple[str, DatabaseLogin]]:
        """Return the read-only database logins in the CLI's deployment file (`target.json`), with their services.

        A login that uses the role of the service or of the owner is left out.
        """
        self._read(TOOLS, TARGET_FILE)  # Raises if the file is empty or unreadable.
        urls = RemoteDeployment.from_file(self._directory / TOOLS / TARGET_FILE).database_urls
        readers = [
            (name, self._parse_login(TOOLS, TARGET_FILE, url))
            for name, url in urls.items()
            if name in services
        ]
        return [
            (name, login)
            for name, login in readers
            if login.role not in (services[name].role, owner_role(login.database))
        ]

    async def _check_logins(self, logins: Iterable[DatabaseLogin]) -> None:
        """Connect with each database login, and raise `HostEnvironmentError` for the first one that fails."""
        for login in logins:
            if not await can_connect(login.url, f"correct {login.path}"):
                raise HostEnvironmentError(
                    f"cannot log in with {login.path}, and the admin user in "
                    f"{self._directory / POSTGRES / ADMIN_URL_FILE} may not create roles: "
                    f"have a database administrator create the role {login.role} and its database"
                )

    def _parse_login(self, owner: str, name: str, url: str) -> DatabaseLogin:
        """Parse a database URL from a secret file.

        Raises:
            HostEnvironmentError: If the URL is malformed, or its role or database name would need quoting.
        """
        path = self._directory / owner / name
        if not is_parseable_url(url):
            raise HostEnvironmentError(f"{path}: the URL {MALFORMED_URL_MESSAGE}")

        parts = urlsplit(url)
        login = DatabaseLogin(
            path,
            url,
            unquote(parts.username or ""),
            unquote(parts.password or ""),
            parts.path.strip("/"),
        )
        if not all(map(IDENTIFIER_PATTERN.fullmatch, (login.role, login.database))):
            raise HostEnvironmentError(
                f"{path}: role and database names may contain only a-z, 0-9 and _"
            )

        return login

    def _read(self, owner: str, name: str) -> str:
        path = self._directory / owner / name
        try:
            text = remove_padding(read_text_file(path))
        except InvalidRequestError as error:
            raise HostEnvironmentError(error.message) from None
        except OSError as error:
            raise HostEnvironmentError(
                f"{path} cannot be read ({error.strerror}): create it with `dockyard secrets create {self._directory}`"
            ) from None

        if not text:
            raise HostEnvironmentError(
                f"{path} is empty: restore it, or delete it to generate a new one"
            )
        return text


def owner_directory(service: str) -> str:
    """Return the name of the directory that has the URL of the owner of a service's database."""
    return f"{service}-owner"


def _extract_tls_query(url: str) -> str:
    """Return a PostgreSQL URL's TLS options, such as `?sslmode=require`, or an empty string if it has none."""
    query = url.partition("?")[2]
    options = [option for option in query.split("&") if option.startswith(TLS_OPTIONS)]
    return "?" + "&".join(options) if options else ""


def _build_owner_url(login: DatabaseLogin) -> str:
    return build_database_url(
        login.url, login.database, owner_role(login.database), _generate_password()
    )


def _write_target(path: Path, target: RemoteDeployment) -> Path:
    content = {key: value for key, value in asdict(target).items() if value != ""}
    return _write_atomically(path, msgspec.json.encode(content).decode())


def _write_atomically(path: Path, text: str) -> Path:
    """Write a read-only file atomically, so that a crash never leaves a partial file, and return its path."""
    with translate_write_errors(path, DIRECTORY_HINT):
        if path.is_symlink():
            raise HostEnvironmentError(
                f"{path} must be written, but is a symbolic link: replace it with a file"
            )

        path.parent.mkdir(parents=True, exist_ok=True)
        temp_path = path.with_name(f".{path.name}.unfinished")
        temp_path.unlink(missing_ok=True)
        with temp_path.open("w") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())

        # World-readable, because containers run with their own user ids.
        temp_path.chmod(0o444)
        temp_path.replace(path)
    return path


def _new_redis_config() -> str:
    """Return a Redis configuration whose default user is an administrator, with a password that no service gets."""
    return f"requirepass {_generate_password()}\n{REDIS_USERS_HEADING}{REDIS_USERS_END}"


def _generate_password() -> str:
    return secrets.token_urlsafe(24)


def _address_in_deployment(service: ServiceSpec) -> ServiceAddress:
    """Return a service's address for the CLI's target file. It works only inside the deployment's network."""
    admin_url = f"http://{service.host_name}-admin:{service.admin_http_port}"
    return ServiceAddress(service.host_name, service.http_port, service.grpc_port, admin_url)
