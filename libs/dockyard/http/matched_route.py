"""The route that serves a request, with the prefix and the dependencies that `include_router` has added to it."""

from collections.abc import Sequence
from functools import lru_cache
from typing import Any

from fastapi import FastAPI
from fastapi.routing import RouteContext, iter_route_contexts
from starlette.routing import BaseRoute, Host, Mount
from starlette.types import Scope

PROBE_PATHS = frozenset({"/healthz", "/readyz", "/metrics"})
MAX_CACHED_ROUTES = 4096


def route_path(scope: Scope) -> str:
    """Return the path of a request without the `root_path` prefix of a proxy or a mount."""
    path: str = scope["path"]
    return path.removeprefix(scope.get("root_path", ""))


def is_probe(scope: Scope) -> bool:
    """Return whether a request is a health check or a metrics scrape."""
    return route_path(scope) in PROBE_PATHS


def get_matched_route(scope: Scope) -> Any:
    """Return the request's route, or None before routing and if no route matches."""
    route = scope.get("route")
    inclusions = _find_inclusions(scope["app"], id(route)) if route else ()
    if len(inclusions) > 1:
        inclusions = tuple(item for item in inclusions if item.path_regex.match(route_path(scope)))
    return inclusions[0] if inclusions else route


def find_template(routes: Sequence[BaseRoute], path: str, method: str | None) -> str:
    """Return the template of the route for a path, with the prefixes of its mounts, or "" if there is none.

    A request's scope has no route before routing, and only the last part of a route in a mounted application.
    """
    of_other_method = ""
    for route in iter_route_contexts(routes):
        if isinstance(route.original_route, Host):
            if template := find_template(route.routes, path, method):
                return template
        elif route.path is not None and (match := route.path_regex.match(path)):
            if isinstance(route.original_route, Mount):
                return route.path + find_template(route.routes, f"/{match['path']}", method)
            if not route.methods or method in route.methods:
                return route.path
            of_other_method = of_other_method or route.path

    return of_other_method


@lru_cache(maxsize=MAX_CACHED_ROUTES)
def _find_inclusions(app: FastAPI, route_id: int) -> tuple[RouteContext, ...]:
    """Return each place at which an application includes a route. A route is not hashable, so its id is the key."""
    return tuple(
        item for item in iter_route_contexts(app.routes) if id(item.original_route) == route_id
    )
