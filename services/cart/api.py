"""The REST API of the cart service. Any user may call it, and reaches only their own carts."""

from typing import Annotated

from fastapi import APIRouter, Depends, Query, Request, Response, Security
from pydantic import Field

from cart import current, handlers
from cart.schemas import CartOut, CheckoutIn, EditsIn, QuantityIn
from cart.store import Consistency
from dockyard import authenticate, rate_limit
from dockyard.http import StrictJsonRoute
from shop.fields import ID, Sku

router = APIRouter(
    prefix="/v1", tags=["carts"], route_class=StrictJsonRoute, dependencies=[Security(authenticate)]
)

CartId = Annotated[
    str,
    ID,
    Field(description="An id of your choice. Each customer has their own.", examples=["home"]),
]
ConsistencyQuery = Annotated[
    Consistency | None,
    Query(
        description="How many Cassandra replicas must respond. By default a quorum, or one if there is no quorum."
    ),
]


@router.get("/carts/{cart_id}")
async def get_cart(
    cart_id: CartId, response: Response, consistency: ConsistencyQuery = None
) -> CartOut:
    """Return a cart. A cart that was never edited is empty."""
    cart = await handlers.get_cart(cart_id, consistency)
    return _mark_stale(response, cart)


@router.post("/carts/{cart_id}/edits", dependencies=[Depends(rate_limit(handlers.edit_rate))])
async def edit_cart(
    cart_id: CartId, body: EditsIn, response: Response, consistency: ConsistencyQuery = None
) -> CartOut:
    """Merge edits into a cart. Sending an edit again has no effect, so the request needs no idempotency key."""
    cart = await handlers.edit_cart(cart_id, body, consistency)
    return _mark_stale(response, cart)


@router.post("/carts/{cart_id}/checkout")
async def checkout_cart(cart_id: CartId, body: CheckoutIn, request: Request) -> CartOut:
    """Place an order for a cart's items, once. A retry returns the same `order_id`.

    The response has exactly the items that were ordered. If a different checkout has ordered the cart, the response is
    409 (`cart-ordered`) with that order's id in `details`. Follow the order at the order service, which may still
    reject it.
    """
    return await handlers.checkout(cart_id, body, request.headers["Authorization"])


@router.get("/current-cart")
async def get_current_cart(request: Request) -> CartOut:
    """Return the caller's current cart, which is never an ordered one. Check it out by its `cart_id` and `version`."""
    return await current.get_current_cart(request.headers["Authorization"])


@router.put("/current-cart/items/{sku}", dependencies=[Depends(rate_limit(handlers.edit_rate))])
async def set_item(sku: Sku, body: QuantityIn, request: Request) -> CartOut:
    """Set a product's quantity in the current cart. The client needs no device id and no version vector."""
    return await current.set_item(sku, body.quantity, request.headers["Authorization"])


def _mark_stale(response: Response, cart: CartOut) -> CartOut:
    if cart.stale:
        response.headers["Dockyard-Stale"] = "true"
    return cart
