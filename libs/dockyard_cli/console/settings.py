"""The console's settings, read from `DOCKYARD_CONSOLE_*` environment variables."""

import re
from typing import Annotated
from urllib.parse import urlsplit

from pydantic import AfterValidator, BeforeValidator, Field, ValidationInfo, field_validator
from pydantic_core import PydanticCustomError
from pydantic_settings import SettingsConfigDict

from dockyard.network.urls import is_secure_url
from dockyard.settings import AuthSettings, split_list
from dockyard_cli.user_input import parse_base_url

_ORIGIN = r"https?://[A-Za-z0-9.-]+(:\d{1,5})?"


def _check_optional_url(text: str) -> str:
    url = parse_base_url(text)
    if url and not re.fullmatch(rf"{_ORIGIN}(/[A-Za-z0-9._~-]+)*", url):
        raise PydanticCustomError("url", "must be a URL such as https://ops.example/console")
    return url


def _check_origin(text: str) -> str:
    url = parse_base_url(text)
    if not re.fullmatch(_ORIGIN, url):
        raise PydanticCustomError(
            "url", "must be a URL without a path, such as http://trips-admin:8221"
        )
    return url


def _to_list(value: object) -> object:
    return split_list(value) if isinstance(value, str) else value


_OptionalUrl = Annotated[str, AfterValidator(_check_optional_url)]
_Origins = Annotated[list[Annotated[str, AfterValidator(_check_origin)]], BeforeValidator(_to_list)]


class ConsoleSettings(AuthSettings):
    """The console's address, the services that it shows, and its OpenID Connect client."""

    model_config = SettingsConfigDict(env_prefix="DOCKYARD_CONSOLE_")

    host: str = Field(default="127.0.0.1", description="Address to listen on.")
    port: int = Field(default=8100, ge=1, le=65535, description="Port to listen on.")
    url: _OptionalUrl = Field(
        default="",
        description="The URL at which users open the console, such as `https://ops.example/console`. Its host is"
        " accepted in addition to localhost, and its path prefixes every link. A proxy may strip the path or keep it.",
    )
    admin_urls: dict[str, _Origins] = Field(
        default={},
        description="The admin APIs of a deployment, as a JSON object from service name to a list of URLs. Every"
        " address that a URL's host resolves to counts as a replica. If this is empty, the"
        " console shows the platform that the option `--home` selects.",
    )
    public_urls: dict[str, _OptionalUrl] = Field(
        default={},
        description="The URLs at which users open the services, as a JSON object by service name. The graph links to"
        " their API documentation. A local instance needs no value.",
    )
    client_id: str = Field(
        default="",
        description="The console's client at the provider in `AUTH_ISSUER`. If empty, users sign in with a token.",
    )
    client_secret: str = Field(
        default="", repr=False, description="The client's secret, unless it is a public client."
    )
    scopes: str = Field(
        default="openid",
        description="The scopes to request at sign-in, separated by spaces.",
    )
    jaeger_url: _OptionalUrl = Field(default="", description="The URL at which users open Jaeger.")

    @field_validator("scopes")
    @classmethod
    def _join_scopes(cls, text: str) -> str:
        return " ".join(split_list(text))

    @field_validator("client_id")
    @classmethod
    def _check_client(cls, client_id: str, info: ValidationInfo) -> str:
        issuer = info.data.get("auth_issuer")
        url = info.data.get("url", "")
        if client_id and not (issuer and is_secure_url(url)):
            raise PydanticCustomError(
                "client_id", "requires AUTH_ISSUER, and the console's https address in URL"
            )

        return client_id

    @property
    def root_path(self) -> str:
        """The path prefix of all pages, such as `/console`, or an empty string."""
        return urlsplit(self.url).path

    @property
    def allowed_hosts(self) -> list[str]:
        """The names that a request's `Host` header may have."""
        return [*filter(None, ("localhost", "127.0.0.1", urlsplit(self.url).hostname))]
