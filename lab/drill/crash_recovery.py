"""The crash recovery drill, which kills the only order process while thousands of orders are in flight."""

import asyncio

from dockyard.errors import InDoubtError, UnavailableError
from lab.database import open_connection
from lab.drill.definition import DrillDefinition
from lab.drill.environment import DrillEnvironment
from lab.drill.report import DrillResult, MetricLimit
from lab.load.closed_loop import SUCCESS_STATUSES, encode_order
from lab.load.http_client import HttpConnection

ORDERS_MAX = 10_000
CONCURRENCY = 64
# Stopping this service keeps every order in flight.
STOPPED_SERVICE = "payment"
RECOVERY_TIMEOUT_SECONDS = 600.0
POLL_INTERVAL_SECONDS = 0.25
REQUEST_TIMEOUT_SECONDS = 10.0
IN_FLIGHT_METRIC, RESUMED_METRIC, FINISHED_METRIC = "orders in flight", "all resumed after, s", "all finished after, s"
# The number of unfinished sagas, and how many of them have no log entry after the time $1.
UNFINISHED_SAGAS_SQL = """
    SELECT count(*), count(*) FILTER (WHERE NOT EXISTS (
               SELECT FROM dockyard.saga_log WHERE saga_log.saga_id = sagas.saga_id AND saga_log.at > $1))
      FROM dockyard.sagas WHERE status IN ('running', 'compensating')
"""


async def run(env: DrillEnvironment, seconds: float, *, protected: bool) -> DrillResult:
    """Run the crash recovery drill: accumulate pending orders, kill the order service, and time their recovery.

    The payment service is stopped for up to `seconds` of order placement, so that the orders stay pending.
    """
    await env.measure_capacity()
    env.on_progress(f"stopping {STOPPED_SERVICE} and placing up to {ORDERS_MAX:,} orders")
    await asyncio.to_thread(env.platform.stop, STOPPED_SERVICE)
    await _place_orders(env, seconds)
    async with open_connection(env.platform.database_urls["order"]) as database:
        killed_at = await database.fetchval("SELECT now()")
        in_flight, _ = await database.fetchrow(UNFINISHED_SAGAS_SQL, killed_at)
        unfinished = in_flight
        env.on_progress(
            f"{in_flight:,} orders are in flight; killing the order service and restarting {STOPPED_SERVICE}"
        )
        pid = env.platform.kill("order")
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.to_thread(env.platform.restart, STOPPED_SERVICE))
            group.create_task(asyncio.to_thread(env.platform.wait_ready, "order", not_pid=pid))
        started_at, resumed_after = env.clock.monotonic(), None
        while (elapsed := env.clock.monotonic() - started_at) < RECOVERY_TIMEOUT_SECONDS:
            unfinished, not_resumed = await database.fetchrow(UNFINISHED_SAGAS_SQL, killed_at)
            if resumed_after is None and not not_resumed:
                resumed_after = round(elapsed, 1)
                env.on_progress(f"all orders resumed after {resumed_after} s")
            if not unfinished:
                break
            await env.clock.sleep(POLL_INTERVAL_SECONDS)
    return DrillResult(
        protected,
        {
            IN_FLIGHT_METRIC: in_flight,
            RESUMED_METRIC: resumed_after,
            FINISHED_METRIC: None if unfinished else round(elapsed, 1),
        },
    )


async def _place_orders(env: DrillEnvironment, seconds: float) -> None:
    """Submit orders without waiting for their outcome, until `ORDERS_MAX` are accepted or `seconds` have passed."""
    orders, deadline, accepted = env.generate_orders(), env.clock.monotonic() + seconds, 0

    async def run_client() -> None:
        nonlocal accepted
        connection = HttpConnection(*env.addresses["order"])
        while accepted < ORDERS_MAX and env.clock.monotonic() < deadline:
            request = encode_order(connection.host, next(orders))
            try:
                response = await connection.send(request, REQUEST_TIMEOUT_SECONDS)
            except (UnavailableError, InDoubtError):
                continue
            accepted += response.status in SUCCESS_STATUSES
        connection.close()

    async with asyncio.TaskGroup() as group:
        for _ in range(CONCURRENCY):
            group.create_task(run_client())


RECOVERY_DRILL = DrillDefinition(
    "recovery",
    "A restarted process resumes all orders that were in flight.",
    run,
    objectives=[MetricLimit(IN_FLIGHT_METRIC, at_least=1)],
    budgets=[MetricLimit(RESUMED_METRIC, at_most=10), MetricLimit(FINISHED_METRIC, at_most=60)],
    # Admission control would reject most of these orders.
    disabled_in_protected={"order": "concurrency-limit"},
    environ={"order": {"DOCKYARD_ORDER_SAGAS_IN_FLIGHT_MAX": str(2 * ORDERS_MAX)}},
)
