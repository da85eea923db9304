"""The loyalty service over REST."""

from typing import Annotated

from fastapi import APIRouter

from libs.edge.bodies import ResponseBody, Route, limits
from libs.participant.trail_schema import TrailOut, trail_out
from services.loyalty.application import Application


class BalanceOut(ResponseBody):
    customer_id: str
    points: int


def router(application: Application) -> APIRouter:
    """The routes of the loyalty service."""
    routes = APIRouter(prefix="/v1", tags=["loyalty"], route_class=Route)

    @routes.get("/customers/{customer_id}/points")
    async def get_balance(customer_id: Annotated[str, limits("customer_id")]) -> BalanceOut:
        """The points that a customer has."""
        return BalanceOut(customer_id=customer_id, points=await application.balance(customer_id))

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: Annotated[str, limits("transaction_id")]) -> TrailOut:
        """What loyalty did for a transaction."""
        return trail_out(transaction_id, await application.trail(transaction_id))

    return routes
