"""The settings classes. Field descriptions are published in docs/reference/configuration.md."""

import logging
import re
from datetime import timedelta
from typing import Annotated, Any, Literal, Self

from pydantic import (
    Field,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    field_validator,
    model_validator,
)
from pydantic_core import PydanticCustomError
from pydantic_settings import (
    BaseSettings,
    ForceDecode,
    NoDecode,
    PydanticBaseSettingsSource,
    SettingsConfigDict,
)

from dockyard.network import addresses
from dockyard.network.urls import MALFORMED_URL_MESSAGE, is_parseable_url, is_secure_url
from dockyard.request.memory_budget import DEFAULT_REQUEST_MEMORY_MIB
from dockyard.settings.sources import (
    SecretFileAndUnknownVariableSource,
    UnusableSecretFile,
    VariableSource,
)
from dockyard.settings.values import (
    EnvironmentText,
    read_value,
    restore_line_breaks,
    split_list,
)
from dockyard.timeouts import Timeouts

# With the default timeouts, a statement waits 4 seconds for a lock.
LOCK_TIMEOUT_RATIO = 8 / 9
# The driver in a SQLAlchemy URL, such as `+psycopg`, is ignored.
DATABASE_URL_PATTERN = r"(?i)^postgres(ql)?(\+\w+)?://"
# Only public-key algorithms: with a symmetric one, the issuer's public key could be used to sign tokens.
_ALGORITHMS = "RS256 RS384 RS512 PS256 PS384 PS512 ES256 ES384 ES512 EdDSA Ed25519"
_PEER_SECRET = r"\s*[A-Za-z0-9_+/=-]{32,256}\s*"
_URL_SCHEME = re.compile(r"^[\w+]+://")


class Settings(BaseSettings):
    """Base class of all settings. Each service's class sets its own `env_prefix`."""

    model_config = SettingsConfigDict(
        env_prefix="DOCKYARD_SERVICE_",
        env_file_encoding="utf-8-sig",
        frozen=True,
        extra="forbid",
        hide_input_in_errors=True,
    )

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,
        file_secret_settings: PydanticBaseSettingsSource,
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Return the default pydantic-settings sources plus one for secret files (`_FILE`) and unknown variables."""
        return (
            init_settings,
            SecretFileAndUnknownVariableSource(settings_cls),
            VariableSource(settings_cls),
            dotenv_settings,
            file_secret_settings,
        )

    @field_validator("*", mode="wrap")
    @classmethod
    def _read_as_typed(
        cls, value: object, validate: ValidatorFunctionWrapHandler, info: ValidationInfo
    ) -> object:
        if isinstance(value, UnusableSecretFile):
            raise PydanticCustomError("unusable_file", "{reason}", {"reason": value.reason})
        if not isinstance(value, str):
            return validate(value)

        name = str(info.field_name)
        field = cls.model_fields[name]
        if NoDecode in field.metadata:
            return validate(str(value) if isinstance(value, EnvironmentText) else value)

        may_be_key = cls._is_own_setting(name) and ForceDecode not in field.metadata
        return read_value(value, field, validate, may_be_key=may_be_key)

    @classmethod
    def _is_own_setting(cls, _name: str) -> bool:
        """Return whether an application has added a field. None of the framework's protects stored data."""
        return False


class DatabaseSettings(Settings):
    """A settings class with only the place of the service's data."""

    database_url: str = Field(
        min_length=1,
        repr=False,
        description="libpq URL of the service's own database, `postgresql://…`. See"
        " [PostgreSQL](../operate/postgresql.md).",
    )

    @field_validator("database_url", "database_owner_url", check_fields=False)
    @classmethod
    def _check_database_url(cls, url: str) -> str:
        if url and not re.match(DATABASE_URL_PATTERN, url):
            raise ValueError("must have the form postgresql://USER:PASSWORD@HOST:PORT/NAME")
        if not is_parseable_url(url):
            raise ValueError(MALFORMED_URL_MESSAGE)
        return url


