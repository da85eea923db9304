"""The admin REST API for rebuilding the order read model from the event store."""

from typing import Annotated

from fastapi import APIRouter, Depends
from pydantic import Field

from dockyard.eventsourcing.rebuild import ProjectionRebuilder
from dockyard.http.app import idempotency_key
from dockyard.http.json_bodies import ResponseBody, StrictJsonRoute


class ProjectionRebuildProgressOut(ResponseBody):
    is_done: bool = Field(
        description="True once the new read model is live. Until then, repeat the request with the same key."
    )
    position: int = Field(description="The position of the last event applied to the new read model.")
    newest: int = Field(description="The position of the newest event in the event store.")
    quarantined_streams: int = Field(
        description="The number of orders whose events could not be applied. They are retried later."
    )


def create_router(rebuild: ProjectionRebuilder) -> APIRouter:
    routes = APIRouter(prefix="/v1/projections", tags=["projections"], route_class=StrictJsonRoute)

    @routes.get("", include_in_schema=False)
    async def list_projections() -> dict[str, list[dict[str, str]]]:
        return {"projections": [{"name": "orders"}]}

    @routes.post("/orders/rebuild")
    async def rebuild_order_projection(key: Annotated[str, Depends(idempotency_key)]) -> ProjectionRebuildProgressOut:
        """Start or continue a rebuild of the order read model, and return its progress.

        Each request works for a few seconds at most. Repeat it with the same `Idempotency-Key` until `is_done` is true.
        The old read model serves queries until then.
        """
        return ProjectionRebuildProgressOut.model_validate(await rebuild.resume(key))

    return routes
