"""The loyalty service over REST."""

from typing import Annotated

from fastapi import APIRouter

from libs.edge.bodies import ResponseBody, StrictJsonRoute, field_constraints
from libs.participant.audit_trail_schema import AuditTrailOut, trail_to_response
from services.loyalty.application import LoyaltyApplicationService


class BalanceOut(ResponseBody):
    customer_id: str
    points: int


def create_router(application: LoyaltyApplicationService) -> APIRouter:
    """The routes of the loyalty service."""
    routes = APIRouter(prefix="/v1", tags=["loyalty"], route_class=StrictJsonRoute)

    @routes.get("/customers/{customer_id}/points")
    async def get_balance(customer_id: Annotated[str, field_constraints("customer_id")]) -> BalanceOut:
        """The points that a customer has."""
        return BalanceOut(customer_id=customer_id, points=await application.balance(customer_id))

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: Annotated[str, field_constraints("transaction_id")]) -> AuditTrailOut:
        """What loyalty did for a transaction."""
        return trail_to_response(transaction_id, await application.trail(transaction_id))

    return routes
