"""Bulk admin actions: `--where` applies one action to each matching distributed transaction or dead letter."""

import re
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Annotated, Any

import typer
from rich.console import Group, RenderableType

from dockyard.errors import DockyardError
from dockyard_cli.options_and_output import EXIT_FAILED, print_result, print_stderr
from dockyard_cli.tables import PlainTextLine, ResponsiveTable
from dockyard_cli.user_input import parse_name, trim
lazy from dockyard_cli.admin_api import (
    TRANSACTIONS_PATH,
    AdminApi,
    explain_missing_route,
    is_refusal,
    transaction_path,
)
lazy from dockyard_cli.api_client import (
    IDEMPOTENCY_KEY_HEADER,
    ApiResponseError,
    idempotency_header,
)

PAGE_SIZE = 200
# Maximum requests in flight. Each one uses a database transaction in the coordinator.
CONCURRENCY = 8
REQUEST_TIMEOUT_SECONDS = 30.0
# The transaction state that an action searches. "" is any unfinished one but "waiting", and the default is "parked".
STATE_BY_ACTION = {"compensate": ""}
# The statuses of an unfinished transaction.
STATUSES = ("running", "waiting", "compensating", "parked")
# The outcome of a dry run that the coordinator has neither allowed nor refused.
NOT_CHECKED = "not checked"
# The outcome of an action that the service has neither confirmed nor refused.
IN_DOUBT = "in doubt"

TransactionFilter = Callable[[dict[str, Any], str], bool]

# The filters of --where, by name. Each takes a transaction and the value given on the command line.
FILTERS: Mapping[str, TransactionFilter] = {
    "reason": lambda tx, text: text in (tx["reason"] or tx["waits_for"]),
    "kind": lambda tx, kind: bool(tx["kind"] == kind),
    "step": lambda tx, step: bool(tx["step"] == step),
    "status": lambda tx, status: bool(tx["status"] == status),
    "age": lambda tx, seconds: bool(tx["age_seconds"] >= float(seconds)),
}
WHERE_HELP = (
    "Select transactions by filter instead of by id: reason=TEXT (substring), kind=NAME (of the saga), step=NAME, "
    "status=STATUS or age=SECONDS (minimum). Repeat the option to require several filters."
)
# The filters whose value is any text.
TEXT_FILTERS = ("reason", "error")

DEFAULT_BULK_LIMIT = 1000
DryRunOption = Annotated[
    bool, typer.Option("--dry-run", help="With --where: list the matches and change nothing.")
]
BulkLimitOption = Annotated[
    int, typer.Option("--limit", min=1, help="With --where: maximum matches, oldest first.")
]


@dataclass(frozen=True, slots=True)
class TransactionSelection:
    """The CLI arguments that select the transactions for an admin action: one id, or `--where` filters."""

    transaction_id: str
    where: list[str]
    dry_run: bool
    limit: int
    key: str


def run_bulk_action(
    action_type: str,
    coordinators: Sequence[AdminApi],
    scope: TransactionSelection,
    body: dict[str, Any],
    as_json: bool,
) -> None:
    """Apply an admin action, such as retry, to every unfinished transaction that matches `--where` filters.

    Prints the outcome for each. A dry run only asks the coordinator. Exits with code 1 if any action fails, or if a
    dry run could not be checked. It is safe to repeat: resolved transactions no longer match, and with the same key
    no action is applied twice.
    """
    state = STATE_BY_ACTION.get(action_type, "parked")
    filters = parse_filters(scope.where)
    if not state and filters.get("status") == "waiting":
        state = "waiting"

    found = ((api, tx) for api in coordinators for tx in find_transactions(api, state, filters))
    matches = take_matches(found, scope.limit)
    key = idempotency_header(scope.key)[IDEMPOTENCY_KEY_HEADER]

    send = _check_action if scope.dry_run else partial(_apply_action, key=key)
    outcomes = run_concurrently([partial(send, api, action_type, tx, body) for api, tx in matches])

    errors = sum("error" in item for item in outcomes)
    not_checked = sum(item.get("outcome") == NOT_CHECKED for item in outcomes)
    in_doubt = sum(item.get("outcome") == IN_DOUBT for item in outcomes)
    result = {
        "key": key,
        "dry_run": scope.dry_run,
        "done": len(outcomes) - errors,
        "rejected": errors - not_checked - in_doubt,
        "in_doubt": in_doubt,
        "not_checked": not_checked,
        "outcomes": outcomes,
    }
    print_result(result, as_json, lambda: _render(action_type, result))

    if not_checked or (errors and not scope.dry_run):
        sys.exit(EXIT_FAILED)


def take_matches[T](found: Iterator[T], limit: int) -> list[T]:
    """Return the first matches, and say on the standard error stream if there are more."""
    matches = list(islice(found, limit + 1))
    if len(matches) > limit:
        print_stderr(f"More than {limit} match: run the command again, or raise --limit.")
    return matches[:limit]


def describe_failure(error: DockyardError) -> dict[str, str]:
    """Return the fields of a failed action's outcome. Only a status below 500 proves that it had no effect."""
    if isinstance(error, ApiResponseError) and int(error.details["status"]) < 500:
        return {"error": str(error)}
    return {"outcome": IN_DOUBT, "error": f"{IN_DOUBT}: {error}"}


