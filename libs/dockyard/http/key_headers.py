"""The headers that must be equal in two requests with one idempotency key, because they may select a tenant.

These are `Host`, and the headers that the route declares. The URL's declared parameters count in the same way. A name
that may change in a retry never counts: a false 422 would make the client repeat its request under a new key. See
docs/reference/handlers.md.
"""

import re
from collections.abc import Iterator
from functools import lru_cache, partial
from typing import Any, Literal, get_args

from msgspec.structs import replace
from pydantic import AliasChoices, BaseModel
from pydantic.fields import FieldInfo
from starlette.datastructures import Headers, QueryParams
from starlette.types import Scope

from dockyard.auth.routes import PROTECTING_ROUTES_KEY, identifies_caller
from dockyard.http.matched_route import get_matched_route
from dockyard.request.metadata import RequestMetadata

# A header is a credential if its name ends with one of these. `X-Auth-Token` is one, and `X-Auth-Tenant` is not.
CREDENTIAL_ENDINGS = (
    "access-key", "api-key", "apikey", "assertion", "auth", "auth-key", "authentication", "authorization", "cert",
    "cookie", "credential", "credentials", "csrf", "csrftoken", "dpop", "jwt", "otp", "password", "secret",
    "secret-key", "session", "session-id", "session-key", "subscription-key", "token",
)  # fmt: skip
# A header describes one attempt if its name has one of these, as whole words.
ATTEMPT_WORDS = (
    "attempt", "attempts", "b3", "baggage", "captcha", "cf-id", "correlation", "correlationid", "datadog", "date",
    "deadline", "digest", "hmac", "idempotency", "ip", "newrelic", "nonce", "recaptcha", "request-id", "requestid",
    "retries", "retry", "sig", "signature", "span", "timeout", "timestamp", "trace", "traceid", "traceparent",
    "tracestate", "user-agent", "wait",
)  # fmt: skip
ATTEMPT_HEADERS = frozenset({
    "accept-encoding", "cf-ray", "connection", "content-encoding", "content-length", "content-md5", "content-type",
    "forwarded", "prefer", "priority", "referer", "request-context", "transfer-encoding", "via", "x-forwarded-for",
    "x-forwarded-port", "x-forwarded-proto", "x-request-start", "x-request-time",
})  # fmt: skip

# The attribute of a FastAPI dependency that lists these parameters.
type ParameterPlace = Literal["header_params", "query_params"]

MAX_CACHED_NAMES = 1024
_PORT = re.compile(r":\d*$")


def with_key_headers(metadata: RequestMetadata, scope: Scope) -> RequestMetadata:
    """Return a request's metadata with the function that reads these headers, once the request has a route."""
    return replace(metadata, read_key_headers=partial(_read_key_headers, scope))


def read_url_values(scope: Scope) -> dict[str, str]:
    """Return a URL's declared parameters under its route's template, so that only requests to one route conflict."""
    values = {}
    if path_values := scope.get("path_params"):
        values[get_matched_route(scope).path] = ascii(sorted(path_values.items()))

    # An absent parameter counts too, because its default may name a tenant.
    for name in _find_counted_names(scope, "query_params"):
        sent = QueryParams(scope["query_string"]).getlist(name)
        values[f"{get_matched_route(scope).path}?{name}"] = ascii(sorted(sent))

    return values


def _read_key_headers(scope: Scope) -> dict[str, str]:
    names = {"host", *map(str.lower, _find_counted_names(scope, "header_params"))}

    headers = Headers(scope=scope)
    sent = {name: ", ".join(values) for name in names if (values := headers.getlist(name))}
    for name in sent.keys() & {"host", "x-forwarded-host"}:
        sent[name] = _PORT.sub("", sent[name]).removesuffix(".").lower()
    return sent


def _find_counted_names(scope: Scope, place: ParameterPlace) -> set[str]:
    routes = [get_matched_route(scope), *scope.get(PROTECTING_ROUTES_KEY, ())]
    dependants = [route.dependant for route in routes if hasattr(route, "dependant")]
    return {name for dependant in dependants for name in _iter_counted_names(dependant, place)}


def _iter_counted_names(
    dependant: Any, place: ParameterPlace, *, is_in_access_rule: bool = False
) -> Iterator[str]:
    is_in_access_rule = is_in_access_rule or identifies_caller(dependant.call)

    for parameter in getattr(dependant, place):
        for name in _iter_declared_names(parameter.alias, parameter.field_info):
            is_own_credential = is_in_access_rule and name.lower().endswith("key")
            if not (is_own_credential or _may_change_in_retry(name, place)):
                yield name

    for dependency in dependant.dependencies:
        yield from _iter_counted_names(dependency, place, is_in_access_rule=is_in_access_rule)


def _iter_declared_names(alias: str, parameter: FieldInfo) -> Iterator[str]:
    """Yield the names that a `Header()` or `Query()` parameter reads. If it is a model, each field has one."""
    types = (parameter.annotation, *get_args(parameter.annotation))
    models = [cls for cls in types if isinstance(cls, type) and issubclass(cls, BaseModel)]
    if not models:
        yield from _list_aliases(parameter) or [alias]

    for model in models:
        for name, field in model.model_fields.items():
            yield from _list_aliases(field) or [name, name.replace("_", "-")]


def _list_aliases(field: FieldInfo) -> list[str]:
    alias = field.validation_alias
    choices = alias.choices if isinstance(alias, AliasChoices) else [alias]
    return [choice for choice in choices if isinstance(choice, str)]


@lru_cache(maxsize=MAX_CACHED_NAMES)
def _may_change_in_retry(name: str, place: ParameterPlace) -> bool:
    name = name.lower().replace("_", "-")
    words = f"-{name}-"

    is_credential = any(words.endswith(f"-{ending}-") for ending in CREDENTIAL_ENDINGS)
    attempt_words = {word for word in ATTEMPT_WORDS if f"-{word}-" in words}
    if place == "query_params":
        # In a query, `due_date` and `priority` say what the client wants.
        return is_credential or bool(attempt_words - {"date"})
    return is_credential or bool(attempt_words) or name in ATTEMPT_HEADERS
