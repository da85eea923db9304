"""The state of a running service: its settings, connection pools, background tasks and shutdown hooks."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field, replace
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

import httpx
from sqlalchemy import TextClause

from dockyard.auth.grpc_guards import peer_metadata
from dockyard.cluster.etcd_lease_store import EtcdLeaseStore
from dockyard.cluster.lease_store import LeaseStore
from dockyard.cluster.membership import ClusterMembership
from dockyard.cluster.postgres_lease_store import PostgresLeaseStore
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.connection import Rows, Values
from dockyard.db.database import Database, DatabaseTimeouts
from dockyard.errors import StartupError
from dockyard.grpc.client import create_channel
from dockyard.resilience.admission import AdmissionController
from dockyard.resilience.backpressure import Backpressure
from dockyard.resilience.call_policy import CONCURRENT_CALLS_MAX
from dockyard.resilience.circuit_breaker import BreakerConfig
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.runtime.background_tasks import BackgroundTask
from dockyard.runtime.batching import Batcher
from dockyard.runtime.certificates import get_certificate_store
from dockyard.runtime.clock import Clock, IdGenerator
from dockyard.runtime.failpoints import failpoint
from dockyard.runtime.lag_registry import STALL_THRESHOLD_SECONDS, find_lag
from dockyard.runtime.settings import ServiceSettings

if TYPE_CHECKING:
    from dockyard.participant.safeguard_factories import SafeguardFactories

T = TypeVar("T")
ItemT = TypeVar("ItemT")

# One connection for notifications and one for lease renewal, in a pool of their own so that load cannot delay them.
CLUSTER_POOL_SIZE = 2
SHORT_LOCK_POOL_SIZE, RESERVED_POOL_SIZE = 4, 2
# For work that must not wait for locks. An unblocked transaction ends within a few milliseconds.
SHORT_LOCK_TIMEOUT_SECONDS = 0.1
# The admin route that makes a service read its `time_offset` again. It exists only with a development key.
TIME_OFFSET_PATH = "/v1/time-offset"


def commit_failpoints(service: str) -> tuple[str, str]:
    """Return the names of the failpoints before and after a service's commits."""
    return f"{service}.commit.before", f"{service}.commit.after"


