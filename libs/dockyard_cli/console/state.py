"""The shared state of all pages: the running console, the signed-in user and the templates."""

import asyncio
import json
import math
import os
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote, urlencode, urlsplit

import httpx
import jinja2
from fastapi import APIRouter, Depends, Request
from fastapi.responses import HTMLResponse, RedirectResponse

from dockyard.auth.browser_session import BrowserSession, redirect_within
from dockyard.auth.identity import OPERATOR, OPERATOR_READ, Caller
from dockyard.auth.openid_client import OpenIdClient
from dockyard.auth.tokens import TokenVerifier
from dockyard.clock import Clock
from dockyard.errors import UnauthenticatedError, UnavailableError
from dockyard_cli.console.admin_client import AdminClient
from dockyard_cli.console.graph import lay_out
from dockyard_cli.console.jobs import Jobs
from dockyard_cli.console.monitor import Monitor
from dockyard_cli.console.replicas import ReplicaFinder
from dockyard_cli.console.settings import ConsoleSettings
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.state import traces_endpoint
from dockyard_cli.remote_deployment import PlatformEndpoints
from dockyard_cli.system import FILE_ENV, FILE_NAME, System
from dockyard_cli.traces.store import SpanStore

COMMAND_TIMEOUT_SECONDS = 600.0


@dataclass(frozen=True, slots=True)
class Playground:
    """A system's own page in the console, at `/playground`. It exists only where there is a development key.

    Attributes:
        router: The page's routes, relative to `/playground`. They take a `ConsoleRequest` parameter.
        templates: A directory of Jinja templates. They can extend `page.html` and use the console's macros. The
            overview shows `invitation.html` beside its heading, if there is such a template.
    """

    router: APIRouter
    templates: Path


@dataclass(slots=True)
class Console:
    """The state of a running console, which all requests share.

    Attributes:
        home: The value of `--home`.
        local: The local instance, or None in a deployment. Process control, logs and stored traces need it.
        development: The platform, if it accepts development tokens. The playground and the audit need it.
        openid_client: The client at the identity provider, or None if users sign in with a token.
        faults: The fault that is being injected into each process.
        audit: The output of the last audit, or None.
        has_timers: True once a service has had a timer. Until then, the navigation omits that page.
        timers_checked_at: The monotonic time at which the services were last asked for one.
    """

    system: System
    settings: ConsoleSettings
    home: Path
    local: LocalPlatform | None
    development: PlatformEndpoints | None
    playground: Playground | None
    replicas: ReplicaFinder
    monitor: Monitor
    jobs: Jobs
    http: httpx.AsyncClient
    verifier: TokenVerifier
    openid_client: OpenIdClient | None
    templates: jinja2.Environment
    clock: Clock
    faults: dict[str, str]
    audit: Mapping[str, Any] | None = None
    has_timers: bool = False
    timers_checked_at: float = -math.inf

    @property
    def session(self) -> BrowserSession:
        """The session's cookie. Browsers share cookies between ports, so each local instance needs its own name."""
        port = urlsplit(self.settings.url).port or self.settings.port
        return BrowserSession(f"dockyard_session_{port}", self.settings.url)

    @property
    def public_urls(self) -> Mapping[str, str]:
        """The URLs at which users open the services, as far as they are known."""
        return self.local.urls if self.local else self.settings.public_urls

    @property
    def span_store(self) -> SpanStore | None:
        """The stored spans, or None unless a local instance exports its spans there."""
        if not self.local:
            return None

        state = self.local.state
        if state.otlp_endpoint != traces_endpoint(state.persistent):
            return None

        return SpanStore(self.local.home.traces)

    def url(self, path: str, **query: Any) -> str:
        """Return the link to a page of the console. Empty parameters are left out."""
        parameters = urlencode({name: value for name, value in query.items() if value}, doseq=True)
        link = self.settings.root_path + quote(path)
        return f"{link}?{parameters}" if parameters else link

    def link_to(self, request: Request) -> str:
        """Return the link to the page that a request is for."""
        link = self.url(request.scope["path"])
        return f"{link}?{request.url.query}" if request.url.query else link

    def redirect(self, link: str) -> RedirectResponse:
        """Redirect to a link from `url`. Anything else, such as another site's URL, leads to the overview."""
        return redirect_within(self.settings.root_path, link)

    def render(
        self, request: Request, template: str, status: int = 200, **values: Any
    ) -> HTMLResponse:
        """Render a template. It also gets `console`, `url`, `here` (the link to this page), `now` and `caller`."""
        caller: Caller | None = getattr(request.state, "caller", None)
        common = {
            "console": self,
            "url": self.url,
            "here": self.link_to(request),
            "now": self.clock.now(),
            "theme": request.cookies.get("dockyard_theme", ""),
            "caller": caller,
            "may_act": caller is not None and caller.has_scope(OPERATOR),
        }

        html = self.templates.get_template(template).render(common | values)
        return HTMLResponse(html, status)

    async def run_cli_command(self, *arguments: str) -> dict[str, Any]:
        """Run a CLI command on this platform, and return its JSON output, whatever its exit code.

        Raises:
            UnavailableError: If the command prints no result.
        """
        options = ("--json", "--home", str(self.home))
        command = (sys.executable, "-P", "-m", "dockyard_cli", *arguments, *options)
        environ = {**os.environ, FILE_ENV: str(Path(self.system.root, FILE_NAME))}
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            *command, stdout=pipe, stderr=pipe, env=environ
        )

        try:
            async with asyncio.timeout(COMMAND_TIMEOUT_SECONDS):
                output, errors = await process.communicate()
        finally:
            if process.returncode is None:
                process.kill()

        if not output:
            last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
            raise UnavailableError(f"`dockyard {arguments[0]}` failed: {last_line}")

        return dict(json.loads(output))


@dataclass(frozen=True, slots=True)
class SignedInRequest:
    """A request from a user with the scope `operator:read`. A request other than GET also needs `operator`."""

    request: Request
    console: Console
    caller: Caller
    admin: AdminClient

    def render(self, template: str, **values: Any) -> HTMLResponse:
        """Render a template. See `Console.render`."""
        return self.console.render(self.request, template, **values)

    async def load_overview(self) -> dict[str, Any]:
        """Return the values that the macros in `system.html` need: `services` and `graph`."""
        services = await self.console.monitor.services()
        graph = lay_out(self.console.system, services, has_buttons=bool(self.console.local))
        return {"services": graph.services, "graph": graph}


async def get_console(request: Request) -> Console:
    console: Console = request.app.state.console
    return console


RunningConsole = Annotated[Console, Depends(get_console)]


async def require_session(request: Request, console: RunningConsole) -> SignedInRequest:
    """Verify the access token in the session cookie, as the services will do again for each of their APIs."""
    token = console.session.read_token(request)
    if not token:
        raise UnauthenticatedError("you are not signed in")

    caller = await console.verifier.verify(token)
    request.state.caller = caller
    caller.require(OPERATOR_READ if request.method == "GET" else OPERATOR)

    admin = AdminClient(console.http, console.replicas, token)
    return SignedInRequest(request, console, caller, admin)


ConsoleRequest = Annotated[SignedInRequest, Depends(require_session)]
"""The type of a console route's parameter that provides the user, the admin APIs and `render`."""
