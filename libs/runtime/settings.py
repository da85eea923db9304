"""Settings: complete, or the process does not start and one message says everything that is wrong.

One frozen class a service, read once in `main` from variables with the service's prefix, or from the file that
NAME_FILE names, as container platforms hand over secrets; an unknown one is refused,
because a misspelt setting that is silently ignored is worse than a process that does not start. Each field's
description is what docs/configuration.md says of it.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import TypeVar

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator
from pydantic_core import PydanticCustomError

from libs.runtime.connections import Connections
from libs.runtime.server_urls import WRITE_IT_SO, can_be_taken_apart

# More than any secret has.
FILE_LETTERS_MAX = 65_536

S = TypeVar("S", bound="Settings")


class SettingsInvalid(Exception):
    """Every problem with the settings, one a line; never a value, because a value may be a secret."""


class Settings(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", hide_input_in_errors=True)


class DatabaseSettings(Settings):
    """What a migration needs; the service's other settings may be there or not."""

    model_config = ConfigDict(extra="ignore")

    database_url: str = Field(
        pattern=r"^postgresql://", repr=False, description="URL of the service's own database, `postgresql://…`."
    )

    @field_validator("database_url", "redis_url", check_fields=False)
    @classmethod
    def _can_be_taken_apart(cls, url: str) -> str:
        if not can_be_taken_apart(url):
            raise PydanticCustomError("server_url", WRITE_IT_SO)
        return url


class ServiceSettings(DatabaseSettings):
    """What every service needs."""

    model_config = ConfigDict(extra="forbid")

    redis_url: str = Field(
        default="",
        pattern=r"^(rediss?://.*)?$",
        repr=False,
        description="URL of the Redis message broker. If empty, the service publishes and consumes no events.",
    )
    host: str = Field(default="127.0.0.1", description="Address to listen on. `::` listens on all interfaces.")
    http_port: int = Field(ge=1, le=65535, description="Port of the REST API, its documentation and the health checks.")
    grpc_port: int = Field(default=0, ge=0, le=65535, description="Port of the gRPC API. 0 disables it.")
    admin_http_port: int = Field(
        ge=1, le=65535, description="Port of `/metrics` and the admin REST API. Do not expose it to clients."
    )
    admin_grpc_port: int = Field(default=0, ge=0, le=65535, description="Port of the admin gRPC API. 0 disables it.")
    tls_directory: str = Field(
        default="",
        description="Directory with `tls.crt`, `tls.key` and `ca.crt`. Enables mutual TLS on the gRPC and admin ports.",
    )
    log_level: str = Field(
        default="INFO", pattern="^(DEBUG|INFO|WARNING|ERROR)$", description="`DEBUG`, `INFO`, `WARNING` or `ERROR`."
    )
    database_pool_size: int = Field(default=8, ge=1, le=100, description="Size of the database connection pool.")
    leave_seconds: float = Field(
        default=0,
        ge=0,
        le=300,
        description="How long a stopping process keeps serving while `/readyz` returns 503, so that load balancers"
        " can remove it.",
    )
    drain_seconds: float = Field(
        default=10.0, gt=0, le=300, description="How long a stopping process waits for work in flight to finish."
    )
    shares_ports: bool = Field(
        default=False,
        description="Let a new process bind the same ports before this one stops, for restarts without downtime.",
    )
    failpoint: str = Field(
        default="", description="For tests only: the named point in the code at which the process kills itself."
    )

    @property
    def connections(self) -> Connections:
        """Those of callers over gRPC."""
        return Connections.of(self.leave_seconds, shares_port=self.shares_ports)


class KeepingSettings(ServiceSettings):
    """What every service needs that remembers for a while how something was done."""

    keys_kept_days: float = Field(
        default=7,
        gt=0,
        le=3650,
        description="How long an `Idempotency-Key` is stored. Until then, repeating the request has no effect.",
    )
    trails_kept_days: float = Field(
        default=90,
        gt=0,
        le=3650,
        description="How long the timeline and deduplication records of a finished order are stored. Must be longer"
        " than any order takes, and the same in all services.",
    )
    purge_every_seconds: float = Field(
        default=60, gt=0, le=86_400, description="Interval between purges of expired records."
    )


class ParticipantSettings(KeepingSettings):
    """What every service needs that holds something for an order until the order is decided."""

    coordinator_address: str = Field(
        default="",
        description="`host:port` of the order service's gRPC API. If empty, expired holds are not resolved and the"
        " records of finished orders are not purged.",
    )
    hold_lease_seconds: float = Field(
        default=60,
        gt=0,
        le=86_400,
        description="How long a TCC hold lasts before the service asks the coordinator for the outcome. A command can"
        " override it.",
    )
    prepared_patience_seconds: float = Field(
        default=30,
        ge=0,
        le=86_400,
        description="How long a two-phase transaction stays prepared before the service asks the coordinator for the"
        " outcome.",
    )
    inquiry_every_seconds: float = Field(
        default=1, gt=0, le=600, description="Interval between checks for expired holds and prepared transactions."
    )


def load(cls: type[S], prefix: str, environ: Mapping[str, str]) -> S:
    """The settings from PREFIX_FIELD variables, or the files that PREFIX_FIELD_FILE name. Raises SettingsInvalid."""
    given = {name.removeprefix(prefix).lower(): value for name, value in environ.items() if name.startswith(prefix)}
    problems: dict[str, str] = {}
    for field in cls.model_fields:
        if (path := given.pop(f"{field}_file", None)) is not None:
            try:
                given[field] = _from_file(path, field in given)
            except ValueError as error:
                problems[field] = f"{prefix}{field.upper()}_FILE: {error}"
    try:
        settings = cls.model_validate(given)
        if not problems:
            return settings
    except ValidationError as error:
        for one in error.errors():
            field = str(one["loc"][0]) if one["loc"] else ""
            problems.setdefault(field, _problem(prefix, field, one["type"], one["msg"]))
    raise SettingsInvalid("settings are not usable:\n  " + "\n  ".join(problems.values()))


def _from_file(path: str, is_given: bool) -> str:
    """What a file says, without the end of its last line. Raises ValueError."""
    if is_given:
        raise ValueError("the setting itself is given as well; remove one of them")
    try:
        with Path(path).open(encoding="utf-8") as file:
            value = file.read(FILE_LETTERS_MAX + 1)
    except OSError as error:
        raise ValueError(f"{path} cannot be read ({error.strerror})") from None
    except UnicodeDecodeError:
        raise ValueError(f"{path} is no text") from None
    if len(value) > FILE_LETTERS_MAX:
        raise ValueError(f"{path} is longer than any setting")
    return value.rstrip("\r\n")


def _problem(prefix: str, field: str, kind: str, message: str) -> str:
    name = f"{prefix}{field.upper()}"
    match kind:
        case "extra_forbidden":
            return f"{name} is not a setting of this service; remove it or correct its name"
        case "missing":
            return f"{name} is missing; set it"
        case _:
            return f"{name}: {message}"
