"""`dockyard product add`, `receive`, `list`; `dockyard carrier add`, `list`: what a shop needs before it can sell."""

from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

import typer

from dockyard.asking import AfterOption, Declined, KeyOption, LimitOption, ask, new_key, running
from dockyard.terminal import HomeOption, JsonOption, answer, complain, money

if TYPE_CHECKING:
    from dockyard.tables import Table


def register(app: typer.Typer) -> None:
    products = typer.Typer(help="Add and list products.", no_args_is_help=True)
    products.command(name="add")(add_product)
    products.command(name="receive")(receive_stock)
    products.command(name="list")(list_products)
    app.add_typer(products, name="product")
    carriers = typer.Typer(help="Add and list carriers.", no_args_is_help=True)
    carriers.command(name="add")(add_carrier)
    carriers.command(name="list")(list_carriers)
    app.add_typer(carriers, name="carrier")


def add_product(
    home: HomeOption,
    sku: Annotated[str, typer.Argument(help="What orders call it.")],
    price: Annotated[str, typer.Option(help="The unit price in major units: 49.99 for EUR, 500 for JPY.")],
    name: Annotated[str, typer.Option(help="What people call it; by default its SKU, or as before.")] = "",
    stock: Annotated[int, typer.Option(min=0, help="How many there are, if it is new.")] = 0,
    currency: Annotated[str, typer.Option(help="An ISO 4217 currency code.")] = "EUR",
    key: KeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add a product with its first stock; one that exists gets the price, and keeps its stock."""
    from libs.kernel.money import Money

    cost = {"minor_units": Money.parse(price, currency).minor_units, "currency": currency}
    url = running(home).urls["inventory"]
    product = {"sku": sku, "name": name or _name_of(url, sku), "price": cost, "on_hand": stock}
    added = ask(url, "POST", "/v1/products", json={"products": [product]}, headers=new_key(key))
    if stock and added["products"][0]["on_hand"] != stock:
        complain(f"{sku} keeps the stock that it had: `dockyard product receive {sku} {stock}` adds to it")
    answer(added, as_json, lambda: _products_table(added["products"]))


def _name_of(url: str, sku: str) -> str:
    """What people call it so far; its SKU when it is new."""
    try:
        return str(ask(url, "GET", f"/v1/products/{quote(sku, safe='')}")["name"])
    except Declined:
        return sku


def receive_stock(
    home: HomeOption,
    sku: Annotated[str, typer.Argument(help="What orders call it.")],
    quantity: Annotated[int, typer.Argument(min=1, help="How many came.")],
    key: KeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add a delivery to a product's stock."""
    url = running(home).urls["inventory"]
    path = f"/v1/products/{quote(sku, safe='')}/receipts"
    received = ask(url, "POST", path, json={"quantity": quantity}, headers=new_key(key))
    answer(received, as_json, lambda: _products_table([received]))


def list_products(
    home: HomeOption, limit: LimitOption = 50, after: AfterOption = "", as_json: JsonOption = False
) -> None:
    """List products with their price and stock, by SKU."""
    from dockyard.tables import paged

    query = {"page_size": str(limit), "page_token": after}
    page = ask(running(home).urls["inventory"], "GET", "/v1/products", params=query)
    answer(page, as_json, lambda: paged(_products_table(page["products"]), page))


def add_carrier(
    home: HomeOption,
    carrier_id: Annotated[str, typer.Argument(help="Its id.")],
    zones: Annotated[list[str], typer.Argument(help="Parcels a day by country: DE=100, as often as you like.")],
    name: Annotated[str, typer.Option(help="What people call it; by default its id.")] = "",
    key: KeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add a carrier, or change what it promises."""
    carrier = {"carrier_id": carrier_id, "name": name or carrier_id, "zones": [_zone(zone) for zone in zones]}
    added = ask(running(home).urls["shipping"], "POST", "/v1/carriers", json=carrier, headers=new_key(key))
    answer(added, as_json, lambda: _carriers_table([added]))


def list_carriers(
    home: HomeOption, limit: LimitOption = 50, after: AfterOption = "", as_json: JsonOption = False
) -> None:
    """List carriers with how many parcels a day they take to which country."""
    from dockyard.tables import paged

    query = {"page_size": str(limit), "page_token": after}
    page = ask(running(home).urls["shipping"], "GET", "/v1/carriers", params=query)
    answer(page, as_json, lambda: paged(_carriers_table(page["carriers"]), page))


def _zone(text: str) -> dict[str, Any]:
    zone, _, parcels = text.partition("=")
    if not (zone and parcels.isdecimal()):
        raise typer.BadParameter(f"{text!r} is not COUNTRY=PARCELS, as in DE=100")
    return {"zone": zone, "parcels_per_day": int(parcels)}


def _products_table(products: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    numbers = ("price", "on hand", "reserved", "sold")
    table = Table("sku", "name", *numbers, right=numbers)
    for one in products:
        counts = (str(one[name]) for name in ("on_hand", "reserved", "sold"))
        table.add_row(one["sku"], one["name"], money(one["price"]), *counts)
    return table


def _carriers_table(carriers: list[dict[str, Any]]) -> "Table":
    from dockyard.tables import Table

    table = Table("carrier", "name", "parcels a day")
    for one in carriers:
        zones = ", ".join(f"{zone['zone']}={zone['parcels_per_day']}" for zone in one["zones"])
        table.add_row(one["carrier_id"], one["name"], zones)
    return table
