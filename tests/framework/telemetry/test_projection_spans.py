"""Tests of the spans that a projection adds to the traces of its events."""

import secrets
from datetime import timedelta

from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from pydantic import BaseModel
from sqlalchemy import Column, MetaData, Table, Text, insert
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import Aggregate, RecordedEvent, Service
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory

INSERT_EVENT = """
    INSERT INTO dockyard.events (stream_id, stream_type, version, type, data, traceparent, recorded_at)
    VALUES ($1, 'Ship', 1, 'Docked', '{}', $2, now() - $3::interval)
"""


class Docked(BaseModel):
    pass


class Ship(Aggregate, events=[Docked]):
    def apply(self, event: Docked) -> None: ...


async def test_a_projection_adds_no_span_to_the_trace_of_an_old_event(
    make_database: DatabaseFactory, spans: InMemorySpanExporter
) -> None:
    service = Service("quay")
    ships = Table("ships", MetaData(), Column("id", Text, primary_key=True))

    @service.projection(of=Ship, tables=[ships])
    async def ship_list(session: AsyncSession, event: RecordedEvent) -> None:
        await session.execute(insert(ships).values(id=event.aggregate_id))

    old_trace, recent_trace = secrets.token_hex(16), secrets.token_hex(16)
    url = await make_database("quay", seed_sql=["CREATE TABLE ships (id text PRIMARY KEY)"])
    async with run_service(service, url, background_tasks=True) as running:
        for trace_id, hours in ((old_trace, 25), (recent_trace, 23)):
            traceparent = f"00-{trace_id}-b7ad6b7169203331-01"
            await running.rows(INSERT_EVENT, trace_id, traceparent, timedelta(hours=hours))
            await ship_list.catch_up()

        assert len(await running.rows("SELECT id FROM ships")) == 2

    traces = {f"{span.context.trace_id:032x}" for span in spans.get_finished_spans()}
    assert recent_trace in traces
    assert old_trace not in traces
