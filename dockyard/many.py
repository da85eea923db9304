"""One verb for many transactions: those that fit a filter, each with an outcome of its own."""

import sys
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import typer

from dockyard.asking import KEY, ask, declined
from dockyard.certificates import verify
from dockyard.terminal import EXIT_FAILED, answer

if TYPE_CHECKING:
    import httpx
    from rich.console import RenderableType

PAGE_SIZE = 200
# Requests under way at once: each is a transaction of the order service's database.
AT_ONCE = 8
REQUEST_SECONDS = 30.0
# What still runs can only be taken back; every other verb is for what is parked.
STATES = {"compensate": ""}

Fits = Callable[[dict[str, Any], str], bool]

# What a filter may ask for, each with a word of help.
FILTERS: Mapping[str, Fits] = {
    "reason": lambda one, text: text in (one["reason"] or one["waits_for"]),
    "coordination": lambda one, style: bool(one["coordination"] == style),
    "step": lambda one, step: bool(one["step"] == step),
    "customer": lambda one, customer: bool(one["customer_id"] == customer),
    "status": lambda one, status: bool(one["status"] == status),
    "age": lambda one, seconds: bool(one["age_seconds"] >= float(seconds)),
}
WHERE_HELP = (
    "Instead of an id, every transaction that fits: reason=TEXT (a part of it), coordination=, step=, customer=, status=, "
    "age=SECONDS (at least). Several must all hold."
)


def parsed(where: list[str]) -> dict[str, str]:
    """The filter as names and values; anything else is wrong usage."""
    found: dict[str, str] = {}
    for one in where:
        name, equals, value = one.partition("=")
        if name not in FILTERS or not equals or not value or (name == "age" and not value.isdecimal()):
            raise typer.BadParameter(f"{one!r} is not one of {', '.join(f'{name}=…' for name in FILTERS)}")
        found[name] = value
    return found


def matching(base: str, state: str, wanted: Mapping[str, str], limit: int) -> Iterator[dict[str, Any]]:
    """Unfinished transactions that fit, oldest first, no more than `limit`."""
    token, left = "", limit
    while left:
        query = {"state": state, "page_size": str(PAGE_SIZE), "page_token": token}
        page = ask(base, "GET", "/v1/transactions", params=query)
        fitting = [
            one for one in page["transactions"] if all(FILTERS[name](one, text) for name, text in wanted.items())
        ]
        yield from fitting[:left]
        left -= len(fitting[:left])
        token = page["next_page_token"]
        if not token:
            return


def do_many(
    verb: str, base: str, where: list[str], body: dict[str, Any], key: str, limit: int, dry_run: bool, as_json: bool
) -> None:
    """Does it to each that fits, or only lists them. Ends with exit code 1 when any was refused.

    Interrupted, it is resumed by the same command: what was done is no longer found, and under the same key nothing is
    done twice.
    """
    import httpx

    found = list(matching(base, STATES.get(verb, "parked"), parsed(where), limit))
    if dry_run:
        outcomes = [{**_named(one), "outcome": f"would {verb}"} for one in found]
    else:
        client = httpx.Client(base_url=base, timeout=REQUEST_SECONDS, trust_env=False, verify=verify(base))
        with client, ThreadPoolExecutor(AT_ONCE) as pool:
            outcomes = list(pool.map(lambda one: _done(client, verb, one, body, key), found))
    refused = sum("error" in one for one in outcomes)
    result = {
        "key": key,
        "dry_run": dry_run,
        "done": len(outcomes) - refused,
        "rejected": refused,
        "outcomes": outcomes,
    }
    answer(result, as_json, lambda: _shown(verb, result))
    if refused:
        sys.exit(EXIT_FAILED)


def _done(client: "httpx.Client", verb: str, one: dict[str, Any], body: dict[str, Any], key: str) -> dict[str, Any]:
    import httpx

    name = one["transaction_id"]
    try:
        path = f"/v1/transactions/{quote(name)}/{verb}"
        response = client.post(path, json=body, headers={KEY: f"{key}/{name}"})
    except httpx.HTTPError as error:
        return {**_named(one), "error": f"no answer: {error}"}
    if response.is_success:
        return {**_named(one), "outcome": response.json()["action"]["outcome"]}
    return {**_named(one), "error": str(declined(response))}


def _named(one: dict[str, Any]) -> dict[str, Any]:
    return {name: one[name] for name in ("transaction_id", "coordination", "status", "step", "reason")}


def _shown(verb: str, result: dict[str, Any]) -> "RenderableType":
    from rich.console import Group

    from dockyard.tables import Line, Table

    table = Table("transaction", "coordination", "step", "reason", "outcome")
    for one in result["outcomes"]:
        outcome = one.get("error") or one["outcome"]
        table.add_row(one["transaction_id"], one["coordination"], one["step"], one["reason"], outcome)
    said = f"would {verb} {result['done']}" if result["dry_run"] else f"done {result['done']}"
    return Group(table, Line(f"{said}, refused {result['rejected']}; key {result['key']}"))
