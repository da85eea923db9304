"""Requests to the services' admin APIs with an operator's token, and discovery of the services that have a route.

A coordinator is a service whose admin API serves `/v1/transactions`, the list of its distributed transactions.
"""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any, Literal
from urllib.parse import quote

lazy import msgspec

from dockyard.errors import DockyardError, InvalidRequestError, NotFoundError, UnavailableError
from dockyard_cli.api_client import (
    REQUEST_TIMEOUT_SECONDS,
    ApiResponseError,
    auth_headers_at,
    choose_id,
    find_platform,
    request_json,
)
from dockyard_cli.options_and_output import print_stderr
from dockyard_cli.user_input import parse_base_url, trim
lazy from dockyard.auth.identity import OPERATOR
lazy from dockyard.clock import is_sortable_id

PROJECTIONS_PATH = "/v1/projections"
TRANSACTIONS_PATH = "/v1/transactions"
VERSIONS_PATH = f"{TRANSACTIONS_PATH}/versions"
# One transaction can have several sagas, which the list shows separately.
PREFIX_PAGE_SIZE = 50
StateFilter = Literal[
    "all", "unfinished", "running", "waiting", "compensating", "parked", "completed", "compensated"
]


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
    # If a target file has no admin URL at all, the lookup raises the error that says how to add one.
    urls = platform.admin_urls or {name: platform.admin_urls[name] for name in platform.addresses}
    headers = platform.auth_headers("", OPERATOR)
    return {name: AdminApi(url, headers) for name, url in urls.items()}


def admin_api_at(home: Path, url: str) -> AdminApi:
    """Return the admin API at a URL that the user gave, with the credentials of `auth_headers_at`."""
    url = parse_base_url(url)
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
        not_found = NotFoundError(f"none of {', '.join(apis)} has {description}")
        raise next(iter(failures.values()), not_found)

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

    responses = {}
    failures = {}
    for name, future in futures.items():
        try:
            responses[name] = future.result()
        except UnavailableError as error:
            failures[name] = error
        except ApiResponseError as error:
            if error.details["status"] != "404":
                raise

    return responses, failures


def find_coordinators(home: Path, url: str = "") -> Sequence[AdminApi]:
    """Return the admin API of each coordinator that responds, or only the one at `url` if it is given.

    Raises:
        NotFoundError: If no service is a coordinator.
        UnavailableError: If none responds.
    """
    if url:
        return [admin_api_at(home, url)]

    return [*discover_services(home, TRANSACTIONS_PATH, "a coordinator", {"page_size": "1"})]


def transaction_path(transaction_id: str) -> str:
    """Return the path of a transaction. Slashes are escaped, so that an id cannot name another route."""
    return f"{TRANSACTIONS_PATH}/{quote(transaction_id, safe='')}"


def aggregate_path(transaction_id: str) -> str:
    """Return the path of the aggregate that has a transaction's id, without a saga's suffix."""
    return f"/v1/aggregates/{quote(transaction_id.partition('/')[0])}"


def is_refusal(error: DockyardError) -> bool:
    """Return whether a dry run's error is a refusal of the action. Any other error leaves the action unchecked."""
    is_conflict = isinstance(error, ApiResponseError) and error.details["status"] == "409"
    return is_conflict or error.code == NotFoundError.default_code


def explain_missing_route(error: DockyardError, service: str) -> str:
    """Return an explanation if an error means that a service lacks the route, and otherwise an empty string."""
    if error.code in {"no-such-path", "method-not-allowed"}:
        return f"{service} runs an earlier release of Dockyard, which cannot answer this"
    return ""


def parse_object(text: str, name: str) -> dict[str, Any]:
    """Parse an operator's signal or result. Raises `InvalidRequestError` unless it is a JSON object."""
    try:
        return msgspec.json.decode(trim(text), type=dict[str, Any])
    except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
        raise InvalidRequestError(
            f'the {name} must be a JSON object, such as {{"is_approved": true}}: {error}'
        ) from None


def list_changes(versions: Sequence[Mapping[str, Any]]) -> list[list[str]]:
    """Return, for each version of an aggregate, the names of the attributes that differ from the previous version."""
    states: list[Mapping[str, Any]] = [{}, *(version["state"] for version in versions)]
    changes = []
    for before, state in pairwise(states):
        changed = [name for name in state if name not in before or before[name] != state[name]]
        changes.append([name for name in changed if name != "version"])
    return changes


def resolve_transaction_id(coordinators: Sequence[AdminApi], typed: str | None) -> str:
    """Return the id that the user means by a whole id, by the start of one, or by None: the last transaction.

    A choice is named on standard error. Text that matches no id is returned unchanged.

    Raises:
        InvalidRequestError: If the text is empty, or the start of several ids.
        NotFoundError: If there is no last transaction.
    """
    if typed is None:
        return _find_latest_id(coordinators)

    typed = trim(typed)
    if not typed:
        raise InvalidRequestError("the transaction id is empty")
    if is_sortable_id(typed.partition("/")[0]):
        return typed

    query = {"state": "all", "id_prefix": typed, "page_size": str(PREFIX_PAGE_SIZE)}
    ids = {
        item["transaction_id"]
        for api in coordinators
        for item in api.get(TRANSACTIONS_PATH, query)["transactions"]
    }

    # A later saga of a transaction, `ID/suffix`, is not another candidate.
    later_sagas = {key for key in ids if "/" in key and key.partition("/")[0] in {typed, *ids}}
    return choose_id(typed, sorted(ids - later_sagas))


def _find_latest_id(coordinators: Sequence[AdminApi]) -> str:
    latest = [
        item
        for api in coordinators
        for item in api.get(f"{TRANSACTIONS_PATH}/latest")["transactions"]
    ]
    if not latest:
        raise NotFoundError("there are no transactions yet")

    newest = max(latest, key=lambda item: datetime.fromisoformat(item["started_at"]))
    transaction_id: str = newest["transaction_id"]
    print_stderr(f"using the last transaction, {transaction_id}")
    return transaction_id


def find_owner(coordinators: Sequence[AdminApi], transaction_id: str) -> AdminApi:
    """Return the admin API of the coordinator that runs a transaction.

    Raises:
        NotFoundError: If there are several coordinators and none knows the transaction.
        UnavailableError: If the only coordinator that might know it is unreachable.
    """
    if len(coordinators) == 1:
        return coordinators[0]

    apis = {api.url: api for api in coordinators}
    responses, failures = query_services(apis, transaction_path(transaction_id))
    if not responses:
        not_found = NotFoundError(f"no coordinator knows the transaction {transaction_id}")
        raise next(iter(failures.values()), not_found)

    return apis[next(iter(responses))]


def fetch_page(
    coordinators: Sequence[AdminApi], path: str, field: str, query: Mapping[str, str]
) -> dict[str, Any]:
    """Fetch one page of a list from each coordinator, and join the items in `field`.

    A page token belongs to one coordinator. With several, this prints how to continue with each.

    Raises:
        InvalidRequestError: If the query has a page token although there are several coordinators.
    """
    if len(coordinators) == 1:
        return coordinators[0].get(path, query)

    if query["page_token"]:
        raise InvalidRequestError(
            "there are several coordinators, so --after needs the --url of one of them"
        )

    pages = {api.url: api.get(path, query) for api in coordinators}
    for url, page in pages.items():
        if page["next_page_token"]:
            print_stderr(f"next page: --url {url} --after {page['next_page_token']}")

    items = [item for page in pages.values() for item in page[field]]
    return {field: items, "next_page_token": ""}