class MigrationSettings(DatabaseSettings):
    """The settings of `python -m dockyard PACKAGE migrate`. A service itself does not start with the owner's URL."""

    database_owner_url: str = Field(default="", repr=False)

    @model_validator(mode="before")
    @classmethod
    def _ignore_missing_file(cls, values: dict[str, Any]) -> dict[str, Any]:
        """Accept an optional Kubernetes Secret that does not exist, as in a deployment with only one role."""
        url = values.get("database_owner_url")
        if isinstance(url, UnusableSecretFile) and url.is_missing:
            del values["database_owner_url"]
        return values


class AuthSettings(Settings):
    """The settings for verifying access tokens, which the services and the console share."""

    auth_issuer: str = Field(
        default="",
        description="URL of the OpenID Connect provider, as in the tokens' `iss` claim. Required unless there"
        " is a development key, or the service has only its own authentication. See"
        " [Authentication](../operate/authentication.md).",
    )
    auth_development_key: str = Field(
        default="",
        description="For development only: the public key, in PEM format, of the tokens from `dockyard token`. A"
        " service with `AUTH_ISSUER` refuses to start with it.",
    )
    auth_audience: str = Field(
        default="dockyard",
        min_length=1,
        description="Audiences, separated by commas or spaces. A token must name one of them.",
    )
    auth_audience_claim: Literal["aud", "client_id"] = Field(
        default="aud",
        description="The claim that holds a token's audience. If this is `client_id`, list the"
        " allowed clients in `AUTH_AUDIENCE`. Tokens with an `aud` claim are then refused, which"
        " keeps ID tokens out.",
    )
    auth_jwks_url: str = Field(
        default="",
        description="URL of the issuer's keys. If empty, it is read from the issuer's discovery document.",
    )
    auth_algorithms: str = Field(
        default="RS256,ES256",
        min_length=1,
        description="Comma-separated signature algorithms that are accepted. Only public-key algorithms are allowed.",
    )
    auth_token_types: str = Field(
        default="at+jwt",
        min_length=1,
        description="Comma-separated values that a token's `typ` header may have. Many providers use `JWT`. The value"
        " `none` accepts a token without that header.",
    )
    auth_subject_claim: str = Field(
        default="sub", min_length=1, description="The claim with the user's id."
    )
    auth_scope_claim: str = Field(
        default="scope",
        min_length=1,
        description="The claim with the scopes, as a list or separated by spaces. A path such as `realm_access.roles`"
        " selects a nested claim.",
    )

    @field_validator("auth_issuer", "auth_jwks_url")
    @classmethod
    def _require_secure_issuer(cls, url: str) -> str:
        is_one_url = url.isprintable() and " " not in url
        if url and not (is_one_url and is_secure_url(url)):
            raise PydanticCustomError(
                "auth_issuer", "must be the https URL of your identity provider"
            )
        return url

    @field_validator("auth_issuer")
    @classmethod
    def _remove_discovery_path(cls, url: str) -> str:
        return url.partition("/.well-known/")[0]

    @field_validator("auth_audience", "auth_token_types")
    @classmethod
    def _join_names(cls, text: str) -> str:
        # Quotes remain if the name between them has a space.
        names = ",".join(split_list(text))
        if not names or re.search("[\"']", names):
            raise ValueError("must list one or more names without spaces, separated by commas")
        return names

    @field_validator("auth_algorithms")
    @classmethod
    def _spell_algorithms(cls, text: str) -> str:
        spellings = {name.lower(): name for name in _ALGORITHMS.split()}
        names = split_list(text.lower())
        if not names or not all(name in spellings for name in names):
            raise ValueError(f"must list one or more of {_ALGORITHMS}")
        return ",".join(spellings[name] for name in names)

    @field_validator("auth_development_key")
    @classmethod
    def _refuse_with_issuer(cls, key: str, info: ValidationInfo) -> str:
        if key and info.data.get("auth_issuer"):
            raise PydanticCustomError(
                "development_key", "not allowed together with AUTH_ISSUER; remove it"
            )
        return restore_line_breaks(key)


