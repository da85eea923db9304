"""An application's view of its running service: settings, clock, database, clients and background tasks."""

from collections.abc import Awaitable, Callable, Hashable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from typing import Any

import grpc
import httpx

from dockyard.auth.grpc_guards import peer_metadata
from dockyard.batching.batcher import Batcher
from dockyard.clock import Clock, IdGenerator
from dockyard.cluster.membership import ClusterMembership
from dockyard.context.inputs import copy_input
from dockyard.context.safeguards import Safeguards
from dockyard.db.database import Database
from dockyard.errors import StartupError
from dockyard.grpc.client import create_channel, create_outside_channel
from dockyard.network.certificates import get_certificate_store
from dockyard.process.background_tasks import BackgroundTask
from dockyard.resilience.call_policy import MAX_CONCURRENT_CALLS
from dockyard.resilience.circuit_breaker import BreakerConfig
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.resilience.http_client import ResilientHttpClient
from dockyard.resilience.retry import DEFAULT_BACKOFF, Backoff
from dockyard.settings import ServiceSettings


@dataclass(frozen=True, slots=True)
class Lifecycle:
    """The tasks that a service runs until it stops, and what it then calls and closes, in this order."""

    tasks: list[BackgroundTask] = field(default_factory=list)
    shutdown_hooks: list[Callable[[], None]] = field(default_factory=list)
    drain_hooks: list[Callable[[], Awaitable[None]]] = field(default_factory=list)
    exit_stack: AsyncExitStack = field(default_factory=AsyncExitStack)