@dataclass(eq=False)
class ServiceContext:
    """The infrastructure of a running service. `Service.resource` functions receive it at startup.

    Attributes:
        name: The service's name.
        settings: The service's settings.
        clock: The source of time.
        ids: The generator of time-sortable ids.
        database: The main connection pool.
        short_lock_database: A small pool with a short lock timeout, for handlers that must not wait for locks.
        reserved_database: A small pool without handlers, for the saga log, outside calls and prepared transactions.
        cluster_database: A small pool for leases and notifications.
        membership: The live replicas. Only a coordinator joins; otherwise every replica regards itself as the leader.
        safeguards: The implementations of the barrier, the inbox and the other safeguards.
        exit_stack: Closes resources when the service stops.
        time_offset: How far `tx.now` is ahead of `clock`, because a test has advanced the time. Otherwise zero.
        time_hooks: Called after a test has moved the due times.
    """

    name: str
    settings: ServiceSettings
    clock: Clock
    ids: IdGenerator
    database: Database
    short_lock_database: Database
    reserved_database: Database
    cluster_database: Database
    membership: ClusterMembership
    safeguards: "SafeguardFactories"
    exit_stack: AsyncExitStack
    tasks: list[BackgroundTask] = field(default_factory=list, init=False)
    shutdown_hooks: list[Callable[[], None]] = field(default_factory=list, init=False)
    drain_hooks: list[Callable[[], Awaitable[None]]] = field(default_factory=list, init=False)
    time_offset: timedelta = field(default_factory=timedelta, init=False)
    time_hooks: list[Callable[[], None]] = field(default_factory=list, init=False)
    _singletons: dict[object, Any] = field(default_factory=dict, init=False)
    _grpc_clients: dict[str, GrpcServiceClient] = field(default_factory=dict, init=False)

    def add_task(self, task: BackgroundTask) -> None:
        """Run a coroutine function until shutdown, and restart it with backoff if it stops. Call this at startup."""
        self.tasks.append(task)

    def on_shutdown(self, hook: Callable[[], None]) -> None:
        """Call `hook` before the servers stop, to end long-polling requests that would delay the shutdown."""
        self.shutdown_hooks.append(hook)

    def on_drain(self, hook: Callable[[], Awaitable[None]]) -> None:
        """Await `hook` after the servers and tasks have stopped, to finish work in flight. Hooks run in order."""
        self.drain_hooks.append(hook)

    def get(self, factory: Callable[["ServiceContext"], T]) -> T:
        """Return this context's single result of `factory(context)`, creating it on first use."""
        if factory not in self._singletons:
            self._singletons[factory] = factory(self)
        instance: T = self._singletons[factory]
        return instance

    def peer_address(self, peer: str) -> str:
        """Return a peer's address from the settings. Raises `StartupError` if the peer is not configured."""
        if peer not in self.settings.peers:
            raise StartupError(
                f"the address of {peer} is unknown: add it to the `peers` (for gRPC), `http_peers` or `external_peers`"
                f" of {self.name} in dockyard.toml, or to DOCKYARD_{self.name.upper()}_PEERS"
            )
        return self.settings.peers[peer]

    def grpc_client(self, peer: str) -> GrpcServiceClient:
        """Return the shared gRPC client of a peer. Raises `StartupError` if the peer has no gRPC address."""
        if peer not in self._grpc_clients:
            address = self.peer_address(peer)
            if _is_http_url(address):
                raise StartupError(
                    f"the address of {peer} must be the host:port of its internal gRPC port, not an HTTP URL:"
                    f" list it in the `peers` of {self.name} in dockyard.toml,"
                    f" or correct DOCKYARD_{self.name.upper()}_PEERS"
                )
            channel = create_channel(
                address,
                get_certificate_store(self.settings.tls_directory),
                breakpoint_seconds=self.settings.breakpoint_seconds,
            )
            self.exit_stack.push_async_callback(channel.close)
            policy = self.safeguards.call_policy(peer, self.clock)
            self._grpc_clients[peer] = GrpcServiceClient(peer, channel, policy, peer_metadata(self.settings, peer))
        return self._grpc_clients[peer]

    def http_client(
        self, peer: str, *, breaker: BreakerConfig | None = None, calls_max: int = CONCURRENT_CALLS_MAX, **options: Any
    ) -> httpx.AsyncClient:
        """Create a client like that of `Service.http_client`, whose options can depend on the settings.

        The client is closed when the service stops. Raises `StartupError` if the peer has no HTTP address.
        """
        from dockyard.resilience.http_client import ResilientHttpClient  # noqa: PLC0415  (loads aiohttp)

        address = self.peer_address(peer)
        if not _is_http_url(address):
            raise StartupError(
                f"the address of {peer} must start with http:// or https://: check the `http_peers` and"
                f" `external_peers` of {self.name} in dockyard.toml, or DOCKYARD_{self.name.upper()}_PEERS"
            )
        if seconds := self.settings.breakpoint_seconds:
            options |= {"timeout": seconds, "deadline_seconds": seconds}
        policy = self.safeguards.call_policy(peer, self.clock, breaker, calls_max)
        client = ResilientHttpClient(address, policy, **options)
        self.exit_stack.push_async_callback(client.aclose)
        return client

    def admission_controller(
        self,
        name: str,
        *,
        capacity: int,
        latency_seconds_max: float,
        lag_seconds_max: Mapping[str, float] | None = None,
    ) -> AdmissionController:
        """Create an adaptive concurrency limit for `Service.admission_control`.

        Args:
            name: The kind of work, for error messages and metrics: ``"trips"``.
            capacity: The most work that may be in flight or queued.
            latency_seconds_max: The highest latency target of the limit, and the longest wait in the queue.
            lag_seconds_max: Adds backpressure: new work is rejected while a backlog, such as ``"outbox"``, lags by more
                than its limit. The names are those of the metric `dockyard_lag_seconds`. A name that is still unknown
                after 30 seconds is logged.
        """
        backpressure = Backpressure(name, lag_seconds_max, find_lag) if lag_seconds_max else None
        if backpressure:  # A backlog is known only after its first report.
            timer = asyncio.get_running_loop().call_later(
                STALL_THRESHOLD_SECONDS, backpressure.warn_about_unknown_backlogs
            )
            self.exit_stack.callback(timer.cancel)
        return self.safeguards.admission(
            name,
            capacity=capacity,
            latency_seconds_max=latency_seconds_max,
            clock=self.clock,
            backpressure=backpressure,
        )

    def batched(
        self,
        name: str,
        handler: Callable[[Sequence[ItemT]], Awaitable[Sequence[T | Exception]]],
        *,
        batch_size_max: int = 256,
        key: Callable[[ItemT], Hashable] | None = None,
    ) -> Callable[[ItemT], Awaitable[T]]:
        """Turn a function for many items, such as one query, into a function for one. Call this at startup.

        One batch runs at a time, and the items that arrive meanwhile form the next, so an idle service adds no delay.
        The returned function raises `OverloadedError` if 4,096 items wait. At shutdown, the waiting items still run.

        Args:
            name: The name in metrics and error messages.
            handler: Returns a result or an exception for each item, in order. If it raises `UnavailableError` or
                `InDoubtError`, all items fail. After any other error, it runs again on each half of the batch, so it
                must not have committed anything.
            batch_size_max: The most items in a batch.
            key: Returns an item's key. Items with the same key run in order, in separate batches.
        """
        batcher: Batcher[ItemT, T] = Batcher(name, handler, batch_size_max=batch_size_max, key=key)
        self.on_drain(batcher.drain)
        return batcher.submit

    @asynccontextmanager
    async def unit(self, *, wait_for_locks: bool = True) -> AsyncIterator[UnitOfWork]:
        """Open a unit of work that commits when the block ends, and rolls back if the block raises.

        Raises:
            UnavailableError: If nothing was committed. Retry.
            InDoubtError: If the connection was lost during the commit. Retry with the same idempotency key.
        """
        before_commit, after_commit = commit_failpoints(self.name)
        async with (self.database if wait_for_locks else self.short_lock_database).transaction() as connection:
            unit = UnitOfWork(self, connection)
            try:
                yield unit
                await unit.flush()
            finally:
                unit.is_closed = True
            failpoint(before_commit)
        failpoint(after_commit)
        if not connection.is_prepared:  # Any replica may commit a prepared transaction, or roll it back.
            unit.notify_committed()


