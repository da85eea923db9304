"""The framework's view of a running service, with its own connection pools and components."""

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from datetime import timedelta
from functools import partial, wraps
from typing import Any

from dockyard.clock import Clock
from dockyard.cluster.membership import ClusterMembership
from dockyard.cluster.postgres_lease_store import PostgresLeaseStore
from dockyard.context.safeguards import Safeguards
from dockyard.context.service_context import Lifecycle, ServiceContext
from dockyard.db.database import Database, DatabaseTimeouts
from dockyard.network.certificates import get_certificate_store
from dockyard.process.background_tasks import BackgroundTask
from dockyard.settings import ServiceSettings
from dockyard.telemetry.tracing import UNTRACED, use_context

# One connection for notifications and one for lease renewal, in a pool of their own so that load cannot delay them.
CLUSTER_POOL_SIZE = 2
SHORT_LOCK_POOL_SIZE = 4
RESERVED_POOL_SIZE = 2
# The job queue's poll takes several times as long to plan as to run, so its connection caches every plan.
JOBS_POOL_SIZE = 1
# For work that must not wait for locks. An unblocked transaction ends within a few milliseconds.
SHORT_LOCK_TIMEOUT_SECONDS = 0.1
# The admin route that makes a service read its `time_offset` again. It exists only with a development key.
TIME_OFFSET_PATH = "/v1/time-offset"


class FrameworkContext(ServiceContext):
    """A running service as the framework sees it. Its pools connect on first use, and `lifecycle` closes them.

    Attributes:
        lifecycle: The tasks, the hooks and the resources to close.
        safeguards: The implementations of the barrier, the inbox and the other safeguards.
        short_lock_database: A small pool with a short lock timeout, for handlers that must not wait for locks.
        reserved_database: A small pool without handlers, for the saga log, outside calls and prepared transactions.
        cluster_database: A small pool for leases and notifications.
        jobs_database: One connection for the poll that claims jobs.
        time_offset: How far `tx.now` is ahead of `clock`, because a test has advanced the time. Otherwise zero.
        time_hooks: Called after a test has moved the due times.
    """

    def __init__(
        self,
        name: str,
        settings: ServiceSettings,
        clock: Clock,
        lifecycle: Lifecycle,
        safeguards: Safeguards,
    ) -> None:
        timeouts = DatabaseTimeouts(
            settings.database_lock_timeout_seconds,
            settings.database_statement_timeout_seconds,
            settings.timeouts.idle_transaction_seconds,
            settings.timeouts.database_margin_seconds,
        )

        open_pool = partial(Database, settings.database_url, timeouts=timeouts)
        application = f"dockyard-{name}"
        self.reserved_database = open_pool(
            RESERVED_POOL_SIZE, application, pool="reserved", force_index_plans=True
        )

        open_handler_pool = partial(open_pool, observer=self.reserved_database)
        database = open_handler_pool(settings.database_pool_size, application)
        short_lock = replace(timeouts, lock_seconds=SHORT_LOCK_TIMEOUT_SECONDS)
        self.short_lock_database = open_handler_pool(
            SHORT_LOCK_POOL_SIZE, application, timeouts=short_lock, pool="short_lock"
        )

        self.cluster_database = open_pool(
            CLUSTER_POOL_SIZE, f"{application}-cluster", pool="cluster"
        )
        self.jobs_database = open_pool(
            JOBS_POOL_SIZE, application, pool="jobs", force_index_plans=True
        )

        small_pools = (
            self.short_lock_database,
            self.reserved_database,
            self.cluster_database,
            self.jobs_database,
        )
        for pool in (database, *small_pools):
            lifecycle.exit_stack.push_async_callback(pool.close)

        get_certificate_store(settings.tls_directory)  # Refuses invalid certificates at startup.
        leases = PostgresLeaseStore(self.cluster_database, settings.timeouts.lease_seconds)
        membership = ClusterMembership(leases, clock)
        super().__init__(name, settings, clock, database, membership, lifecycle, safeguards)

        self.lifecycle = lifecycle
        self.safeguards = safeguards
        self.time_offset = timedelta()
        self.time_hooks: list[Callable[[], None]] = []
        self._singletons: dict[object, Any] = {}

    def add_poller(self, task: BackgroundTask) -> None:
        """Run one of the framework's loops like `add_task`, but so that its queries and calls start no traces."""

        @wraps(task)
        async def run_untraced() -> None:
            with use_context(UNTRACED):
                await task()

        self.add_task(run_untraced)

    def get[T](self, factory: Callable[[FrameworkContext], T]) -> T:
        """Return this context's single result of `factory(context)`, creating it on first use."""
        if factory not in self._singletons:
            self._singletons[factory] = factory(self)
        instance: T = self._singletons[factory]
        return instance


@asynccontextmanager
async def open_context(
    name: str, settings: ServiceSettings, clock: Clock, safeguards: Safeguards
) -> AsyncIterator[FrameworkContext]:
    """Create a service's context, and close all its resources on exit."""
    lifecycle = Lifecycle()
    async with lifecycle.exit_stack:
        yield FrameworkContext(name, settings, clock, lifecycle, safeguards)


def commit_failpoints(service: str) -> tuple[str, str]:
    """Return the names of the failpoints before and after a service's commits."""
    return f"{service}.commit.before", f"{service}.commit.after"
