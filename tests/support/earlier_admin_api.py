"""An admin API without the routes for dry runs, as in release 0.1.0."""

from starlette.types import ASGIApp, Receive, Scope, Send


def without_dry_runs(app: ASGIApp) -> ASGIApp:
    """Wrap an admin API so that its router finds no route for a dry run."""

    async def serve(scope: Scope, receive: Receive, send: Send) -> None:
        if scope.get("path", "").endswith("/dry-run"):
            scope |= {"path": scope["path"] + "s", "raw_path": scope["raw_path"] + b"s"}
        await app(scope, receive, send)

    return serve
