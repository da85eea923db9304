"""The `dockyard order` commands, which place, inspect, ship and cancel orders."""

import sys
from collections.abc import Mapping
from datetime import datetime
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import quote
lazy import asyncio

import typer
from rich.console import Group, RenderableType

from dockyard_cli import (
    EXIT_FAILED,
    EXIT_PENDING,
    AfterOption,
    HomeOption,
    IdempotencyKeyOption,
    JsonOption,
    LimitOption,
    PlainTextLine,
    ResponsiveTable,
    exit_codes_help,
    find_platform,
    format_timestamp,
    idempotency_header,
    open_client,
    print_result,
    render_page,
    render_timeline,
)
from shop.coordination_modes import CoordinationMode
from shop_cli.options import format_money, parse_code, parse_quantities, sign_in
lazy from dockyard import RejectedError, format_error
lazy from shop.scopes import ORDERS
lazy from shop_cli.order_dispatch import SHIPPING_SCOPES, ship_order
lazy from shop_cli.order_ids import resolve_order_id
lazy from shop_cli.order_steps import describe_confirmation, follow_order

MAX_WAIT_SECONDS = 60
# Most checkouts end within this time, and then need no polling.
FIRST_WAIT_SECONDS = 1
REPLAYED_HEADER = "Idempotent-Replayed"
MAX_WATCH_SECONDS = 3600
MAX_DISPLAY_LINES = 3

OrderUrlOption = Annotated[
    str,
    typer.Option(
        "--url", envvar="DOCKYARD_URL", help="URL of the order service. Overrides --home."
    ),
]
IdArgument = Annotated[
    str | None, typer.Argument(help="Order id, or the start of one. Defaults to the last order.")
]
ChangedIdArgument = Annotated[
    str | None,
    typer.Argument(
        help="Order id, or the start of one. In development, defaults to the last order."
    ),
]
WaitOption = Annotated[
    int, typer.Option(min=0, max=MAX_WAIT_SECONDS, help="Maximum seconds to wait for the result.")
]


def register(app: typer.Typer) -> None:
    place_codes = exit_codes_help("the order was rejected or not placed", pending="still pending")
    watch_codes = exit_codes_help("rejected, cancelled or not found", pending="not shipped yet")
    ship_codes = exit_codes_help(
        "cannot be shipped", pending="dispatched, but not yet marked shipped"
    )
    cancel_codes = exit_codes_help("cannot be cancelled", pending="still being cancelled")

    orders = typer.Typer(
        help="Place, show, watch, list, ship and cancel orders.", no_args_is_help=True
    )
    orders.command(epilog=place_codes)(place)
    orders.command()(show)
    orders.command()(history)
    orders.command(epilog=watch_codes)(watch)
    orders.command(name="list")(list_orders)
    orders.command(epilog=ship_codes)(ship)
    orders.command(epilog=cancel_codes)(cancel)
    app.add_typer(orders, name="order")


