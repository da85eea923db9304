"""The pages that list distributed transactions and show one of them."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any, Literal

from fastapi import APIRouter, Response

from dockyard.auth.identity import OPERATOR_EVENTS
from dockyard_cli.admin_api import TRANSACTIONS_PATH, VERSIONS_PATH, aggregate_path, list_changes
from dockyard_cli.api_client import ApiResponseError
from dockyard_cli.console.admin_client import Responses, status_of
from dockyard_cli.console.logs import format_logs
from dockyard_cli.console.state import ConsoleRequest, SignedInRequest
from dockyard_cli.local import logfiles
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.process_specs import traces_endpoint
from dockyard_cli.traces.store import SpanStore
from dockyard_cli.traces.trace_tree import TraceTree, find_traces

PAGE_SIZE = 25
STATES = ("all", "unfinished", "running", "waiting", "compensating", "parked", "completed", "compensated")

router = APIRouter(prefix="/transactions")


@router.get("")
async def list_transactions(
    page: ConsoleRequest,
    state: str = "all",
    kind: str = "",
    service: str = "",
    after: str = "",
    find: str = "",
    key: str = "",
) -> Response:
    if find.strip():
        return page.console.redirect(page.console.url(f"/transactions/{find.strip()}"))
    query: dict[str, str | int] = {"state": state, "kind": kind.strip(), "newest_first": True}
    query |= {"page_size": PAGE_SIZE, "business_key": key.strip()}
    if service:
        found = Responses({service: await page.admin.get(service, TRANSACTIONS_PATH, **query, page_token=after)})
        versions = Responses()
    else:
        found, versions = await asyncio.gather(
            page.admin.get_all(TRANSACTIONS_PATH, **query), page.admin.get_all(VERSIONS_PATH)
        )
    return page.render(
        "transactions.html",
        transactions=sorted(found.items("transactions"), key=lambda item: item["started_at"], reverse=True),
        next_pages={name: body["next_page_token"] for name, body in found.bodies.items() if body["next_page_token"]},
        versions=versions.items("versions"),
        errors=found.errors,
        states=STATES,
        filters={"state": state, "kind": kind, "service": service, "key": key},
        after=after,
    )


@router.get("/{transaction_id:path}")
async def show_transaction(
    page: ConsoleRequest,
    transaction_id: str,
    service: str = "",
    tab: Literal["timeline", "events", "logs", "trace"] = "timeline",
) -> Response:
    found = await page.admin.get_transaction(transaction_id, service)
    local, timeline = page.console.local, found["timeline"]
    content: Any = None
    if tab == "events":
        content = await _load_events(page, found["service"], transaction_id)
    elif tab == "logs" and local:
        content = await asyncio.to_thread(_read_logs, local, timeline["transaction_id"], timeline["trace_id"])
    elif tab == "trace" and local:
        content = await asyncio.to_thread(_read_traces, local, timeline["transaction_id"])
    others = await _list_other_sagas(page, found["service"], transaction_id)
    return page.render("transaction.html", **found, others=others, tab=tab, content=content)


async def _list_other_sagas(page: SignedInRequest, service: str, saga_id: str) -> list[dict[str, Any]]:
    """Return the other sagas of a saga's distributed transaction: the parked ones, and then the first of the rest."""
    transaction_id = saga_id.partition("/")[0]
    query = partial(page.admin.get, service, TRANSACTIONS_PATH, id_prefix=transaction_id, page_size=PAGE_SIZE)
    pages = await asyncio.gather(query(state="parked"), query(state="all"))
    found = {item["transaction_id"]: item for body in pages for item in body["transactions"]}
    return [item for key, item in found.items() if key != saga_id and key.partition("/")[0] == transaction_id]


async def _load_events(page: SignedInRequest, service: str, transaction_id: str) -> list[dict[str, Any]] | None:
    """Return the versions of a transaction's aggregate, each with its `changed` attributes, or None if not allowed."""
    if not page.caller.has_scope(OPERATOR_EVENTS):
        return None
    try:
        versions = (await page.admin.get(service, aggregate_path(transaction_id)))["versions"]
    except ApiResponseError as error:
        if status_of(error) != 404:
            raise
        return []
    versions = page.console.system.load_plugin().to_display(versions)
    return [{**version, "changed": names} for version, names in zip(versions, list_changes(versions), strict=True)]


def _read_logs(platform: LocalPlatform, transaction_id: str, trace_id: str) -> list[tuple[str, str]]:
    """Return the process name and the text of the last log lines that mention a transaction or its trace."""
    texts = [text for text in (transaction_id, trace_id) if text]
    return format_logs({name: logfiles.grep(platform.home.log(name), *texts) for name in platform.processes})


def _read_traces(platform: LocalPlatform, transaction_id: str) -> Sequence[TraceTree] | None:
    """Return a transaction's stored traces, or None if the platform exports its spans to another collector."""
    state = platform.state
    if state.otlp_endpoint != traces_endpoint(state.persistent):
        return None
    return find_traces(SpanStore(platform.home.traces), transaction_id)
