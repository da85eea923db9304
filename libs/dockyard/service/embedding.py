"""A service inside an application that has its own server, such as an existing FastAPI app. See ADR 81.

The application owns the process: its signals, its logging, its garbage collector and its public port. The service adds
its background tasks, and the admin and gRPC ports, which all of the server's workers share.
"""

import logging
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import ExitStack, asynccontextmanager, contextmanager
from typing import Annotated, Any, TypeVar

from opentelemetry import trace
from pydantic import AnyUrl, Field, PostgresDsn, create_model
from sqlalchemy import URL

from dockyard.http.server import HttpServer
from dockyard.runtime import failpoints
from dockyard.runtime.settings import ServiceSettings, load_settings
from dockyard.runtime.sockets import bind_http
from dockyard.service.serve import ServiceComponents, create_admin_options, run_components
from dockyard.telemetry.logs import create_json_handler
from dockyard.telemetry.tracer_provider import create_tracer_provider, is_exporter_configured

S = TypeVar("S", bound=ServiceSettings)

# The application may have tables with the same names as the framework's. A port of 0 is not served.
DEFAULTS = {"database_schema": "dockyard", "http_port": 0, "admin_http_port": 0, "reuse_port": True}


def with_embedded_defaults(settings: type[S]) -> type[S]:
    """Return a subclass of a settings class with `DEFAULTS`, except those for which it has a default of its own."""
    fields: dict[str, Any] = {}
    for name, default in DEFAULTS.items():
        field = settings.model_fields[name]
        if field.default == ServiceSettings.model_fields[name].default:
            fields[name] = Annotated[field.annotation, *field.metadata, Field(default=default, validate_default=False)]
    return create_model(settings.__name__, __base__=settings, **fields)


def load_embedded_settings(cls: type[S], values: Mapping[str, object]) -> S:
    """Read the settings that are not in `values` from the environment. Raises `InvalidSettingsError`."""
    return load_settings(cls, {name: _to_setting(value) for name, value in values.items()})


def _to_setting(value: object) -> object:
    if isinstance(value, URL):
        return value.render_as_string(hide_password=False)
    return str(value) if isinstance(value, AnyUrl | PostgresDsn) else value


@contextmanager
def fill_in_telemetry(name: str, settings: ServiceSettings) -> Iterator[None]:
    """Write the framework's logs and export its traces, unless the application has set up its own."""
    with ExitStack() as stack:
        if not (logger := logging.getLogger("dockyard")).hasHandlers():
            logger.addHandler(handler := create_json_handler(name))
            logger.setLevel(settings.log_level)
            stack.callback(logger.removeHandler, handler)
        if is_exporter_configured() and isinstance(trace.get_tracer_provider(), trace.ProxyTracerProvider):
            trace.set_tracer_provider(provider := create_tracer_provider(name))
            stack.callback(provider.force_flush)
        yield


@asynccontextmanager
async def run_embedded(settings: ServiceSettings, components: ServiceComponents) -> AsyncIterator[None]:
    """Run a service's tasks, admin API and gRPC servers during the block.

    No error of a task is fatal, because the process is the application's. The task is restarted with backoff.
    """
    failpoints.arm(settings.failpoint)
    with ExitStack() as stack:
        servers = []
        if settings.admin_http_port:
            listener = bind_http(settings.host, settings.admin_http_port, reuse_port=settings.reuse_port)
            options = create_admin_options(settings, has_access_log=True)
            servers.append(HttpServer(components.admin_app, stack.enter_context(listener), options))
        async with run_components(settings, components, servers, shutdown=None):
            yield
