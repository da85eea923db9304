"""Test harness that runs the order service in the test's process, on a real database."""

import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import cache
from importlib import import_module
from pathlib import Path
from types import ModuleType
from typing import Any

import asyncpg
import pytest
from prometheus_client import REGISTRY

import order.main
from dockyard import DockyardError, Repository, Service
from dockyard.clock import Clock
from dockyard.telemetry.tracing import restore_context, use_context
from order.domain import Order, OrderRequest
from order.service import OrderSettings
from shop.checkout import PARTICIPANTS
from shop.orders import Address, OrderLine
from tests.support import kept_connections
from tests.support.coordination_modes import ALL_MODES, ORCHESTRATED
from tests.support.shop_settings import PUBLIC_KEY
from tests.support.shop_system import LIFTED_ORDER_LIMITS
from tests.support.socket_servers import closed_port
from tests.support.timeouts import with_test_timeouts
from tests.support.tokens import ISSUER, PEER_SECRET, called_by
from tests.support.waiting import until

MIGRATIONS = Path(order.__path__[0]) / "migrations"
ADDRESS = Address("Ada", "Quay 1", "Hamburg", "20457", "DE")
TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
# The modules that do not refer to the service object, and that both replicas share.
SHARED_MODULES = {"order.domain", "order.models", "order.schemas"}


@cache
def second_replica() -> ModuleType:
    """Import a second copy of the `order` package, because one `Service` can have only one run at a time."""
    names = [
        name
        for name in sys.modules
        if name.partition(".")[0] == "order" and name not in SHARED_MODULES
    ]
    originals = {name: sys.modules.pop(name) for name in names}
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(REGISTRY, "register", lambda _metric: None)
            import_module("order.main")
        return sys.modules["order"]
    finally:
        sys.modules.update(originals)


class OrderHarness:
    """One running replica of the order service. `package` is its copy of the `order` package."""

    def __init__(self, url: str, package: Any) -> None:
        self.url = url
        self.package = package
        self.service: Service[OrderSettings] = package.service.service
        self.repository: Repository[Order] = package.service.orders

    async def place(
        self, coordination: str = ORCHESTRATED, *skus: str, customer_id: str = "ada"
    ) -> str:
        """Store an order for two of each product, without admission control, and return its id."""
        handlers, order_id = self.package.write.commands, self.service.context.ids.new("ord")
        request = OrderRequest(
            customer_id,
            tuple(OrderLine(sku, 2) for sku in skus or ("lamp",)),
            ADDRESS,
            coordination,
        )
        with use_context(restore_context(TRACEPARENT)):
            await handlers.place_order(handlers.NewOrder(order_id, request, "tok_ok"), key=None)
        return order_id

    async def confirm(self, order_id: str) -> str:
        """Confirm an order directly, without its checkout. Return its new status or the error code."""
        try:
            async with self.service.transaction() as tx:
                confirmed = await tx.load(Order, order_id)
                confirmed.confirm(tx.now)
        except DockyardError as error:
            return error.code
        return confirmed.status.value

    async def cancel(self, order_id: str) -> str:
        """Request an order's cancellation as its customer. Return its new status or the error code."""
        try:
            with called_by("ada"):
                return str(
                    (
                        await self.package.api.ordering.cancel(
                            order_id, "rain", f"cancel-{order_id}", 0
                        )
                    ).status
                )
        except DockyardError as error:
            return error.code

    async def project(self) -> None:
        """Bring the read model up to date, for tests without background tasks."""
        projector = self.service.registry.context.get(
            self.package.read.projection.order_view._create_projector
        )
        while await projector.step():
            pass

    async def append_unknown_event(self, order_id: str) -> None:
        """Append an event of an unknown type to a new order's stream, as a newer release might."""
        await self.rows(
            "INSERT INTO dockyard.events (stream_id, stream_type, version, type, data, traceparent, recorded_at)"
            " VALUES ($1, 'Order', 2, 'OrderTeleported', '{}', '', now())",
            order_id,
        )

    async def rows(self, query: str, *values: Any) -> list[asyncpg.Record]:
        return await kept_connections.fetch(self.url, query, *values)

    async def status(self, order_id: str) -> str:
        """Return the order's status and its reason, separated by a space."""
        current = await self.repository.get(order_id)
        return f"{current.status} {current.reason}".strip()

    async def event_types(self, order_id: str) -> list[str]:
        return [event.type for event in await self.repository.history(order_id)]

    async def wait_for_order_id(self) -> str:
        """Wait until the test's single order has been stored, and return its id."""
        await until(lambda: self.rows("SELECT FROM dockyard.event_streams"))
        ((order_id,),) = await self.rows("SELECT stream_id FROM dockyard.event_streams")
        return str(order_id)

    async def wait_for_lock_waiter(self) -> None:
        """Wait until a connection to the database is blocked on a lock."""
        query = "SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND datname = current_database()"
        await until(lambda: self.rows(query))


@asynccontextmanager
async def open_orders(
    url: str,
    *,
    second: bool = False,
    background_tasks: bool = False,
    peers: dict[str, str] | None = None,
    clock: Clock | None = None,
    **settings: Any,
) -> AsyncIterator[OrderHarness]:
    """Run a replica whose catalogue has a lamp and rum. Participants that are not in `peers` are unreachable.

    Without `background_tasks`, sagas are stored but do not run, and the read model advances only in `project`. Pass
    `second` while another replica is running.
    """
    orders = OrderHarness(url, second_replica() if second else order)
    await orders.rows(
        "INSERT INTO catalogue VALUES ('lamp', 'Lamp', 4900, 'EUR', 1), ('rum', 'Rum', 900, 'GBP', 1)"
        " ON CONFLICT DO NOTHING"
    )
    with closed_port() as port:
        defaults: dict[str, Any] = {
            **LIFTED_ORDER_LIMITS,
            "coordination_modes": ALL_MODES,
            "rate_limit_per_10s": 100_000,
            "auth_development_key": ISSUER.public_key,
            "database_url": url,
            "http_port": 1,
            "admin_http_port": 1,
            "card_public_key": PUBLIC_KEY,
            "peers": dict.fromkeys(PARTICIPANTS, f"127.0.0.1:{port}") | (peers or {}),
            "peer_secrets": {name: name + PEER_SECRET for name in PARTICIPANTS},
            # Without background tasks, waiting longer would not help.
            "read_your_writes_timeout_seconds": 60 if background_tasks else 0.05,
        }
        settings = with_test_timeouts(**defaults | settings)
        running = orders.service.running(
            orders.service.settings_class(**settings),
            clock=clock,
            background_tasks=background_tasks,
        )
        async with running:
            yield orders
