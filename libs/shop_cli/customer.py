"""The `dockyard customer` commands, with which staff erase a customer's personal data."""

import sys
from collections.abc import Mapping
from typing import Annotated, Any
from urllib.parse import quote

import typer

from dockyard_cli import (
    EXIT_FAILED,
    EXIT_PENDING,
    HomeOption,
    JsonOption,
    PlainTextLine,
    exit_codes_help,
    print_result,
)
lazy from shop.scopes import CUSTOMERS
lazy from shop_cli.options import sign_in
lazy from shop_cli.order import OrderUrlOption, WaitOption

EXIT_CODES = {"completed": 0, "in-progress": EXIT_PENDING, "failed": EXIT_FAILED}


def register(app: typer.Typer) -> None:
    customers = typer.Typer(help="Erase a customer's personal data.", no_args_is_help=True)
    epilog = exit_codes_help("the erasure has failed", pending="still in progress")
    customers.command(epilog=epilog)(erase)
    customers.command(epilog=epilog)(erasure)
    app.add_typer(customers, name="customer")


def erase(
    home: HomeOption,
    customer_id: Annotated[
        str, typer.Argument(help="The customer's id, which is the subject of their tokens.")
    ],
    wait: WaitOption = 60,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Erase a customer's personal data in all services. This cannot be undone.

    The erasure waits until the customer's orders are shipped, rejected or cancelled. They cannot order meanwhile.
    """
    client = sign_in(home, "order", scope=CUSTOMERS, url=url)
    result, _ = client.post_and_wait("/v1/erasures", {"customer_id": customer_id}, wait)
    _report(result, as_json)


def erasure(
    home: HomeOption,
    erasure_id: Annotated[
        str, typer.Argument(help="The id that `dockyard customer erase` has printed.")
    ],
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show the state of an erasure."""
    client = sign_in(home, "order", scope=CUSTOMERS, url=url)
    result = client.request("GET", f"/v1/erasures/{quote(erasure_id, safe='')}")
    _report(result, as_json)


def _report(result: Mapping[str, Any], as_json: bool) -> None:
    print_result(result, as_json, lambda: PlainTextLine(_describe(result)))
    sys.exit(EXIT_CODES[result["status"]])


def _describe(result: Mapping[str, Any]) -> str:
    count = result["order_count"]
    special_counts = {0: "no orders; check the id", 1: "1 order"}
    orders = special_counts.get(count, f"{count} orders")
    summary = f"{result['erasure_id']} of {result['customer_id']} ({orders}): {result['status']}"

    if result["open_order_ids"]:
        return f"{summary}, until these orders are shipped or cancelled: {', '.join(result['open_order_ids'])}"
    if result["status"] == "in-progress":
        summary += ", and no order is open (it notices that within a minute)"
    if result["status"] != "completed":
        return f"{summary}; `dockyard tx show {result['erasure_id']}` has the steps"
    if result["plain_events"]:
        return f"{summary}; older events with plain data: {result['plain_events']} (see docs/operate/data-retention.md)"
    return summary
