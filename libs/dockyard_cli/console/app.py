"""The console's FastAPI application: its routes, static files and error pages."""

import asyncio
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from fastapi import APIRouter, Depends, FastAPI, Request, Response
from fastapi.exceptions import RequestValidationError
from fastapi.responses import FileResponse
from starlette.exceptions import HTTPException
from starlette.types import ASGIApp, Receive, Scope, Send

from dockyard.errors import DockyardError, NotFoundError, UnauthenticatedError
from dockyard.http.browser_security import BrowserSecurityMiddleware
from dockyard.http.problem_details import to_http_status
from dockyard.validation import KEYWORD
from dockyard_cli.api_client import ApiResponseError
from dockyard_cli.console import experiments, logs, repair, sign_in, transactions
from dockyard_cli.console.admin_client import Responses, status_of
from dockyard_cli.console.form_checks import find_problem
from dockyard_cli.console.state import Console, ConsoleRequest, require_session

STATIC = Path(__file__).with_name("static")
MEDIA_TYPES = {
    "console.css": "text/css",
    "console.js": "text/javascript",
    "logo.svg": "image/svg+xml",
}
# A form with 200 selected transactions, each with an id of the maximum length.
MAX_BODY_BYTES = 256 * 1024
# Pydantic's own message would show a regular expression.
PLAIN_MESSAGES = {"string_pattern_mismatch": "the format is wrong"}
MAX_TIMERS = 50
TIMER_CHECK_INTERVAL_SECONDS = 10.0
TIMER_CHECK_TIMEOUT_SECONDS = 0.5

open_routes = APIRouter()
overview_routes = APIRouter()


def create_app(console: Console) -> FastAPI:
    """Create the application. A route that needs a local instance or a development key does not exist without it."""
    # If OpenTelemetry were set up in this process, FastAPI would export the codes in the sign-in URLs.
    app = FastAPI(
        openapi_url=None,
        redirect_slashes=False,
        max_body_size=MAX_BODY_BYTES,
        telemetry={"exclude": lambda _: True},
    )
    app.state.console = console

    app.include_router(open_routes)
    app.include_router(sign_in.router)

    pages = [("", router) for router in (overview_routes, transactions.router, repair.router)]
    if console.local:
        pages += [("", experiments.fault_router), ("", logs.router)]
    if console.development:
        pages.append(("", experiments.audit_router))
    if console.playground:
        pages.append(("/playground", console.playground.router))

    for prefix, router in pages:
        app.include_router(
            router,
            prefix=prefix,
            dependencies=[Depends(require_session), Depends(_look_for_timers)],
        )

    for error_class in (DockyardError, HTTPException, RequestValidationError):
        app.add_exception_handler(error_class, _show_error)

    app.add_middleware(BrowserSecurityMiddleware)
    app.add_middleware(_StripPrefixMiddleware, prefix=console.settings.root_path)
    return app


@open_routes.get("/healthz")
@open_routes.get("/readyz")
async def report_health() -> dict[str, str]:
    """Report that the console runs. It must stay available while the services are down."""
    return {"status": "ready"}


@open_routes.get("/static/{name}")
async def get_static_file(name: str) -> Response:
    if name not in MEDIA_TYPES:
        raise NotFoundError("there is no such file")
    return FileResponse(
        STATIC / name, media_type=MEDIA_TYPES[name], headers={"Cache-Control": "max-age=300"}
    )


@overview_routes.get("/")
async def show_overview(page: ConsoleRequest) -> Response:
    overview = await page.load_overview()
    return page.render("overview.html", **overview)


@overview_routes.get("/timers")
async def list_timers(page: ConsoleRequest, command: str = "") -> Response:
    problem = find_problem("the command", command.strip(), KEYWORD.optional)
    found = Responses()
    if not problem:
        found = await page.admin.get_all(
            "/v1/timers", command=command.strip(), page_size=MAX_TIMERS
        )

    timers = found.items("timers")
    timers.sort(key=lambda timer: datetime.fromisoformat(timer["due_at"]))

    page_tokens = (body["next_page_token"] for body in found.bodies.values())
    has_more = len(timers) > MAX_TIMERS or any(page_tokens)

    return page.render(
        "timers.html",
        timers=timers[:MAX_TIMERS],
        has_more=has_more,
        errors=found.errors,
        command=command,
        problem=problem,
    )


async def _look_for_timers(page: ConsoleRequest) -> None:
    """Find out whether the system uses timers. No declaration says so, because a handler can schedule any command."""
    console = page.console
    now = console.clock.monotonic()
    if not console.has_timers and now - console.timers_checked_at >= TIMER_CHECK_INTERVAL_SECONDS:
        console.timers_checked_at = now
        with suppress(TimeoutError, DockyardError):
            async with asyncio.timeout(TIMER_CHECK_TIMEOUT_SECONDS):
                found = await page.admin.get_all("/v1/timers", page_size=1)
                console.has_timers = bool(found.items("timers"))


class _StripPrefixMiddleware:
    """ASGI middleware that removes the console's path prefix, unless a proxy has already done so."""

    def __init__(self, app: ASGIApp, prefix: str) -> None:
        self._app = app
        self._prefix = prefix

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and f"{scope['path']}/".startswith(f"{self._prefix}/"):
            scope = {**scope, "path": scope["path"].removeprefix(self._prefix) or "/"}
        await self._app(scope, receive, send)


async def _show_error(request: Request, error: Exception) -> Response:
    console: Console = request.app.state.console
    if isinstance(error, UnauthenticatedError) and request.method == "GET":
        has_expired = bool(console.session.read_token(request))
        link = console.url("/sign-in", next=console.link_to(request), expired=has_expired)
        return console.redirect(link)

    status, message = _describe(error)
    return console.render(
        request, "error.html", status, code=status, message=message, method=request.method
    )


def _describe(error: Exception) -> tuple[int, str]:
    match error:
        case ApiResponseError():
            return status_of(error), error.message
        case DockyardError():
            return to_http_status(error), error.message
        case RequestValidationError():
            problems = (
                (item["loc"][-1], PLAIN_MESSAGES.get(item["type"], item["msg"]))
                for item in error.errors()
            )
            return 400, "; ".join(f"{name}: {message}" for name, message in problems)
        case _:
            assert isinstance(error, HTTPException)
            message = "there is no such page" if error.status_code == 404 else error.detail
            return error.status_code, message