class ServiceContext:
    """The infrastructure of a running service. `Service.resource` functions receive it at startup.

    Attributes:
        name: The service's name.
        settings: The service's settings.
        clock: The source of time.
        ids: The generator of time-sortable ids.
        database: The main connection pool.
        membership: The live replicas. Only a coordinator joins; otherwise every replica regards itself as the leader.
    """

    def __init__(
        self,
        name: str,
        settings: ServiceSettings,
        clock: Clock,
        database: Database,
        membership: ClusterMembership,
        lifecycle: Lifecycle,
        safeguards: Safeguards,
    ) -> None:
        self.name: str = name
        self.settings: ServiceSettings = settings
        self.clock: Clock = clock
        self.ids: IdGenerator = IdGenerator(clock)
        self.database: Database = database
        self.membership: ClusterMembership = membership

        self._lifecycle = lifecycle
        self._safeguards = safeguards
        self._grpc_clients: dict[str, GrpcServiceClient] = {}

    def add_task(self, task: BackgroundTask) -> None:
        """Run a coroutine function until shutdown, and restart it with backoff if it stops. Call this at startup."""
        self._lifecycle.tasks.append(task)

    def on_shutdown(self, hook: Callable[[], None]) -> None:
        """Call `hook` before the servers stop, to end long-polling requests that would delay the shutdown."""
        self._lifecycle.shutdown_hooks.append(hook)

    def on_drain(self, hook: Callable[[], Awaitable[None]]) -> None:
        """Await `hook` after the servers and tasks have stopped, to finish work in flight. Hooks run in order."""
        self._lifecycle.drain_hooks.append(hook)

    def peer_address(self, peer: str) -> str:
        """Return a peer's address from the settings. Raises `StartupError` if the peer is not configured."""
        if peer not in self.settings.peers:
            raise StartupError(
                f"the address of {peer} is unknown: add it to the `peers` (for gRPC), `http_peers` or `external_peers`"
                f" of {self.name} in dockyard.toml, or to DOCKYARD_{self.name.upper()}_PEERS"
            )
        return self.settings.peers[peer]

    def grpc_client(
        self,
        peer: str,
        *,
        credentials: grpc.ChannelCredentials | None = None,
        options: Sequence[tuple[str, Any]] = (),
        backoff: Backoff = DEFAULT_BACKOFF,
    ) -> GrpcServiceClient:
        """Return a client like that of `Service.grpc_client`, whose arguments can depend on the settings.

        Without credentials and options, all clients of a peer share one channel, circuit breaker and bulkhead.

        Raises:
            StartupError: If the peer has no gRPC address, or the other arguments do not fit that address.
        """
        if credentials is not None or options:
            return self._create_grpc_client(peer, credentials, options).with_backoff(backoff)

        if peer not in self._grpc_clients:
            self._grpc_clients[peer] = self._create_grpc_client(peer, None, ())

        shared = self._grpc_clients[peer]
        return shared if backoff is DEFAULT_BACKOFF else shared.with_backoff(backoff)

    def http_client(
        self,
        peer: str,
        *,
        breaker: BreakerConfig | None = None,
        max_calls: int = MAX_CONCURRENT_CALLS,
        **options: Any,
    ) -> httpx.AsyncClient:
        """Create a client like that of `Service.http_client`, whose options can depend on the settings.

        The client is closed when the service stops. Raises `StartupError` if the peer has no HTTP address.
        """
        address = self.peer_address(peer)
        if not _is_http_url(address):
            raise StartupError(
                f"the address of {peer} must start with http:// or https://: check the `http_peers` and"
                f" `external_peers` of {self.name} in dockyard.toml, or DOCKYARD_{self.name.upper()}_PEERS"
            )

        if seconds := self.settings.breakpoint_seconds:
            options |= {"timeout": seconds, "deadline_seconds": seconds}

        policy = self._safeguards.call_policy(peer, self.clock, breaker, max_calls)
        client = ResilientHttpClient(address, policy, **options)
        self._lifecycle.exit_stack.push_async_callback(client.aclose)
        return client

    def batched[ItemT, T](
        self,
        name: str,
        handler: Callable[[Sequence[ItemT]], Awaitable[Sequence[T | Exception]]],
        *,
        max_batch_size: int = 256,
        key: Callable[[ItemT], Hashable] | None = None,
    ) -> Callable[[ItemT], Awaitable[T]]:
        """Turn a function for many items, such as one query, into a function for one. Call this at startup.

        One batch runs at a time, and the items that arrive meanwhile form the next, so an idle service adds no delay.
        The returned function raises `OverloadedError` if 4,096 items wait. At shutdown, the waiting items still run.

        Args:
            name: The name in metrics and error messages.
            handler: Returns a result or an exception for each item, in order. If it raises `UnavailableError` or
                `InDoubtError`, all items fail. After any other error, it runs again on each half of the batch, so it
                must not have committed anything. Each run gets its own copies of the items.
            max_batch_size: The most items in a batch.
            key: Returns an item's key. Items with the same key run in order, in separate batches.
        """

        async def handle_copies(items: Sequence[ItemT]) -> Sequence[T | Exception]:
            return await handler([copy_input(item) for item in items])

        batcher: Batcher[ItemT, T] = Batcher(
            name, handle_copies, max_batch_size=max_batch_size, key=key
        )
        self.on_drain(batcher.drain)
        return batcher.submit

    def _create_grpc_client(
        self,
        peer: str,
        credentials: grpc.ChannelCredentials | None,
        options: Sequence[tuple[str, Any]],
    ) -> GrpcServiceClient:
        address = self.peer_address(peer)
        is_outside = address.lower().startswith(("grpc://", "grpcs://"))

        try:
            if is_outside:
                channel = create_outside_channel(address, credentials, options)
            elif _is_http_url(address):
                raise ValueError(
                    "the address is an HTTP URL; list a service of this system in `peers`,"
                    " or give an outside server as grpcs://HOST:PORT or grpc://HOST:PORT"
                )
            elif credentials is not None or options:
                raise ValueError(
                    "`credentials` and `options` need an address that starts with grpcs:// or grpc://"
                )
            else:
                certificates = get_certificate_store(self.settings.tls_directory)
                channel = create_channel(address, certificates, timeouts=self.settings.timeouts)
        except ValueError as error:
            raise StartupError(
                f"the gRPC client of {peer} cannot be created: {error}; check the `peers` and `external_peers`"
                f" of {self.name} in dockyard.toml, or DOCKYARD_{self.name.upper()}_PEERS"
            ) from None
        self._lifecycle.exit_stack.push_async_callback(channel.close)

        policy = self._safeguards.call_policy(peer, self.clock)
        metadata = () if is_outside else peer_metadata(self.settings, peer)
        return GrpcServiceClient(peer, channel, policy, metadata, address, is_outside=is_outside)


def _is_http_url(address: str) -> bool:
    return address.lower().startswith(("http://", "https://"))
