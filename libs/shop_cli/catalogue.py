"""The `dockyard product` and `dockyard carrier` commands, which manage the catalogue, stock and carriers."""

from typing import Annotated, Any
from urllib.parse import quote

import typer

from shop_cli.options import SignedInClient, format_money, parse_code, parse_quantities, sign_in
lazy from dockyard_cli import (
    AfterOption,
    ApiResponseError,
    HomeOption,
    IdempotencyKeyOption,
    JsonOption,
    LimitOption,
    ResponsiveTable,
    idempotency_header,
    print_result,
    print_stderr,
    render_page,
)
lazy from shop.money import Money
lazy from shop.scopes import CARRIERS, CATALOGUE


def register(app: typer.Typer) -> None:
    products = typer.Typer(help="Add, restock and list products.", no_args_is_help=True)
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
    sku: Annotated[str, typer.Argument(help="Product id (SKU).")],
    price: Annotated[
        str, typer.Option(help="Unit price in major units: 49.99 for EUR, 500 for JPY, 0 if free.")
    ],
    name: Annotated[
        str, typer.Option(help="Display name. Defaults to the current name, or else the SKU.")
    ] = "",
    stock: Annotated[
        int, typer.Option(min=0, help="Initial stock. Ignored if the product exists.")
    ] = 0,
    currency: Annotated[
        str, typer.Option(callback=parse_code, help="ISO 4217 currency code.")
    ] = "EUR",
    key: IdempotencyKeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add a product, or update its price and name.

    The stock of an existing product does not change. Use `dockyard product receive` to add stock.
    """
    cost = {"minor_units": Money.parse(price.strip(), currency).minor_units, "currency": currency}
    inventory = sign_in(home, "inventory", scope=CATALOGUE)

    product = {
        "sku": sku,
        "name": name or _fetch_product_name(inventory, sku),
        "price": cost,
        "on_hand": stock,
    }
    added = inventory.request(
        "POST", "/v1/products", json={"products": [product]}, headers=idempotency_header(key)
    )

    if stock and added["products"][0]["on_hand"] != stock:
        print_stderr(
            f"{sku} already exists, so its stock is unchanged: add stock with `dockyard product receive {sku} {stock}`"
        )
    print_result(added, as_json, lambda: _products_table(added["products"]))


def receive_stock(
    home: HomeOption,
    sku: Annotated[str, typer.Argument(help="Product id (SKU).")],
    quantity: Annotated[int, typer.Argument(min=1, help="Number of units received.")],
    key: IdempotencyKeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add received units to a product's stock."""
    inventory = sign_in(home, "inventory", scope=CATALOGUE)
    path = f"/v1/products/{quote(sku, safe='')}/receipts"
    received = inventory.request(
        "POST", path, json={"quantity": quantity}, headers=idempotency_header(key)
    )
    print_result(received, as_json, lambda: _products_table([received]))


def list_products(
    home: HomeOption, limit: LimitOption = 50, after: AfterOption = "", as_json: JsonOption = False
) -> None:
    """List products with their price and stock, sorted by SKU."""
    query = {"page_size": str(limit), "page_token": after}
    inventory = sign_in(home, "inventory", scope=CATALOGUE)
    page = inventory.request("GET", "/v1/products", params=query)
    print_result(page, as_json, lambda: render_page(_products_table(page["products"]), page))


def add_carrier(
    home: HomeOption,
    carrier_id: Annotated[str, typer.Argument(help="Carrier id.")],
    zones: Annotated[
        list[str], typer.Argument(help="Daily capacity per country, such as DE=100 FR=50.")
    ],
    name: Annotated[str, typer.Option(help="Display name. Defaults to the id.")] = "",
    key: IdempotencyKeyOption = "",
    as_json: JsonOption = False,
) -> None:
    """Add a shipping carrier, or update its daily capacity."""
    capacities = parse_quantities(zones, "COUNTRY=PARCELS, as in DE=100")
    carrier = {
        "carrier_id": carrier_id,
        "name": name or carrier_id,
        "zones": [
            {"zone": parse_code(zone), "parcels_per_day": parcels} for zone, parcels in capacities
        ],
    }

    shipping = sign_in(home, "shipping", scope=CARRIERS)
    added = shipping.request("POST", "/v1/carriers", json=carrier, headers=idempotency_header(key))
    print_result(added, as_json, lambda: _carriers_table([added]))


def list_carriers(
    home: HomeOption, limit: LimitOption = 50, after: AfterOption = "", as_json: JsonOption = False
) -> None:
    """List shipping carriers with their daily capacity per country."""
    query = {"page_size": str(limit), "page_token": after}
    shipping = sign_in(home, "shipping", scope=CARRIERS)
    page = shipping.request("GET", "/v1/carriers", params=query)
    print_result(page, as_json, lambda: render_page(_carriers_table(page["carriers"]), page))


def _fetch_product_name(inventory: SignedInClient, sku: str) -> str:
    """Return a product's current display name, or its SKU if inventory responds with an error, such as 404."""
    try:
        product = inventory.request("GET", f"/v1/products/{quote(sku, safe='')}")
        return str(product["name"])
    except ApiResponseError:
        return sku


def _products_table(products: list[dict[str, Any]]) -> ResponsiveTable:
    numeric_columns = ("price", "on hand", "reserved", "sold")
    table = ResponsiveTable("sku", "name", *numeric_columns, right=numeric_columns)
    for product in products:
        counts = (str(product[name]) for name in ("on_hand", "reserved", "sold"))
        table.add_row(product["sku"], product["name"], format_money(product["price"]), *counts)
    return table


def _carriers_table(carriers: list[dict[str, Any]]) -> ResponsiveTable:
    table = ResponsiveTable("carrier", "name", "parcels per day")
    for carrier in carriers:
        zones = ", ".join(f"{zone['zone']}={zone['parcels_per_day']}" for zone in carrier["zones"])
        table.add_row(carrier["carrier_id"], carrier["name"], zones)
    return table
