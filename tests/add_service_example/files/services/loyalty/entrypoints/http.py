"""The REST API of the loyalty service."""

from typing import Annotated

from fastapi import APIRouter

from dockyard.http.json_bodies import ResponseBody, StrictJsonRoute
from dockyard.participant.audit_trail_responses import AuditTrailOut, trail_to_response
from dockyard.validation import TRANSACTION_ID
from loyalty.application import LoyaltyApplicationService
from shop.fields import ID


class BalanceOut(ResponseBody):
    customer_id: str
    points: int


def create_router(application: LoyaltyApplicationService) -> APIRouter:
    """Create the router with the REST routes of the loyalty service."""
    routes = APIRouter(prefix="/v1", tags=["loyalty"], route_class=StrictJsonRoute)

    @routes.get("/customers/{customer_id}/points")
    async def get_balance(customer_id: Annotated[str, ID]) -> BalanceOut:
        """Get a customer's loyalty points, not counting those that are only held."""
        return BalanceOut(customer_id=customer_id, points=await application.get_balance(customer_id))

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: Annotated[str, TRANSACTION_ID]) -> AuditTrailOut:
        """Get the loyalty audit trail of a transaction, including how long points were held or locked."""
        return trail_to_response(transaction_id, await application.get_trail(transaction_id))

    return routes
