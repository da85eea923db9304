"""Discovery of a system's coordinators: the services whose admin API serves `/v1/transactions`."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any
from urllib.parse import quote

from dockyard.errors import InvalidRequestError, NotFoundError
from dockyard_cli.api_client import discover_services, query_services, request_json
from dockyard_cli.options_and_output import print_stderr

TRANSACTIONS_PATH = "/v1/transactions"


def find_coordinators(home: Path, url: str = "") -> Sequence[str]:
    """Return the admin URL of each coordinator that responds, or only `url` if it is given.

    Raises:
        NotFoundError: If no service is a coordinator.
        UnavailableError: If none responds.
    """
    return [url] if url else [*discover_services(home, f"{TRANSACTIONS_PATH}?page_size=1", "a coordinator")]


def transaction_path(transaction_id: str) -> str:
    return f"{TRANSACTIONS_PATH}/{quote(transaction_id)}"


def find_owner(coordinators: Sequence[str], transaction_id: str) -> str:
    """Return the admin URL of the coordinator that runs a transaction.

    Raises:
        NotFoundError: If there are several coordinators and none knows the transaction.
        UnavailableError: If the only coordinator that might know it is unreachable.
    """
    if len(coordinators) == 1:
        return coordinators[0]
    responses, failures = query_services({url: url for url in coordinators}, transaction_path(transaction_id))
    if not responses:
        raise next(iter(failures.values()), NotFoundError(f"no coordinator knows the transaction {transaction_id}"))
    return next(iter(responses))


def fetch_page(coordinators: Sequence[str], path: str, field: str, query: Mapping[str, str]) -> dict[str, Any]:
    """Fetch one page of a list from each coordinator, and join the items in `field`.

    A page token belongs to one coordinator. With several, this prints how to continue with each.

    Raises:
        InvalidRequestError: If the query has a page token although there are several coordinators.
    """
    if len(coordinators) == 1:
        return request_json(coordinators[0], "GET", path, params=query)
    if query["page_token"]:
        raise InvalidRequestError("there are several coordinators, so --after needs the --url of one of them")
    pages = {url: request_json(url, "GET", path, params=query) for url in coordinators}
    for url, page in pages.items():
        if page["next_page_token"]:
            print_stderr(f"next page: --url {url} --after {page['next_page_token']}")
    return {field: [item for page in pages.values() for item in page[field]], "next_page_token": ""}
