"""Rebuilding what readers see of orders, over REST: for operators."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import Field

from libs.edge.bodies import ResponseBody, StrictJsonRoute
from libs.edge.http import idempotency_key
from libs.eventsourcing.rebuild import ProjectionRebuilder


class RebuildProgressOut(ResponseBody):
    is_done: bool = Field(description="the new view serves; until then, ask again under the same key")
    position: int = Field(description="the event that it has reached")
    newest: int = Field(description="the newest event that there is")
    quarantined_streams: int = Field(description="orders whose events this version cannot read; they are tried again")


def create_router(rebuild: ProjectionRebuilder) -> APIRouter:
    routes = APIRouter(prefix="/v1/projections", tags=["projections"], route_class=StrictJsonRoute)

    @routes.post("/orders/rebuild")
    async def rebuild_order_projection(key: Annotated[str, Depends(idempotency_key)]) -> RebuildProgressOut:
        """Works on a new order view for a few seconds at most, beside the one that serves, and says how far it is."""
        return RebuildProgressOut.model_validate(await rebuild.resume(key))

    return routes
