"""Looks every few seconds at what a service has begun and not ended: how old the oldest is, and how much is parked."""

from collections.abc import Sequence
from contextlib import suppress

from sqlalchemy import TextClause, text

from libs.kernel.errors import UnavailableError
from libs.runtime import lag_registry
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.telemetry import metrics

POLL_INTERVAL_SECONDS = 5.0

# Each look answers rows of: what it is, for how many seconds the oldest has been due, how many are under way, and how
# many wait for an operator.
PREPARED_TRANSACTIONS_BACKLOG = text(
    """
    SELECT 'prepared transactions', coalesce(extract(epoch FROM now() - min(prepared)), 0)::float8, count(*), 0
      FROM pg_prepared_xacts WHERE database = current_database()
    """
)


class BacklogMonitor:
    """Tells metrics what it sees; `run` until cancelled. While the database is away every age grows by itself."""

    def __init__(
        self,
        database: Database,
        queries: Sequence[TextClause],
        clock: Clock,
        interval_seconds: float = POLL_INTERVAL_SECONDS,
    ) -> None:
        self._database = database
        self._query = text(" UNION ALL ".join(f"({query.text})" for query in queries))
        self._clock = clock
        self._interval_seconds = interval_seconds

    async def run(self) -> None:
        while True:
            # Whoever needs the database says that it is away.
            is_busy = True
            with suppress(UnavailableError):
                is_busy = await self.poll()
            # What begins from now on is not old by then.
            seconds = self._interval_seconds if is_busy else POLL_INTERVAL_SECONDS
            await self._clock.sleep(seconds)

    async def poll(self) -> bool:
        """Whether anything is under way. Raises Unavailable."""
        async with self._database.read() as connection:
            rows = await connection.execute(self._query)
        for component, seconds, unfinished, parked in rows:
            lag_registry.report_lag(component, max(seconds, 0.0), self._clock)
            metrics.BACKLOG_ITEMS.labels(component).set(unfinished)
            metrics.PARKED_ITEMS.labels(component).set(parked)
        return any(unfinished for _, _, unfinished, _ in rows)