def run_concurrently[T](requests: Sequence[Callable[[], T]]) -> list[T]:
    """Call a few functions at a time, and return their results in order."""
    with ThreadPoolExecutor(CONCURRENCY) as pool:
        futures = list(map(pool.submit, requests))
        try:
            return [future.result() for future in futures]
        finally:
            # After Ctrl-C, do not send the remaining requests.
            pool.shutdown(cancel_futures=True)


def check_selection(noun: str, item_id: str, where: Sequence[str], *, dry_run: bool) -> None:
    """Raise `typer.BadParameter` unless a command has either an id or `--where`."""
    if bool(item_id) == bool(where):
        raise typer.BadParameter(f"pass either a {noun} id or --where")
    if dry_run and not where:
        raise typer.BadParameter("--dry-run requires --where")


def parse_filters(where: list[str], names: Collection[str] = FILTERS) -> dict[str, str]:
    """Parse `--where` expressions of the form NAME=VALUE, and raise `typer.BadParameter` for an invalid one."""
    filters: dict[str, str] = {}
    for text in where:
        may_have_commas = parse_name(text).startswith(TEXT_FILTERS)
        for expression in [text] if may_have_commas else text.split(","):
            name, value = _parse_filter(expression, names)
            if filters.setdefault(name, value) != value:
                raise typer.BadParameter(f"{name} has two values: pass one", param_hint="--where")

    return filters


def _parse_filter(expression: str, names: Collection[str]) -> tuple[str, str]:
    name, _, value = expression.partition("=")
    name = parse_name(name)
    if name not in names or not trim(value):
        choices = ", ".join(f"{name}=…" for name in names)
        raise typer.BadParameter(f"{expression!r} is not one of {choices}", param_hint="--where")
    if name in TEXT_FILTERS:
        return name, value

    value = parse_name(value) if name == "status" else trim(value)
    if name == "status" and value not in STATUSES:
        raise typer.BadParameter(
            f"the status {value!r} is not one of {', '.join(STATUSES)}", param_hint="--where"
        )
    if name == "age" and not re.fullmatch(r"\d+(\.\d+)?", value):
        raise typer.BadParameter(
            f"the age {value!r} is not a number of seconds, as in age=300", param_hint="--where"
        )

    return name, value


def find_transactions(
    api: AdminApi, state: str, filters: Mapping[str, str]
) -> Iterator[dict[str, Any]]:
    """Yield a coordinator's unfinished transactions that match all filters, oldest first."""
    for tx in list_items(api, TRANSACTIONS_PATH, "transactions", state):
        if all(FILTERS[name](tx, text) for name, text in filters.items()):
            yield tx


def list_items(api: AdminApi, path: str, field: str, state: str) -> Iterator[dict[str, Any]]:
    """Yield the items that have a state, from the list `field` of each page of an admin API."""
    token = ""
    while True:
        query = {"state": state, "page_size": str(PAGE_SIZE), "page_token": token}
        page = api.get(path, query)
        yield from page[field]

        token = page["next_page_token"]
        if not token:
            return


def _apply_action(
    api: AdminApi, action: str, tx: dict[str, Any], body: dict[str, Any], key: str
) -> dict[str, Any]:
    transaction_id = tx["transaction_id"]
    header = idempotency_header(f"{key}/{transaction_id}")

    try:
        path = f"{transaction_path(transaction_id)}/{action}"
        response = api.post(path, body, header, REQUEST_TIMEOUT_SECONDS)
    except DockyardError as error:
        return {**_summarise(tx), **describe_failure(error)}

    return {**_summarise(tx), "outcome": response["action"]["outcome"]}


def _check_action(
    api: AdminApi, action: str, tx: dict[str, Any], body: dict[str, Any]
) -> dict[str, Any]:
    check = {"action": action, "force": body.get("force", False)}
    try:
        api.post(f"{transaction_path(tx['transaction_id'])}/dry-run", check)
    except DockyardError as error:
        if is_refusal(error):
            return {**_summarise(tx), "error": str(error)}

        reason = explain_missing_route(error, api.url) or str(error)
        message = f"the dry run could not be checked: {reason}"
        return {**_summarise(tx), "outcome": NOT_CHECKED, "error": message}

    return {**_summarise(tx), "outcome": f"would {action}"}


def _summarise(tx: dict[str, Any]) -> dict[str, Any]:
    return {name: tx[name] for name in ("transaction_id", "kind", "status", "step", "reason")}


def _render(action_type: str, result: dict[str, Any]) -> RenderableType:
    table = ResponsiveTable("transaction", "kind", "step", "reason", "outcome")
    for item in result["outcomes"]:
        outcome = item.get("error") or item["outcome"]
        table.add_row(item["transaction_id"], item["kind"], item["step"], item["reason"], outcome)

    verb = f"would {action_type}" if result["dry_run"] else "done"
    not_checked = f", not checked {result['not_checked']}" if result["not_checked"] else ""
    in_doubt = f", in doubt {result['in_doubt']}" if result["in_doubt"] else ""
    counts = f"{verb} {result['done']}, rejected {result['rejected']}{in_doubt}{not_checked}"
    summary = f"{counts}; idempotency key {result['key']}"
    return Group(table, PlainTextLine(summary))
