"""The public REST API for reading a product's price and available stock."""

from fastapi import APIRouter, Response
from pydantic import Field

from dockyard.http.json_bodies import ResponseBody, StrictJsonRoute
from order.entrypoints.http import MoneyOut, Sku
from order.read_ports import ProductAvailabilityReader

DOCKYARD_STALE = "Dockyard-Stale"


class ProductAvailabilityOut(ResponseBody):
    sku: str
    name: str
    price: MoneyOut
    available: int | None = Field(description="The number of units that can be ordered, or null if unknown.")


def create_router(availability: ProductAvailabilityReader) -> APIRouter:
    """Create the public route that returns a product and its availability."""
    routes = APIRouter(prefix="/v1", tags=["products"], route_class=StrictJsonRoute)

    @routes.get("/products/{sku}")
    async def get_product(sku: Sku, response: Response) -> ProductAvailabilityOut:
        """Return a product and its available stock.

        While the inventory service is unavailable, the response comes from a cache and has `Dockyard-Stale: true`. If
        the stock level is cached, `Age` gives its age in seconds (RFC 9111 §5.1).
        """
        view = await availability.get(sku)
        if view.is_stale:
            response.headers[DOCKYARD_STALE] = "true"
        if view.age_seconds is not None:
            response.headers["Age"] = str(int(view.age_seconds))
        return ProductAvailabilityOut.model_validate(view)

    return routes
