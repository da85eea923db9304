"""The admin REST API that shows an aggregate's events, and its state after each of them."""

import json
from annotationlib import Format, get_annotations
from collections.abc import AsyncIterator, Mapping
from contextlib import suppress
from datetime import datetime
from typing import Annotated, Any

import msgspec
from fastapi import APIRouter, Security
from pydantic import BaseModel, Field

from dockyard.auth.identity import OPERATOR_EVENTS
from dockyard.auth.routes import authenticate
from dockyard.errors import NotFoundError
from dockyard.eventsourcing.aggregate import Aggregate, advance, definition_of
from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.repository import Repository
from dockyard.http.json_bodies import ResponseBody
from dockyard.validation import TRANSACTION_ID

# Each version carries a whole state, so the response grows with the square of the history.
MAX_VERSIONS = 100

AggregateId = Annotated[
    str,
    TRANSACTION_ID,
    Field(
        description="Replace the example with an aggregate's id.",
        examples=["trip_01a2b07e47337e338063262182e07f9c"],
    ),
]


class AggregateVersionOut(ResponseBody):
    """An event as it is stored, and the aggregate's public attributes after it."""

    version: int
    type: str
    recorded_at: datetime
    data: dict[str, Any]
    state: dict[str, Any]


class AggregateHistoryOut(ResponseBody):
    """The latest versions of an aggregate, oldest first."""

    aggregate_id: str
    aggregate_type: str
    versions: list[AggregateVersionOut]


def history_router(repositories: Mapping[type[Aggregate], Repository[Any]]) -> APIRouter:
    """Create the route under `/v1/aggregates`. It also sees repositories that are added to the mapping later."""
    routes = APIRouter(prefix="/v1/aggregates", tags=["aggregates"])

    @routes.get(
        "/{aggregate_id:path}", dependencies=[Security(authenticate, scopes=[OPERATOR_EVENTS])]
    )
    async def get_aggregate_history(aggregate_id: AggregateId) -> AggregateHistoryOut:
        """Return the last 100 events of an aggregate, each with the state after it. They may contain personal data."""
        for cls, repository in repositories.items():
            with suppress(NotFoundError):
                latest = (await repository.get(aggregate_id)).version
                events = repository.read_until(aggregate_id, latest)
                versions = [item async for item in _replay(cls(aggregate_id), events, latest)]
                return AggregateHistoryOut(
                    aggregate_id=aggregate_id,
                    aggregate_type=definition_of(cls).name,
                    versions=versions,
                )

        raise NotFoundError(f"aggregate {aggregate_id} not found")

    return routes


async def _replay(
    aggregate: Aggregate, events: AsyncIterator[RecordedEvent], latest: int
) -> AsyncIterator[AggregateVersionOut]:
    async for event in events:
        advance(aggregate, event.data)
        if event.version > latest - MAX_VERSIONS:
            yield AggregateVersionOut(
                version=event.version,
                type=event.type,
                recorded_at=event.recorded_at,
                data=json.loads(event.json),
                state=_read_state(aggregate),
            )


def _read_state(aggregate: Aggregate) -> dict[str, Any]:
    """Copy the annotated attributes that have a value, and all others that `apply` has set, as JSON values."""
    annotated = (
        name
        for cls in reversed(type(aggregate).__mro__)
        for name in get_annotations(cls, format=Format.FORWARDREF)
    )
    names = [
        name
        for name in (*annotated, *vars(aggregate))
        if name[0] != "_" and name not in {"id", "position"}
    ]

    state = {name: getattr(aggregate, name) for name in names if hasattr(aggregate, name)}
    return dict(msgspec.to_builtins(state, str_keys=True, enc_hook=_encode_other))


def _encode_other(value: object) -> object:
    return value.model_dump(mode="json") if isinstance(value, BaseModel) else str(value)