async def write_own_rows(context: ServiceContext, statement: TextClause, values: Values) -> Rows:
    """Commit one statement on the framework's tables, on the reserved pool. Raises as `ServiceContext.unit` does."""
    before_commit, after_commit = commit_failpoints(context.name)
    failpoint(before_commit)
    rows = await context.reserved_database.execute_write(statement, values)
    failpoint(after_commit)
    return rows


@asynccontextmanager
async def open_context(
    name: str, settings: ServiceSettings, clock: Clock, safeguards: "SafeguardFactories"
) -> AsyncIterator[ServiceContext]:
    """Create a service's context, whose pools connect on first use, and close all its resources on exit."""
    url, application = settings.database_url, f"dockyard-{name}"
    timeouts = DatabaseTimeouts(
        settings.database_lock_timeout_seconds,
        settings.database_statement_timeout_seconds,
        settings.database_idle_transaction_timeout_seconds,
        settings.breakpoint_seconds,
    )
    open_pool = partial(Database.open, url, timeouts=timeouts)
    database = open_pool(settings.database_pool_size, application)
    short_timeouts = replace(timeouts, lock_seconds=SHORT_LOCK_TIMEOUT_SECONDS)
    short_lock_database = open_pool(SHORT_LOCK_POOL_SIZE, application, timeouts=short_timeouts, pool="short_lock")
    reserved_database = open_pool(RESERVED_POOL_SIZE, application, pool="reserved", cache_plans=True)
    cluster_database = open_pool(CLUSTER_POOL_SIZE, f"{application}-cluster", pool="cluster")
    async with AsyncExitStack() as stack:
        for pool in (database, short_lock_database, reserved_database, cluster_database):
            stack.push_async_callback(pool.close)
        leases = _open_lease_store(name, settings, cluster_database, stack)
        yield ServiceContext(
            name=name,
            settings=settings,
            clock=clock,
            ids=IdGenerator(clock),
            database=database,
            short_lock_database=short_lock_database,
            reserved_database=reserved_database,
            cluster_database=cluster_database,
            membership=ClusterMembership(leases, clock),
            safeguards=safeguards,
            exit_stack=stack,
        )


def _open_lease_store(name: str, settings: ServiceSettings, database: Database, stack: AsyncExitStack) -> LeaseStore:
    # Twice, because a pause can begin when part of the lease has passed.
    ttl_seconds = settings.lease_seconds + 2 * settings.breakpoint_seconds
    certificates = get_certificate_store(settings.tls_directory)  # Also refuses invalid certificates at startup.
    if not settings.lease_store_url:
        return PostgresLeaseStore(database, ttl_seconds)
    verify = certificates.for_http_client() if certificates else None
    store = EtcdLeaseStore(f"{settings.lease_store_url}/{name}", ttl_seconds, verify)
    stack.push_async_callback(store.close)
    return store


def _is_http_url(address: str) -> bool:
    return address.lower().startswith(("http://", "https://"))
