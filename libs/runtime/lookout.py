"""Looks every few seconds at what a service has begun and not ended: how old the oldest is, and how much is parked."""

from collections.abc import Sequence
from contextlib import suppress

from sqlalchemy import TextClause, text

from libs.kernel.errors import Unavailable
from libs.runtime import behind
from libs.runtime.clock import Clock
from libs.runtime.database import Database
from libs.telemetry import metrics

LOOK_SECONDS = 5.0

# Each look answers rows of: what it is, for how many seconds the oldest has been due, how many are under way, and how
# many wait for an operator.
PREPARED = text(
    """
    SELECT 'prepared transactions', coalesce(extract(epoch FROM now() - min(prepared)), 0)::float8, count(*), 0
      FROM pg_prepared_xacts WHERE database = current_database()
    """
)


class Lookout:
    """Tells metrics what it sees; `run` until cancelled. While the database is away every age grows by itself."""

    def __init__(
        self, database: Database, looks: Sequence[TextClause], clock: Clock, every_seconds: float = LOOK_SECONDS
    ) -> None:
        self._database = database
        self._looks = text(" UNION ALL ".join(f"({one.text})" for one in looks))
        self._clock = clock
        self._every_seconds = every_seconds

    async def run(self) -> None:
        while True:
            # Whoever needs the database says that it is away.
            is_busy = True
            with suppress(Unavailable):
                is_busy = await self.look()
            # What begins from now on is not old by then.
            seconds = self._every_seconds if is_busy else LOOK_SECONDS
            await self._clock.sleep(seconds)

    async def look(self) -> bool:
        """Whether anything is under way. Raises Unavailable."""
        async with self._database.read() as connection:
            seen = await connection.execute(self._looks)
        for what, seconds, unfinished, parked in seen:
            behind.tell(what, max(seconds, 0.0), self._clock)
            metrics.UNFINISHED.labels(what).set(unfinished)
            metrics.PARKED.labels(what).set(parked)
        return any(unfinished for _, _, unfinished, _ in seen)
