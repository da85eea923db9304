"""The page for staff. Each of its sections comes from another service, and appears even if the others are down."""

import asyncio
from typing import Annotated, Any

from fastapi import APIRouter, Request, Response, Security

from dockyard import Caller, PermissionDeniedError, anonymous
from shop.fields import ID
from shop.scopes import DISPATCH
from storefront.backend import Api, optional
from storefront.pages import redirect, render
from storefront.parts import STAFF_SECTIONS
from storefront.session import SIGNED_IN, STAFF_PATH

shipping = Api("shipping")

router = APIRouter(prefix=STAFF_PATH)


async def load_shipments(request: Request) -> Any:
    page = request.query_params.get("page", "")
    return await shipping.get(request, "/v1/waiting-shipments", page_token=page)


# Each section's template, the scope that it needs, and the function that loads it.
SECTIONS = [("shipments.html", DISPATCH, load_shipments), *STAFF_SECTIONS]


@router.get("/")
async def show_staff_page(request: Request, caller: Annotated[Caller, SIGNED_IN]) -> Response:
    loaders = {template: load for template, scope, load in SECTIONS if caller.has_scope(scope)}
    if not loaders:
        raise PermissionDeniedError("this page is only for staff")

    results = await asyncio.gather(*(optional(load(request)) for load in loaders.values()))
    return await render(request, "staff.html", sections=zip(loaders, results, strict=True))


@router.post("/shipments/{shipment_id}/dispatch", dependencies=[SIGNED_IN])
async def dispatch_shipment(request: Request, shipment_id: Annotated[str, ID]) -> Response:
    path = f"/v1/shipments/{shipment_id}/dispatch"
    await shipping.send(request, "POST", path, key=f"dispatch:{shipment_id}")
    return redirect(request, f"{STAFF_PATH}/")


@router.get("", dependencies=[Security(anonymous)])
async def add_slash(request: Request) -> Response:
    return redirect(request, f"{STAFF_PATH}/")
