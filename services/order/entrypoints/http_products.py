"""What can be ordered, over REST."""

from fastapi import APIRouter, Response
from pydantic import Field

from libs.edge.bodies import ResponseBody, StrictJsonRoute
from services.order.entrypoints.http import MoneyOut, Sku
from services.order.read_model import ProductAvailability

DOCKYARD_STALE = "Dockyard-Stale"


class ProductOut(ResponseBody):
    sku: str
    name: str
    price: MoneyOut
    available: int | None = Field(description="how many can be ordered; null when that is not known")


def create_router(availability: ProductAvailability) -> APIRouter:
    """The routes for whoever shows products."""
    routes = APIRouter(prefix="/v1", tags=["products"], route_class=StrictJsonRoute)

    @routes.get("/products/{sku}")
    async def get_product(sku: Sku, response: Response) -> ProductOut:
        """One product and how many of it can be ordered, as inventory says.

        While inventory cannot be asked it is as inventory said last: then the answer has `Dockyard-Stale: true`, and
        `Age` in seconds (RFC 9111 §5.1) if it ever said so.
        """
        view = await availability.get(sku)
        if view.is_stale:
            response.headers[DOCKYARD_STALE] = "true"
        if view.age_seconds is not None:
            response.headers["Age"] = str(int(view.age_seconds))
        return ProductOut.model_validate(view)

    return routes
