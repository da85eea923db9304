"""The admin API that lists a service's projections and rebuilds their read models."""

from collections.abc import Callable
from typing import Annotated

from fastapi import APIRouter, Depends, Path, Query
from pydantic import Field

from dockyard.auth.identity import current_caller
from dockyard.auth.routes import OPERATORS, READING_OPERATORS
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.connection import Connection
from dockyard.errors import NotFoundError
from dockyard.eventsourcing.failed_events import find_first_failure
from dockyard.eventsourcing.projection import MAX_NAME_LENGTH, NAME_PATTERN, Projection
from dockyard.eventsourcing.rebuild import read_progress
from dockyard.http.idempotency_header import idempotency_key
from dockyard.http.json_bodies import ResponseBody, StrictJsonRoute
from dockyard.request.metadata import callers_key
from dockyard.telemetry.logs import get_logger

log = get_logger(__name__)


class _ProgressOut(ResponseBody):
    position: int = Field(description="The event store position that the read model has reached.")
    newest: int = Field(
        description="The last position in the event store, or in that of the publisher."
    )
    quarantined_streams: int = Field(
        description="The number of aggregates whose events could not be applied. They are retried later."
    )


class UnappliedEventOut(ResponseBody):
    """An event that a projection cannot apply. It is retried until it succeeds."""

    position: int = Field(description="The event's position in the event store.")
    type: str = Field(description="Empty if the publisher cannot deliver the event.")
    aggregate_id: str
    error: str = Field(description="The error of the latest attempt.")
    attempts: int


class ProjectionOut(_ProgressOut):
    """A projection and the progress of its read model."""

    name: str
    publisher: str | None = Field(
        description="The other service whose history the projection follows, if any."
    )
    stopped_at: UnappliedEventOut | None = Field(
        description="The event at which the projection has stopped, if any."
    )


class ProjectionListOut(ResponseBody):
    """The projections of a service."""

    projections: list[ProjectionOut]


class RebuildProgressOut(_ProgressOut):
    """The progress of a read model that is being rebuilt."""

    is_done: bool = Field(
        description="True once the new read model is live. Until then, repeat the request with the same key."
    )


class ProjectionAdmin:
    """The operators' API for the projections of one service."""

    def __init__(self, get_context: Callable[[], FrameworkContext]) -> None:
        self._get_context = get_context
        self._projections: dict[str, Projection] = {}

    def add(self, projection: Projection) -> None:
        """Register a projection. Raises `ValueError` if its name or one of its tables is taken."""
        if projection.name in self._projections:
            raise ValueError(f"the service already has a projection named {projection.name}")

        tables = {item.fullname for item in projection.tables}
        for other in self._projections.values():
            shared = tables & {item.fullname for item in other.tables}
            if shared:
                raise ValueError(
                    f"{projection.name} and {other.name} both write {min(shared)}, so a rebuild of one would lose the"
                    " other's rows: use one projection, with several aggregate classes in `of`"
                )

        self._projections[projection.name] = projection

    def create_router(self) -> APIRouter:
        """Create the admin routes under `/v1/projections`."""
        routes = APIRouter(
            prefix="/v1/projections", tags=["projections"], route_class=StrictJsonRoute
        )

        @routes.get("", dependencies=READING_OPERATORS)
        async def list_projections() -> ProjectionListOut:
            """List the service's read models and how far each has caught up with the event store."""
            async with self._get_context().database.read() as connection:
                items = [
                    await _describe(connection, projection)
                    for projection in self._projections.values()
                ]
            return ProjectionListOut(projections=items)

        @routes.post("/{name}/rebuild", dependencies=OPERATORS)
        async def rebuild_projection(
            name: Annotated[
                str,
                Path(
                    max_length=MAX_NAME_LENGTH,
                    pattern=f"^{NAME_PATTERN.pattern}$",
                    description="Replace the example with a name from `GET /v1/projections`.",
                    examples=["trip_list"],
                ),
            ],
            key: Annotated[str, Depends(idempotency_key)],
            force: Annotated[
                bool, Query(description="Replace the read model even with an incomplete one.")
            ] = False,
        ) -> RebuildProgressOut:
            """Start or continue the rebuild of a read model, and return its progress.

            Each request works for a few seconds at most. Repeat it with the same `Idempotency-Key` until `is_done` is
            true. The old read model serves queries until then.
            """
            if name not in self._projections:
                raise NotFoundError(
                    f"projection {name[:64]} not found; the service has {', '.join(self._projections)}"
                )

            log.info(
                "projection rebuild requested",
                extra={"projection": name, "operator": current_caller().subject},
            )
            progress = await self._projections[name].rebuild(callers_key(key), force=force)
            return RebuildProgressOut.model_validate(progress)

        return routes


async def _describe(connection: Connection, projection: Projection) -> ProjectionOut:
    position, newest, count = await read_progress(connection, projection.name, projection.source)

    stopped_at = None
    if not projection.quarantine:
        failed = await find_first_failure(connection, projection.name)
        if failed is not None:
            stopped_at = UnappliedEventOut.model_validate(failed)

    return ProjectionOut(
        name=projection.name,
        publisher=projection.source.publisher or None,
        position=position,
        newest=newest,
        quarantined_streams=count,
        stopped_at=stopped_at,
    )
