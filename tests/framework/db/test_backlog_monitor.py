"""Tests that each service reports the count and age of its unfinished work, such as sagas and holds, as metrics."""

from typing import Any

import pytest

from dockyard.choreography.tracked_rows import CHOREOGRAPHY_BACKLOG
from dockyard.clock import SystemClock
from dockyard.db.backlog_monitor import PREPARED_TRANSACTIONS_BACKLOG, BacklogMonitor
from dockyard.db.database import Database
from dockyard.participant.holds import HOLDS_BACKLOG
from dockyard.saga.coordinator.runtime import SAGA_BACKLOG
from dockyard.telemetry import metrics, names
from dockyard_cli.local.status import ServiceHealthMetrics, parse_health
from tests.support.shop_system import migrations_of
from tests.support.temp_databases import DatabaseFactory, execute

CASES: dict[str, tuple[Any, tuple[str, ...], ServiceHealthMetrics, dict[str, int]]] = {
    "order": (
        (SAGA_BACKLOG, CHOREOGRAPHY_BACKLOG),
        (
            """
            INSERT INTO dockyard.sagas (saga_id, saga, version, status, input, traceparent, started_at, updated_at,
                               parked_reason)
            VALUES ('ord_1', 'checkout', 1, 'running', '{}', '', now(), now() - interval '50 s', ''),
                   ('ord_2', 'checkout', 1, 'parked', '{}', '', now(), now() - interval '99 s', 'failed'),
                   ('ord_3', 'checkout', 1, 'ended', '{}', '', now(), now() - interval '99 s', '')
            """,
            """
            INSERT INTO dockyard.tracked_choreographies
                   (transaction_id, kind, traceparent, status, started_at, last_progress_at, deadline_at)
            VALUES ('ord_4', 'choreographed', '', 'running', now(), now(), now() + interval '9 s')
            """,
        ),
        ServiceHealthMetrics({"sagas": 50, "choreographies": 0}, {"sagas": 1}),
        {"sagas": 1, "choreographies": 1},
    ),
    "inventory": (
        (HOLDS_BACKLOG, PREPARED_TRANSACTIONS_BACKLOG),
        (
            """
            INSERT INTO dockyard.holds
                   (transaction_id, step, action, coordinator, mode, fingerprint, result, expires_at)
            VALUES ('ord_1', 's', 's', 'order', 'reserve', '', '', now() - interval '40 s'),
                   ('ord_2', 's', 's', 'order', 'prepare', '', '', now() - interval '99 s')
            """,
        ),
        ServiceHealthMetrics({"holds": 40, "prepared transactions": 0}),
        {"holds": 1, "prepared transactions": 0},
    ),
}


@pytest.mark.parametrize("name", CASES)
async def test_backlog_is_reported_in_metrics(name: str, make_database: DatabaseFactory) -> None:
    queries, statements, expected, unfinished = CASES[name]
    url = await make_database(f"backlog-{name}", migrations_of(name))
    await execute(url, *statements)
    database = Database(url, 1, "test")
    await BacklogMonitor(database, queries, SystemClock()).poll()
    await database.close()
    health = parse_health(metrics.render().decode())
    assert {
        component: pytest.approx(seconds, abs=30)
        for component, seconds in expected.lag_seconds.items()
    }.items() <= health.lag_seconds.items()
    assert expected.parked.items() <= health.parked.items()
    for component, count in unfinished.items():
        assert (
            metrics.REGISTRY.get_sample_value(names.METRIC_BACKLOG_ITEMS, {"component": component})
            == count
        ), component
