"""The products and the cart. The cart service keeps the cart, so all of a customer's browsers show the same one."""

import asyncio
from typing import Annotated, Any

from fastapi import APIRouter, Form, Request, Response, Security

from dockyard import InvalidRequestError, anonymous
from shop.fields import Sku
from shop.schemas import PageToken
from storefront.backend import add_products, carts, optional, orders
from storefront.notices import Notice, describe
from storefront.pages import redirect, render
from storefront.session import SIGNED_IN, find_caller

router = APIRouter()


@router.get("/", dependencies=[Security(anonymous)])
async def show_products(request: Request, page: PageToken = "") -> Response:
    """Ask two services at once (API composition). The page needs the products, but appears without the cart."""
    products, cart = await asyncio.gather(
        orders.get(request, "/v1/products", page_token=page),
        optional(_find_cart(request)),
    )

    in_cart = {item["sku"]: item["quantity"] for item in cart["items"]} if cart else {}
    return await render(request, "products.html", page=products, cart=cart, in_cart=in_cart)


@router.get("/cart", dependencies=[SIGNED_IN])
async def show_cart(request: Request) -> Response:
    return await _render_cart(request)


@router.post("/cart/{sku}/add", dependencies=[SIGNED_IN])
async def add_to_cart(request: Request, sku: Sku) -> Response:
    """Add a product unless the cart has it. So neither a double click nor an outdated page changes a quantity."""
    cart = await carts.get(request, "/v1/current-cart")
    if all(item["sku"] != sku for item in cart["items"]):
        await carts.send(request, "PUT", f"/v1/current-cart/items/{sku}", {"quantity": 1})
    return redirect(request, "/cart")


@router.post("/cart/{sku}", dependencies=[SIGNED_IN])
async def set_quantity(
    request: Request, sku: Sku, quantity: Annotated[str, Form()] = ""
) -> Response:
    try:
        body = {"quantity": _parse_quantity(quantity)}
        await carts.send(request, "PUT", f"/v1/current-cart/items/{sku}", body)
    except InvalidRequestError as error:
        problem = error.fields.get("quantity", "").replace("Input should", "must")
        invalid = {"sku": sku, "typed": quantity, "problem": problem}
        return await _render_cart(request, describe(error), invalid)

    return redirect(request, "/cart")


async def _find_cart(request: Request) -> Any:
    return await carts.get(request, "/v1/current-cart") if await find_caller(request) else None


async def _render_cart(
    request: Request, notice: Notice | None = None, invalid: dict[str, str] | None = None
) -> Response:
    cart = await carts.get(request, "/v1/current-cart")
    lines = await add_products(request, cart["items"])
    return await render(request, "cart.html", notice, cart=cart, lines=lines, invalid=invalid)


def _parse_quantity(text: str) -> int:
    try:
        return int(text)
    except ValueError:
        requirement = "must be a whole number"
        raise InvalidRequestError(requirement, fields={"quantity": requirement}) from None
