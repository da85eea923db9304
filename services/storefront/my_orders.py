"""A customer's orders. The order service finds only those of the token's user."""

import asyncio
import os
from typing import Annotated, Any

from fastapi import APIRouter, Form, Request, Response

from shop.fields import ID
from shop.schemas import MAX_PAGE_SIZE, PageToken
from storefront.backend import add_products, optional, orders
from storefront.pages import redirect, render
from storefront.progress import describe_progress
from storefront.session import SIGNED_IN

# For the links to an order's trace, in development. `dockyard up` and Compose set these.
CONSOLE_URL = os.getenv("DOCKYARD_CONSOLE_URL", "http://127.0.0.1:8100")
JAEGER_URL = os.getenv("DOCKYARD_CONSOLE_JAEGER_URL", "")

OrderId = Annotated[str, ID]

router = APIRouter(dependencies=[SIGNED_IN])


@router.get("/orders")
async def list_orders(request: Request, page: PageToken = "") -> Response:
    """List from the read model, which lags behind the writes (CQRS). `up_to_date` waits for the newest order."""
    found, catalogue = await asyncio.gather(
        optional(orders.get(request, "/v1/orders", page_token=page, up_to_date="true")),
        optional(orders.get(request, "/v1/products", page_size=str(MAX_PAGE_SIZE))),
    )
    may_lag = found is None
    if may_lag:
        found = await orders.get(request, "/v1/orders", page_token=page)

    names = {item["sku"]: item["name"] for item in catalogue["products"]} if catalogue else {}
    return await render(request, "orders.html", page=found, may_lag=may_lag, names=names)


@router.get("/orders/{order_id}")
async def show_order(request: Request, order_id: OrderId, earlier: bool = False) -> Response:
    order = await orders.get(request, f"/v1/orders/{order_id}")
    lines, timeline = await asyncio.gather(
        add_products(request, order["lines"]), _find_timeline(request, order_id)
    )

    return await render(
        request,
        "order.html",
        order=order,
        lines=lines,
        progress=describe_progress(order, timeline),
        is_earlier=earlier,
        console_url=CONSOLE_URL,
        trace_url=f"{JAEGER_URL}/trace/{timeline['trace_id']}" if JAEGER_URL and timeline else "",
    )


@router.get("/orders/{order_id}/progress")
async def show_progress(request: Request, order_id: OrderId) -> Response:
    """Return the part of an order's page that live.js replaces."""
    order = await orders.get(request, f"/v1/orders/{order_id}")
    timeline = await _find_timeline(request, order_id)

    progress = describe_progress(order, timeline)
    return await render(request, "progress.html", order=order, progress=progress)


@router.post("/orders/{order_id}/cancel")
async def cancel_order(
    request: Request, order_id: OrderId, version: Annotated[int, Form(ge=1, lt=2**31)]
) -> Response:
    """Cancel an order. The key names the version that the page has shown, so a repeat of the form is a retry."""
    path = f"/v1/orders/{order_id}/cancel"
    await orders.send(request, "POST", path, key=f"cancel:{order_id}:{version}")
    return redirect(request, f"/orders/{order_id}")


async def _find_timeline(request: Request, order_id: str) -> Any:
    """Call this after reading the order, so that a finished order has all of its steps."""
    return await optional(orders.get(request, f"/v1/orders/{order_id}/timeline"))
