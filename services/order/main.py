"""The order service's process: the only file that knows all of it."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import grpc
from fastapi import APIRouter, FastAPI

from dockyard_contracts.coordination.v1 import coordination_pb2, coordination_pb2_grpc
from dockyard_contracts.order.v1 import (
    admin_pb2,
    admin_pb2_grpc,
    order_pb2,
    order_pb2_grpc,
    products_pb2,
    products_pb2_grpc,
    projections_pb2,
    projections_pb2_grpc,
)
from libs.coordination.stores import open_leases
from libs.edge.certificates import certificates_in
from libs.edge.grpc import create_server
from libs.edge.http import create_admin_app, create_app
from libs.edge.messages_grpc import MESSAGE_SERVICE, add_messages
from libs.edge.messages_http import message_router
from libs.edge.serve import Entrances, Loop, Process
from libs.eventsourcing.rebuild import Rebuild
from libs.messaging.operators import PostgresWaitingMessages
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.relay import Relay
from libs.participant.safeguards import ALL_SAFEGUARDS, Safeguards
from libs.resilience.admission_http import add_admission_control
from libs.resilience.peer import Peer
from libs.resilience.rate import RatePolicy
from libs.resilience.rate_limiter import LocalRateLimiter, RateLimiter, shared_rates
from libs.runtime.database import Database
from libs.runtime.lookout import Lookout
from libs.runtime.migrate import check_schema
from libs.runtime.request_context import Priority
from libs.runtime.sealing import Sealer
from services.order.adapters.availability import InventoryAvailability
from services.order.adapters.catalogue import CatalogueLookup
from services.order.adapters.forgetting import OrderEndings, purges
from services.order.adapters.interventions import PostgresInterventions
from services.order.adapters.lookout import CHECKOUTS, CHECKOUTS_EVERY_SECONDS, LOOKS
from services.order.adapters.operations import OperationsReader
from services.order.adapters.participants import CONTRACTS
from services.order.adapters.timelines import OrderTimelines
from services.order.adapters.trails import ParticipantRecords, ParticipantTrails
from services.order.adapters.view import VIEW_NAME, apply
from services.order.application import Application
from services.order.assembly import Followers, Ordering, Runners, Told, consumers, publishing, teller
from services.order.config import OrderSettings
from services.order.coordination.coordinator import OrderCoordinator
from services.order.coordination.deadlines import Deadlines
from services.order.entrypoints import http, http_operations, http_products, http_views
from services.order.entrypoints.grpc import OrderServicer
from services.order.entrypoints.grpc_coordinator import CoordinatorServicer
from services.order.entrypoints.grpc_operations import TransactionServicer
from services.order.entrypoints.grpc_products import ProductServicer
from services.order.entrypoints.grpc_views import ProjectionServicer
from services.order.saga import SAGAS

MIGRATIONS = Path(__file__).parent / "migrations"
CUSTOMER_WINDOW_SECONDS = 10
SERVICES = (
    order_pb2.DESCRIPTOR.services_by_name["OrderService"].full_name,
    products_pb2.DESCRIPTOR.services_by_name["ProductService"].full_name,
    coordination_pb2.DESCRIPTOR.services_by_name["CoordinatorService"].full_name,
)
ADMIN_SERVICES = (
    admin_pb2.DESCRIPTOR.services_by_name["TransactionService"].full_name,
    projections_pb2.DESCRIPTOR.services_by_name["ProjectionService"].full_name,
    MESSAGE_SERVICE,
)


@asynccontextmanager
async def build(settings: OrderSettings, safeguards: Safeguards = ALL_SAFEGUARDS) -> AsyncIterator[Entrances]:
    """Opens what the order service needs, wires it, and closes it again."""
    async with AsyncExitStack() as closing:
        database = Database.open(settings.database_url, settings.database_pool_size, "dockyard-order")
        closing.push_async_callback(database.close)
        await check_schema(database, MIGRATIONS)

        # One connection listens to the other processes. Another renews the lease, whatever else there is to do.
        meeting = Database.open(settings.database_url, 2, "dockyard-order-cluster", pool="cluster")
        closing.push_async_callback(meeting.close)
        certificates = certificates_in(settings.tls_directory)
        leases = await closing.enter_async_context(
            open_leases(
                settings.lease_store_url,
                settings.lease_seconds,
                meeting,
                "order",
                certificates.for_http_client() if certificates else None,
            )
        )
        ordering = Ordering.of(database, leases, settings, safeguards)
        peers = {
            name: await closing.enter_async_context(
                Peer.open(name, settings.addresses[name], certificates, safeguards.call_policy(name, ordering.clock))
            )
            for name in CONTRACTS
        }
        runners = Runners.of(ordering, peers, settings)
        projector, clock = ordering.projector, ordering.clock
        followers = Followers.of(settings, clock, safeguards)
        processes = followers.others(ordering, runners, meeting)
        runs = (
            projector,
            runners.executor,
            Deadlines(ordering.units, clock),
            Lookout(database, LOOKS, clock),
            Lookout(database, [CHECKOUTS], clock, CHECKOUTS_EVERY_SECONDS),
            processes,
        )
        loops: list[Loop] = [*(one.run for one in runs), *(one.run for one in purges(database, settings, clock))]
        others: list[Told] = [ordering.committed]
        rates: RateLimiter = LocalRateLimiter(clock)
        if settings.redis_url:
            broker = RedisStreamsBroker.open(settings.redis_url, settings.redis_namespace)
            closing.push_async_callback(broker.close)
            await broker.check()
            relay = Relay(database, broker, "order", clock, lambda: ordering.membership.leads("relay"))
            others.append(publishing(relay))
            loops += [relay.run, *consumers(ordering, broker)]
            rates = await closing.enter_async_context(
                shared_rates(settings.redis_url, settings.redis_namespace, "order", clock)
            )
        ordering.units.on_commit = teller(followers, runners, processes, others)
        yield OrderService(ordering, runners, peers, followers, rates, settings).entrances(loops)


class OrderService:
    """What can be asked for, by callers and by operators, and the entrances at which they ask."""

    def __init__(
        self,
        ordering: Ordering,
        runners: Runners,
        peers: Mapping[str, Peer],
        followers: Followers,
        rates: RateLimiter,
        settings: OrderSettings,
    ) -> None:
        self._ordering, self._runners, self._followers, self._settings = ordering, runners, followers, settings
        self._rates = ordering.safeguards.rate_limiter or rates
        self._order_rate = RatePolicy("orders", settings.rate_limit_orders_per_10s, CUSTOMER_WINDOW_SECONDS)
        database, clock, queries = ordering.database, ordering.clock, ordering.queries
        self._catalogue = CatalogueLookup(database, peers["inventory"])
        self._availability = InventoryAvailability(
            database, peers["inventory"], clock, lambda: ordering.membership.leads("availability")
        )
        self._application = Application(
            ordering.placing,
            ordering.changing,
            queries,
            self._catalogue,
            followers.watch,
            clock,
            ordering.ids,
            Sealer(settings.card_public_key, clock.monotonic),
            followers.admission,
            allow_naive=settings.allow_naive,
        )
        trails = ParticipantTrails(peers, clock, settings.audit_trail_timeout_seconds)
        self._timelines = OrderTimelines(database, ordering.saga_log, queries, trails, clock)
        self._operations = OperationsReader(database, SAGAS, ordering.saga_log, queries, clock)
        records = ParticipantRecords(trails)
        self._interventions = PostgresInterventions(
            database, self._operations, ordering.units, runners.executor, records, clock
        )
        self._messages = PostgresWaitingMessages(database)
        self._rebuild = Rebuild(settings.database_url, VIEW_NAME, apply, clock)

    def entrances(self, loops: Sequence[Loop]) -> Entrances:
        """The entrances, and how what they began is ended."""
        connections, ready = self._settings.connections, [self._ordering.database.ping]
        admin_routes = [
            http_operations.router(self._operations, self._interventions),
            http_views.router(self._rebuild),
            message_router(self._messages),
        ]
        return Entrances(
            app=self._app(ready),
            admin_app=create_admin_app("order", ready, admin_routes),
            grpc=create_server(SERVICES, self._add_services, connections),
            admin_grpc=create_server(ADMIN_SERVICES, self._add_admin_services, connections, Priority.CRITICAL),
            loops=[*loops, self._availability.run],
            answer_now=self._followers.watch.end_waits,
            drain=[
                self._catalogue.drain,
                self._availability.drain,
                self._ordering.placing.drain,
                self._runners.naive.drain,
                self._ordering.changing.drain,
                self._runners.executor.drain,
                *(one.drain for one in self._runners.remote),
            ],
        )

    def _app(self, ready: Sequence[Callable[[], Awaitable[None]]]) -> FastAPI:
        routes = APIRouter()
        routes.include_router(http.router(self._application, self._ordering.queries, self._timelines, self._order_rate))
        routes.include_router(http_products.router(self._availability))
        app = create_app("order", "Takes orders and owns their life.", routes, ready)
        add_admission_control(app, self._rates, self._followers.admission, reject_early=["POST /v1/orders"])
        return app

    def _add_services(self, server: grpc.aio.Server) -> None:
        queries = self._ordering.queries
        orders = OrderServicer(self._application, queries, self._timelines, self._rates, self._order_rate)
        order_pb2_grpc.add_OrderServiceServicer_to_server(orders, server)
        products_pb2_grpc.add_ProductServiceServicer_to_server(ProductServicer(self._availability), server)
        coordinator = OrderCoordinator(
            queries, self._ordering.changing, self._ordering.clock, self._ordering.safeguards.decide
        )
        coordination_pb2_grpc.add_CoordinatorServiceServicer_to_server(
            CoordinatorServicer(coordinator, OrderEndings(self._ordering.database)), server
        )

    def _add_admin_services(self, server: grpc.aio.Server) -> None:
        transactions = TransactionServicer(self._operations, self._interventions)
        admin_pb2_grpc.add_TransactionServiceServicer_to_server(transactions, server)
        projections_pb2_grpc.add_ProjectionServiceServicer_to_server(ProjectionServicer(self._rebuild), server)
        add_messages(server, self._messages)


PROCESS = Process("order", OrderSettings, MIGRATIONS, build)
