"""The calls to the shop's public APIs, with the visitor's own token. The services make every decision."""

import asyncio
import logging
from collections.abc import Awaitable, Iterable, Mapping
from typing import Any

import httpx
import tenacity
from fastapi import Request

from dockyard import (
    ConflictError,
    DockyardError,
    InDoubtError,
    InvalidRequestError,
    NotFoundError,
    OverloadedError,
    PermissionDeniedError,
    Resource,
    UnauthenticatedError,
    UnavailableError,
)
from dockyard.resilience import retry_after_seconds
from storefront.service import service
from storefront.session import find_caller, get_session

# A write gets this much longer than a read: as long as the cart service waits for the order service.
WRITE_MARGIN_SECONDS = 5.0
# The code with which a service says that an earlier request with the same key is still running.
IN_PROGRESS = "request-in-progress"

# Any other status of an error leaves the request in doubt.
ERRORS: Mapping[int, type[DockyardError]] = {
    400: InvalidRequestError,
    401: UnauthenticatedError,
    403: PermissionDeniedError,
    404: NotFoundError,
    409: ConflictError,
    422: InvalidRequestError,
    429: OverloadedError,
    503: UnavailableError,
}

log = logging.getLogger(__name__)


class Api:
    """The REST API of one service, behind a circuit breaker."""

    def __init__(self, name: str) -> None:
        self._name = name
        # After a failure, the visitor retries. Automatic retries would make them wait, and add to an overload.
        self._client: Resource[httpx.AsyncClient] = service.http_client(name, max_attempts=1)

    async def get(self, request: Request, path: str, **params: str) -> Any:
        seconds = service.settings.read_timeout_seconds
        try:
            return await self._call(request, "GET", path, seconds, params=params)
        except InDoubtError as error:
            raise UnavailableError(error.message) from error  # A read has no effect.

    async def send(
        self, request: Request, method: str, path: str, body: object = None, *, key: str = ""
    ) -> Any:
        """Send a write. It must be safe to repeat, by itself or with the idempotency key."""
        seconds = service.settings.read_timeout_seconds

        # The second request of a double click finds the first one running. The browser shows only its response.
        retrying = tenacity.AsyncRetrying(
            retry=tenacity.retry_if_exception(_is_in_progress),
            wait=tenacity.wait_fixed(1),
            stop=tenacity.stop_after_delay(seconds),
            reraise=True,
        )
        return await retrying(
            self._call, request, method, path, seconds + WRITE_MARGIN_SECONDS, key, json=body
        )

    async def _call(
        self, request: Request, method: str, path: str, seconds: float, key: str = "", **data: Any
    ) -> Any:
        headers = {"Idempotency-Key": key} if key else {}
        if await find_caller(request):
            headers["Authorization"] = f"Bearer {get_session(request).read_token(request)}"

        try:
            response = await self._client().request(
                method, path, headers=headers, timeout=seconds, **data
            )
            if response.is_success:
                return response.json()
            raise _to_error(response)
        except (UnavailableError, InDoubtError) as error:
            log.warning("a call failed", extra={"peer": self._name, "code": error.code})
            raise


carts = Api("cart")
orders = Api("order")


async def optional[T](call: Awaitable[T]) -> T | None:
    """Return None in place of a result that a page can do without: the fallback of API composition.

    The first calls to a frozen service wait for their timeout. Then its breaker opens, and they fail at once.
    """
    try:
        return await call
    except UnavailableError, NotFoundError, UnauthenticatedError:
        return None


async def add_products(request: Request, lines: Iterable[Any]) -> list[Any]:
    """Return lines that have a `sku`, each with its `product`, or with None if that is unknown at present."""

    async def add_product(line: Any) -> Any:
        product = await optional(orders.get(request, f"/v1/products/{line['sku']}"))
        return {**line, "product": product}

    return await asyncio.gather(*map(add_product, lines))


def _is_in_progress(error: BaseException) -> bool:
    return isinstance(error, DockyardError) and error.code == IN_PROGRESS


def _to_error(response: httpx.Response) -> DockyardError:
    """Convert a response with problem details (RFC 9457) to the error that the service has raised."""
    is_problem = response.headers.get("Content-Type") == "application/problem+json"
    problem = response.json() if is_problem else {}
    message = problem.get("detail", f"the service responded with {response.status_code}")
    code = problem.get("code", "")

    error_class = ERRORS.get(response.status_code, InDoubtError)
    if code == IN_PROGRESS:
        error_class = InDoubtError

    if error_class is InvalidRequestError:
        errors = problem.get("errors", ())
        fields = {error["pointer"].rpartition("/")[2]: error["detail"] for error in errors}
        return InvalidRequestError(message, code=code, fields=fields)

    return error_class(
        message,
        code=code,
        details=problem.get("details", {}),
        retry_after_seconds=retry_after_seconds(response),
    )