class ServiceSettings(AuthSettings, DatabaseSettings):
    """The framework's settings: ports, database, Redis, TLS, logging, shutdown, retention and coordination."""

    redis_url: str = Field(
        default="",
        repr=False,
        description="URL of the Redis message broker. If empty, the service publishes and consumes no events.",
    )
    redis_namespace: str = Field(
        default="",
        pattern=r"^[A-Za-z0-9._-]{0,64}$",
        validate_default=True,
        description="Prefix of all Redis keys, required with `REDIS_URL`. Must be the same in all services of one"
        " installation, and differ from that of any other installation on the same Redis.",
    )
    host: str = Field(
        default="127.0.0.1", description="Address to listen on. `::` listens on all interfaces."
    )
    http_port: int = Field(
        ge=1, le=65535, description="Port of the REST API, its documentation and the health checks."
    )
    grpc_port: int = Field(
        default=0, ge=0, le=65535, description="Port of the gRPC API. 0 disables it."
    )
    admin_http_port: int = Field(
        ge=1,
        le=65535,
        description="Port of `/metrics` and the admin REST API. Do not expose it to clients.",
    )
    internal_grpc_port: int = Field(
        default=0,
        ge=0,
        le=65535,
        description="Port of the gRPC API for other services, such as saga commands. Do not expose it to clients. 0"
        " disables it.",
    )
    allowed_hosts: str = Field(
        default="localhost,127.0.0.1,[::1]",
        min_length=1,
        description="Comma-separated host names that an HTTP request's `Host` header may have, with any port."
        " `*.example.com` matches subdomains. Health checks and `/metrics` accept any host.",
    )
    root_path: str = Field(
        default="",
        description="Path prefix that a proxy strips before it forwards to the REST API, such as `/api`.",
    )
    forwarded_allow_ips: str = Field(
        default="127.0.0.1",
        description="Comma-separated addresses or networks of the proxies whose `X-Forwarded-For` and"
        " `X-Forwarded-Proto` are trusted.",
    )
    cors_origins: str = Field(
        default="",
        description="Comma-separated origins that may call the REST API and open WebSockets from a browser, such as"
        " `https://app.example`. If empty, CORS is disabled.",
    )
    cors_allow_credentials: bool = Field(
        default=False,
        description="Let the pages of `CORS_ORIGINS` send cookies. Not allowed with the origin `*`.",
    )
    rate_limit_per_10s: int = Field(
        default=300,
        ge=1,
        le=100_000,
        description="Default rate limit: how many requests one user may send in ten seconds to one"
        " route or gRPC method of one replica. Routes and methods that require a scope allow ten"
        " times as many. A route's own rate limit replaces this default.",
    )
    http_body_timeout_seconds: float = Field(
        default=30,
        gt=0,
        le=3600,
        description="How long a client may take to send a request body. Each 64 KiB of the body"
        " adds one second. A client also has this long to accept each part of a streamed response,"
        " and each WebSocket message.",
    )
    http_keep_alive_seconds: int = Field(
        default=75,
        ge=1,
        le=86_400,
        description="How long an HTTP connection may be idle between two requests. Make it longer"
        " than the idle timeout of the proxy in front, which could otherwise send a request on a"
        " connection that is being closed.",
    )
    request_memory_mib: int = Field(
        default=DEFAULT_REQUEST_MEMORY_MIB,
        ge=8,
        le=65_536,
        description="The memory that REST requests in flight may hold. WebSockets, waiting HTTP"
        " connections and users' gRPC calls each have a separate budget of this size, and gRPC"
        " calls from other services get three times as much. Raise it, together with the"
        " container's limit, for more concurrent requests or for more than five replicas of a"
        " calling service.",
    )
    http_parser: Literal["h11", "httptools"] = Field(
        default="h11",
        description="HTTP parser of the REST API. `httptools` needs less CPU but accepts headers of any size: use it"
        " only behind a proxy that limits them.",
    )
    tls_directory: str = Field(
        default="",
        description="Directory with `tls.crt`, `tls.key` and `ca.crt`. Enables mutual TLS (mTLS) on the gRPC and admin"
        " ports.",
    )
    log_level: str = Field(
        default="INFO",
        min_length=1,
        description="`DEBUG`, `INFO`, `WARNING`, `ERROR` or `CRITICAL`.",
    )
    database_pool_size: int = Field(
        default=8,
        ge=1,
        le=100,
        description="Size of the main connection pool. A replica opens up to 9 more.",
    )
    handler_timeout_seconds: float = Field(
        default=4.5,
        gt=0,
        le=3600,
        description="How long a handler without its own `timeout_seconds` may run, apart from its"
        " waits for locks. The default is below a saga step's timeout, so that the coordinator"
        " learns of the failure. The lock timeout is 8/9 of this value or of the statement timeout,"
        " whichever is lower: 4 seconds by default.",
    )
    database_statement_timeout_seconds: float = Field(
        default=10, gt=0, le=3600, description="How long one SQL statement may run."
    )
    database_idle_transaction_timeout_seconds: float = Field(
        default=3,
        ge=0.1,
        le=3600,
        description="How long a transaction may be idle before PostgreSQL ends it, which releases"
        " the locks of a frozen replica. A slow handler is not affected, unless code blocks the"
        " event loop for this long.",
    )
    shutdown_delay_seconds: float = Field(
        default=0,
        ge=0,
        le=300,
        description="How long a stopping process keeps serving while `/readyz` returns 503, so that load balancers"
        " can remove it.",
    )
    drain_seconds: float = Field(
        default=10.0,
        gt=0,
        le=300,
        description="How long a stopping process waits for work in flight to finish. If it still runs three seconds"
        " later, it logs what hangs and exits with 1.",
    )
    reuse_port: bool = Field(
        default=False,
        description="Let a new process bind the same ports before this one stops, for restarts without downtime.",
    )
    peers: dict[str, str] = Field(
        default={},
        description="The services that this one calls, as a JSON object from name to the `host:port` of its"
        " internal gRPC port, to an HTTP URL, or to the `grpcs://` or `grpc://` URL of an outside gRPC server.",
    )
    follows: dict[str, str] = Field(
        default={},
        description="The services whose topics' histories this one projects, as a JSON object from name to the"
        " `host:port` of its internal gRPC port.",
    )
    peer_secrets: dict[
        str, Annotated[str, Field(pattern=rf"^{_PEER_SECRET}(,{_PEER_SECRET})*$")]
    ] = Field(
        default={},
        repr=False,
        description="The secret that this service shares with each gRPC peer, publisher of a history and reader, as a"
        " JSON object by name. Not used with mTLS."
        " To rotate one, list several with commas: the first is sent, and all are accepted.",
    )
    callers: list[str] = Field(
        default=[],
        description="Comma-separated names of the services that may send commands to this one and call its"
        " internal gRPC methods.",
    )
    idempotency_key_retention_days: float = Field(
        default=7,
        gt=0,
        le=3650,
        description="How long an `Idempotency-Key` is stored. During this time, a duplicate request has no effect.",
    )

    # Coordinators and participants.
    transaction_history_retention_days: float = Field(
        default=90,
        gt=0,
        le=3650,
        description="How long the timeline and deduplication records of a finished distributed"
        " transaction are stored. Must be the same in all services. Records are never purged while"
        " their transaction is unfinished.",
    )
    recovery_min_age_seconds: float = Field(
        default=10.0,
        ge=0,
        le=3600,
        description="How long an outside call stays unfinished, after a failure or a crash, before"
        " background recovery starts to repeat it.",
    )
    recovery_interval_seconds: float = Field(
        default=5.0,
        gt=0,
        le=600,
        description="The first retry delay after a recovery attempt of an outside call fails."
        " `RECOVERY_MIN_AGE_SECONDS` is used instead if it is lower. Also how often a coordinator"
        " looks for parked sagas that are marked to be resumed.",
    )
    call_park_after_seconds: float = Field(
        default=300.0,
        ge=0,
        le=86_400,
        description="How long a failing call to an outside system is retried before it is parked"
        " for an operator. The same limit applies to confirming or cancelling an expired hold."
        " During an outage, a call is parked only if its idempotency key expires.",
    )

    # Coordinators.
    lease_seconds: float = Field(
        default=4,
        ge=1,
        le=60,
        description="How long a replica's lease lasts without a renewal. When the lease expires,"
        " other replicas take over the replica's sagas.",
    )
    max_sagas_in_flight: int = Field(
        default=2000,
        ge=1,
        le=100_000,
        description="The most sagas of one kind that a replica runs at once, whatever their `max_concurrency`.",
    )
    audit_trail_timeout_seconds: float = Field(
        default=0.5,
        gt=0,
        le=60,
        description="How long a timeline waits for each participant's records.",
    )

    # Participants.
    hold_timeout_seconds: float = Field(
        default=60,
        gt=0,
        le=86_400,
        description="How long a TCC hold lasts before the service asks the coordinator for the outcome. The"
        " `hold_timeout` of `Saga.as_tcc` overrides it.",
    )
    prepared_tx_resolve_after_seconds: float = Field(
        default=30,
        ge=0,
        le=86_400,
        description="How long a two-phase transaction stays prepared before the service asks the coordinator for the"
        " outcome.",
    )
    batch_response_timeout_seconds: float = Field(
        default=0.25,
        gt=0,
        le=10,
        description="How long a slow command may delay the results of the other commands in its batch.",
    )

    # Development and tests.
    # `timeouts` applies this to the framework's timeouts. The settings cannot know those that an application declares
    # for a handler, step, call, job, choreography or HTTP client, so it is also applied where each of them is read.
    breakpoint_seconds: float = Field(
        default=0,
        ge=0,
        le=86_400,
        description="For development only: time that is added to the timeouts that a process at a breakpoint would"
        " exceed. `dockyard dev --except` sets it. Requires `AUTH_DEVELOPMENT_KEY` and the `HOST` 127.0.0.1.",
    )
    abandon_changed_sagas: bool = Field(
        default=False,
        description="For development only: at startup, close the unfinished sagas whose steps were changed or removed,"
        " without compensation. `dockyard dev --abandon-sagas` sets it. Requires `AUTH_DEVELOPMENT_KEY` and the `HOST`"
        " 127.0.0.1.",
    )
    failpoint: str = Field(
        default="",
        description="For tests only: the failpoint at which the process kills itself with SIGKILL. Requires"
        " `AUTH_DEVELOPMENT_KEY` and the `HOST` 127.0.0.1.",
    )
    group_commit_timeout_seconds: float = Field(
        default=1,
        gt=0,
        le=60,
        description="For tests only: the planned duration of a group, and how long one of its invocations may wait."
        " Raise it, so that a slow machine does not split groups. Requires `AUTH_DEVELOPMENT_KEY` and the `HOST`"
        " 127.0.0.1.",
    )

    @classmethod
    def _is_own_setting(cls, name: str) -> bool:
        return name not in ServiceSettings.model_fields

    @field_validator("redis_url")
    @classmethod
    def _check_redis_url(cls, text: str) -> str:
        url = _URL_SCHEME.sub(lambda scheme: scheme[0].lower(), text)
        if url and not re.match(r"(rediss?(\+sentinel)?|unix)://", url):
            raise ValueError("must start with redis://, rediss://, redis+sentinel:// or unix://")
        if not is_parseable_url(url):
            raise ValueError(MALFORMED_URL_MESSAGE)
        return url

    @field_validator("host")
    @classmethod
    def _spell_host(cls, text: str) -> str:
        return addresses.to_listen_address(text)

    @field_validator("allowed_hosts")
    @classmethod
    def _spell_allowed_hosts(cls, text: str) -> str:
        hosts = [host for item in split_list(text) for host in addresses.to_allowed_hosts(item)]
        if not hosts:
            raise ValueError("must list one or more host names, such as api.example")
        return ",".join(hosts)

    @field_validator("root_path")
    @classmethod
    def _spell_root_path(cls, text: str) -> str:
        path = f"/{text.removeprefix('/')}".removesuffix("/")
        if not re.fullmatch(r"(/[A-Za-z0-9._~-]+)*", path):
            raise ValueError("must be a path such as /api, of letters, digits and . _ ~ -")
        return path

    @field_validator("forwarded_allow_ips")
    @classmethod
    def _spell_proxies(cls, text: str) -> str:
        return addresses.to_trusted_proxies(split_list(text))

    @field_validator("cors_origins")
    @classmethod
    def _spell_origins(cls, text: str) -> str:
        return ",".join(map(addresses.to_origin, split_list(text)))

    @field_validator("log_level")
    @classmethod
    def _spell_log_level(cls, text: str) -> str:
        level = logging.getLevelNamesMapping().get(text.upper())
        if not level:
            raise ValueError("must be DEBUG, INFO, WARNING, ERROR or CRITICAL")
        return logging.getLevelName(level)

    @field_validator("peers", "follows")
    @classmethod
    def _spell_peers(cls, peers: dict[str, str]) -> dict[str, str]:
        return {
            name: addresses.to_peer_address(name, address.strip())
            for name, address in peers.items()
        }

    @field_validator("callers")
    @classmethod
    def _split_callers(cls, callers: list[str]) -> list[str]:
        names = split_list(",".join(callers))
        if not all(re.fullmatch(r"[\w.-]+", name) for name in names):
            raise ValueError("must list names of services, such as order,cart")
        return names

    @field_validator("redis_namespace")
    @classmethod
    def _require_with_redis_url(cls, namespace: str, info: ValidationInfo) -> str:
        # There is no default: two installations that shared it would execute each other's commands.
        if info.data.get("redis_url") and not namespace:
            raise PydanticCustomError(
                "redis_namespace", "required with a Redis URL; name this installation"
            )
        return namespace

    @field_validator("cors_allow_credentials")
    @classmethod
    def _refuse_with_any_origin(cls, is_allowed: bool, info: ValidationInfo) -> bool:
        if is_allowed and "*" in split_list(info.data.get("cors_origins", "")):
            raise PydanticCustomError(
                "cors", "any site could act as its visitors; replace `*` in CORS_ORIGINS"
            )
        return is_allowed

    @model_validator(mode="after")
    def _refuse_outside_development(self) -> Self:
        # In production, a frozen process would keep its locks for hours, and an abandoned saga would lose money.
        development_only = (
            "breakpoint_seconds",
            "abandon_changed_sagas",
            "failpoint",
            "group_commit_timeout_seconds",
        )
        variables = [
            self.model_config["env_prefix"] + name.upper()
            for name in development_only
            # Not the default of this instance's class, which a subclass may have changed.
            if getattr(self, name) != ServiceSettings.model_fields[name].default
        ]

        if variables and not (self.auth_development_key and self.host == "127.0.0.1"):
            raise PydanticCustomError(
                "development_only",
                "{variables}: allowed only with AUTH_DEVELOPMENT_KEY and the HOST 127.0.0.1; restore the default",
                {"variables": ", ".join(variables)},
            )
        return self

    @property
    def timeouts(self) -> Timeouts:
        """The framework's timeouts, extended by `breakpoint_seconds`.

        The fields keep their configured values, so a copy is not extended twice, and poll intervals stay short.
        """
        timeouts = Timeouts(
            idle_transaction_seconds=self.database_idle_transaction_timeout_seconds,
            group_commit_seconds=self.group_commit_timeout_seconds,
            hold_seconds=self.hold_timeout_seconds,
            prepared_transaction_seconds=self.prepared_tx_resolve_after_seconds,
            # Extended here and below, because a pause can begin when part of the lease has passed.
            lease_seconds=self.lease_seconds + self.breakpoint_seconds,
        )
        if self.breakpoint_seconds:
            return timeouts.extended_by(self.breakpoint_seconds)
        return timeouts

    @property
    def database_lock_timeout_seconds(self) -> float:
        """The lock timeout. It expires first, so that a handler is not blamed for a locked row."""
        shortest = min(self.handler_timeout_seconds, self.database_statement_timeout_seconds)
        return LOCK_TIMEOUT_RATIO * shortest

    @property
    def hold_resolve_interval_seconds(self) -> float:
        """The interval between checks for expired holds: a second, or less if holds expire within two."""
        shortest = min(self.hold_timeout_seconds, self.prepared_tx_resolve_after_seconds)
        return min(max(shortest / 2, 0.1), 1)

    @property
    def purge_interval_seconds(self) -> float:
        """The interval between purges of expired records: a minute, or less if records expire within minutes."""
        retention_seconds = timedelta(days=self.idempotency_key_retention_days).total_seconds()
        return min(max(retention_seconds / 20, 0.5), 60)
