"""Discovery of the services' admin APIs, and requests to them with an operator's token."""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from dockyard.auth import OPERATOR
from dockyard.errors import NotFoundError, UnavailableError
from dockyard_cli.api_client import (
    REQUEST_TIMEOUT_SECONDS,
    ApiResponseError,
    auth_headers_at,
    find_platform,
    request_json,
)
from dockyard_cli.options_and_output import print_stderr


@dataclass(frozen=True, slots=True)
class AdminApi:
    """The base URL of one service's admin API, and the credentials for it."""

    url: str
    headers: Mapping[str, str] = field(repr=False, compare=False)

    def get(self, path: str, query: Mapping[str, str] | None = None) -> dict[str, Any]:
        """Send a GET request. The result and the errors are those of `request_json`."""
        return request_json(self.url, "GET", path, params=query, headers=self.headers)

    def post(
        self,
        path: str,
        body: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_seconds: float = REQUEST_TIMEOUT_SECONDS,
    ) -> dict[str, Any]:
        """Send a POST request. The result and the errors are those of `request_json`."""
        all_headers = {**self.headers, **(headers or {})}
        return request_json(self.url, "POST", path, timeout_seconds, json=body, headers=all_headers)


def find_admin_apis(home: Path) -> Mapping[str, AdminApi]:
    """Return a running platform's admin APIs by service name. A target file must have at least one."""
    platform = find_platform(home)
    urls = platform.admin_urls or {name: platform.admin_urls[name] for name in platform.addresses}
    headers = platform.auth_headers("", OPERATOR)
    return {name: AdminApi(url, headers) for name, url in urls.items()}


def admin_api_at(home: Path, url: str) -> AdminApi:
    """Return the admin API at a URL that the user gave, with the credentials of `auth_headers_at`."""
    return AdminApi(url, auth_headers_at(home, url, "", OPERATOR))


def discover_services(
    home: Path, path: str, description: str, query: Mapping[str, str] | None = None
) -> dict[AdminApi, dict[str, Any]]:
    """Find the services whose admin API serves `path`, and return their responses.

    Unreachable services are reported on standard error and left out, because an operator needs the others most then.

    Raises:
        NotFoundError: If no service has what `description` names, such as "a coordinator".
        UnavailableError: If only an unreachable service might have it.
    """
    apis = find_admin_apis(home)
    responses, failures = query_services(apis, path, query)
    if not responses:
        raise next(iter(failures.values()), NotFoundError(f"none of {', '.join(apis)} has {description}"))
    for name in failures:
        print_stderr(f"{name} is not responding and is left out: see `dockyard status`")
    return {apis[name]: response for name, response in responses.items()}


def query_services(
    apis: Mapping[str, AdminApi], path: str, query: Mapping[str, str] | None = None
) -> tuple[dict[str, dict[str, Any]], dict[str, UnavailableError]]:
    """Send the same GET request to several services at once, ignoring those that respond with 404.

    Returns:
        The responses by service name, and the errors of the services that are unreachable.

    Raises:
        ApiResponseError: If a service responds with another error.
    """
    with ThreadPoolExecutor(len(apis) or 1) as threads:
        futures = {name: threads.submit(api.get, path, query) for name, api in apis.items()}
    responses, failures = {}, {}
    for name, future in futures.items():
        try:
            responses[name] = future.result()
        except UnavailableError as error:
            failures[name] = error
        except ApiResponseError as error:
            if error.details["status"] != "404":
                raise
    return responses, failures
