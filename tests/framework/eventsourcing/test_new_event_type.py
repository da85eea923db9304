"""Tests that an old replica leaves an event that only a newer release knows to that release (G10)."""

from dataclasses import dataclass
from typing import Any

import pytest
from sqlalchemy.ext.asyncio import AsyncSession

from dockyard import Aggregate, RecordedEvent, Service, event
from tests.framework.eventsourcing.faulty_projection import SCHEMA, Order, Placed, Seen
from tests.support.running_service import rows, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import until

IS_PASSED_OR_FAILED = """
    SELECT FROM dockyard.projections WHERE sequence > 0 UNION ALL SELECT FROM dockyard.quarantined_streams
"""


@dataclass(frozen=True)
class Returned:
    pass


@event("Placed", version=2, upcasters={1: lambda _: {}})
@dataclass(frozen=True)
class PlacedAnonymously:
    pass


class NewOrder(Aggregate, events=[PlacedAnonymously, Returned], name="Order"):
    def apply(self, event: object) -> None: ...


def create_release(cls: type[Aggregate], handled: set[str], *, quarantine: bool) -> Service[Any]:
    """Create a service whose handler selects events by name, and so never decodes one."""
    service: Service[Any] = Service("shop")

    @service.projection(of=cls, tables=[Seen], quarantine=quarantine)
    async def positions(session: AsyncSession, event: RecordedEvent) -> None:
        if event.type in handled:
            session.add(Seen(position=event.position))

    return service


@pytest.mark.parametrize("quarantine", [False, True])
@pytest.mark.parametrize("new_event", [Returned(), PlacedAnonymously()], ids=["type", "version"])
async def test_an_old_replica_does_not_pass_over_an_unknown_event(
    make_database: DatabaseFactory, new_event: object, quarantine: bool
) -> None:
    url = await make_database("shop", seed_sql=SCHEMA.split(";"))
    old = create_release(Order, set(), quarantine=quarantine)
    new = create_release(NewOrder, {Placed.__name__, Returned.__name__}, quarantine=quarantine)

    async with run_service(old, url, background_tasks=True):
        async with old.transaction() as tx:
            tx.add(order := NewOrder("o1"))
            order.record(new_event)

        await until(lambda: rows(url, IS_PASSED_OR_FAILED))
        [(reason,)] = await rows(url, "SELECT reason FROM dockyard.quarantined_streams")
        assert "a newer release may have written it" in reason

    async with run_service(new, url, background_tasks=True):
        await until(lambda: rows(url, "TABLE seen"))