def place(  # noqa: PLR0913, PLR0917  (one parameter per CLI option)
    home: HomeOption,
    lines: Annotated[
        list[str], typer.Argument(help="One or more order lines as SKU=QUANTITY, such as lamp=2.")
    ],
    customer: Annotated[
        str, typer.Option(help="Customer to sign in as. Ignored if DOCKYARD_TOKEN is set.")
    ] = "ada",
    card: Annotated[
        str, typer.Option(help="Card token, such as tok_ok, tok_declined or tok_3ds.")
    ] = "tok_ok",
    zone: Annotated[
        str, typer.Option(callback=parse_code, help="Destination country, as a two-letter code.")
    ] = "DE",
    coordination: Annotated[
        CoordinationMode, typer.Option(help="Coordination mode.")
    ] = CoordinationMode.ORCHESTRATED,
    key: IdempotencyKeyOption = "",
    wait: WaitOption = 10,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Place an order, and print each step until it is confirmed, rejected or waits for 3-D Secure.

    The times are those that the services recorded, since the order was placed. With --json, prints only the order.
    """
    address = {
        "name": customer,
        "street": "Quay 1",
        "city": "Dockside",
        "postcode": "20457",
        "zone": zone,
    }
    quantities = parse_quantities(lines, "SKU=QUANTITY, as in lamp=2")
    body = {
        "lines": [{"sku": sku, "quantity": quantity} for sku, quantity in quantities],
        "card_token": card,
        "ship_to": address,
        "coordination": coordination,
    }

    client = sign_in(home, "order", subject=customer, url=url)
    order: Mapping[str, Any]
    if as_json:
        order, _ = client.post_and_wait("/v1/orders", body, wait, idempotency_header(key))
        print_result(order, as_json, str)
    else:
        first_wait = min(wait, FIRST_WAIT_SECONDS)
        order, headers = client.post_and_wait(
            "/v1/orders", body, first_wait, idempotency_header(key)
        )
        is_replay = headers.get(REPLAYED_HEADER) == "true"
        order = follow_order(
            client, order, wait - first_wait, is_replay=is_replay, home=None if url else home
        )

    if order["status"] == "pending":
        sys.exit(EXIT_PENDING)
    if order["status"] in {"rejected", "cancelled"}:
        sys.exit(EXIT_FAILED)


def ship(
    home: HomeOption,
    order_id: ChangedIdArgument = None,
    wait: WaitOption = 30,
    as_json: JsonOption = False,
) -> None:
    """Dispatch a confirmed order and wait until it is marked as shipped."""
    _require_id_in_production(home, "", order_id)
    client = sign_in(home, "order", scope=ORDERS)
    whole_id = resolve_order_id(client, order_id)

    platform = find_platform(home)
    headers = platform.auth_headers("", *SHIPPING_SCOPES)

    async def run() -> dict[str, Any]:
        async with open_client(platform.urls, wait, headers=headers) as services:
            return await ship_order(services, whole_id)

    order = asyncio.run(run())
    print_result(order, as_json, lambda: _order_table([order]))
    if order["status"] != "shipped":
        sys.exit(EXIT_PENDING)


def cancel(
    home: HomeOption,
    order_id: ChangedIdArgument = None,
    reason: Annotated[
        str, typer.Option(help="Reason, recorded with the order.")
    ] = "customer changed their mind",
    key: IdempotencyKeyOption = "",
    wait: WaitOption = 10,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Cancel an order that has not shipped, and wait for the result."""
    _require_id_in_production(home, url, order_id)
    client = sign_in(home, "order", scope=ORDERS, url=url)
    order_id = resolve_order_id(client, order_id)

    order, _ = client.post_and_wait(
        f"{_order_path(order_id)}/cancel", {"reason": reason}, wait, idempotency_header(key)
    )

    if order["status"] != "cancelled":
        events = client.request("GET", f"{_order_path(order_id)}/history")["events"]
        last = events[-1]
        if last["type"] == "CancelRejected":
            raise RejectedError(
                f"{order_id} cannot be cancelled and stays {order['status']}: {format_error(last['data']['code'])}",
                code="cancel-rejected",
            )

    print_result(order, as_json, lambda: _order_table([order]))
    if order["status"] != "cancelled":
        sys.exit(EXIT_PENDING)


def show(
    home: HomeOption,
    order_id: IdArgument = None,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Show an order and its timeline across all services.

    Also shows the resources that were held for the order, and what an unfinished order is waiting for.
    """
    client = sign_in(home, "order", scope=ORDERS, url=url)
    order_id = resolve_order_id(client, order_id)

    order = client.request("GET", _order_path(order_id))
    timeline = client.request("GET", f"{_order_path(order_id)}/timeline")
    print_result(
        {"order": order, "timeline": timeline}, as_json, lambda: _render_order(order, timeline)
    )


def history(
    home: HomeOption,
    order_id: IdArgument = None,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Print the events recorded for an order, oldest first.

    Shows the version, time, type and data of each event in the order service's event store, such as OrderPlaced.
    """
    client = sign_in(home, "order", scope=ORDERS, url=url)
    order_id = resolve_order_id(client, order_id)

    response = client.request("GET", f"{_order_path(order_id)}/history")
    print_result(response, as_json, lambda: _events_table(response["events"]))


def watch(
    home: HomeOption,
    order_id: IdArgument = None,
    wait: Annotated[
        int, typer.Option(min=1, max=MAX_WATCH_SECONDS, help="Maximum seconds to watch.")
    ] = 300,
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Print an order's events as they happen, until it is shipped, rejected or cancelled.

    Starts with the stored events, and resumes after a disconnect. With --json, prints one object per line.
    """
    client = sign_in(home, "order", scope=ORDERS, url=url)
    path = _order_path(resolve_order_id(client, order_id))
    client.request("GET", path)  # Report a wrong address at once, instead of reconnecting.

    types: set[str] = set()

    def print_event(event: dict[str, Any]) -> None:
        types.add(event["type"])
        print_result(event, as_json, lambda: "  ".join(_event_cells(event)).rstrip())

    async def run() -> bool:
        urls = {"order": client.url}
        async with open_client(urls, wait, headers=client.auth_headers) as services:
            return await services.watch("order", f"{path}/events", print_event)

    if not asyncio.run(run()):
        sys.exit(EXIT_PENDING)
    if "OrderShipped" not in types:
        sys.exit(EXIT_FAILED)


def list_orders(
    home: HomeOption,
    customer: Annotated[str, typer.Option(help="Show only this customer's orders.")] = "",
    limit: LimitOption = 20,
    after: AfterOption = "",
    url: OrderUrlOption = "",
    as_json: JsonOption = False,
) -> None:
    """Print one page of orders, newest first.

    Shows each order's status, customer, lines and total.
    """
    query = {"customer": customer, "page_size": str(limit), "page_token": after}
    client = sign_in(home, "order", scope=ORDERS, url=url)
    page = client.request("GET", "/v1/orders", params=query)
    print_result(page, as_json, lambda: render_page(_order_table(page["orders"]), page))


def _require_id_in_production(home: Path, url: str, order_id: str | None) -> None:
    """Refuse to change the last order of a platform with real customers, where it can be any customer's."""
    if order_id is None and (url or not find_platform(home).has_development_key):
        raise typer.BadParameter(
            "pass the order's id: it is optional only on a development platform, without --url"
        )


def _order_path(order_id: str) -> str:
    return f"/v1/orders/{quote(order_id, safe='')}"


def _order_table(orders: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("order", "status", "customer", "lines", "total", "placed")
    for order in orders:
        table.add_row(
            order["order_id"],
            _format_status(order),
            order["customer_id"],
            _format_lines(order["lines"]),
            format_money(order["total"]),
            format_timestamp(order["placed_at"]),
        )
    return table


def _format_status(order: dict[str, Any]) -> str:
    status: str = order["status"]
    if order["reason"]:
        status = f"{status}: {format_error(order['reason'])}"
    if order.get("payment_confirmation"):
        status = f"{status}, waits for the customer"
    if order["parked_reason"]:
        status = f"{status}, parked: {order['parked_reason']}"
    return status


def _format_lines(lines: list[dict[str, Any]]) -> str:
    shown = ", ".join(f"{line['sku']}={line['quantity']}" for line in lines[:MAX_DISPLAY_LINES])
    hidden_count = len(lines) - MAX_DISPLAY_LINES
    return f"{shown} and {hidden_count} more" if hidden_count > 0 else shown


def _events_table(events: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("version", "recorded", "event", "data")
    for event in events:
        table.add_row(*_event_cells(event))
    return table


def _event_cells(event: dict[str, Any]) -> tuple[str, ...]:
    data = _format_fields({name: value for name, value in event["data"].items() if name != "at"})
    return str(event["version"]), format_timestamp(event["recorded_at"]), event["type"], data


def _format_fields(fields: dict[str, Any]) -> str:
    return ", ".join(f"{name}: {_format_value(value)}" for name, value in fields.items())


def _format_value(value: Any) -> str:
    """Format a field of an order event for display. The event store does not keep the order of an object's fields."""
    match value:
        case {"minor_units": _}:
            return format_money(value)
        case {"name": name, "street": street, "postcode": postcode, "city": city, "zone": zone}:
            return f"({name}, {street}, {postcode} {city}, {zone})"
        case dict():
            return f"({_format_fields(value)})"
        case list():
            return " ".join(map(_format_value, value))
        case _:
            return "none" if value is None else str(value)


def _render_order(
    order: dict[str, Any], timeline: dict[str, Any], now: datetime | None = None
) -> RenderableType:
    label = f"{timeline['coordination']} order"
    confirmation = [PlainTextLine(line) for line in describe_confirmation(order)]
    return Group(
        _order_table([order]),
        *confirmation,
        "",
        render_timeline(timeline, order["order_id"], label, now),
    )
