"""Functions that age a participant's idempotency records, and a coordinator for their purge."""

from collections.abc import Collection, Sequence

from dockyard.clock import SystemClock, sortable_id
from dockyard.db.purge import MAX_BATCH_SIZE
from dockyard.participant.termination import CoordinatorOutcome
from tests.support.running_service import RunningService

RETENTION_DAYS = 90


class EndedExcept:
    """A coordinator that reports every transaction as ended except `open_ids`."""

    def __init__(self, *open_ids: str) -> None:
        self.open_ids = set(open_ids)

    async def list_ended(self, transaction_ids: Sequence[str]) -> Collection[str]:
        return set(transaction_ids) - self.open_ids

    async def list_retained(self, after: str, upto: str) -> Sequence[str]:
        return sorted(open_id for open_id in self.open_ids if after < open_id <= upto)[
            : MAX_BATCH_SIZE // 2
        ]

    async def resolve(self, transaction_ids: Sequence[str]) -> Sequence[CoordinatorOutcome]:
        raise AssertionError("a purge must not decide a transaction")

    async def wake(self, transaction_ids: Sequence[str]) -> None:
        raise AssertionError("a purge must not wake a transaction")


def old_ids(count: int, prefix: str = "trip", days_ago: float = RETENTION_DAYS + 1) -> list[str]:
    """Return ascending ids that were created `days_ago`."""
    start_ms = SystemClock().unix_ms() - round(days_ago * 86_400_000)
    return [sortable_id(prefix, start_ms + number, bytes(10)) for number in range(count)]


async def age(hotels: RunningService, days: float = RETENTION_DAYS + 1) -> None:
    await hotels.rows(
        "UPDATE dockyard.barrier SET created_at = created_at - $1 * interval '1 day'", days
    )
