"""The composition root of the order service, which creates and connects all of its components."""

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import grpc
from fastapi import APIRouter, FastAPI

from dockyard.cluster.lease_store_factory import open_lease_store
from dockyard.db.backlog_monitor import BacklogMonitor
from dockyard.db.database import Database
from dockyard.db.schema import check_schema
from dockyard.eventsourcing.rebuild import ProjectionRebuilder
from dockyard.grpc.server import create_server
from dockyard.http.app import create_admin_app, create_app
from dockyard.messaging.dead_letter_admin import DeadLetterAdmin
from dockyard.messaging.dead_letters_grpc import MESSAGE_SERVICE, add_dead_letter_servicer
from dockyard.messaging.dead_letters_http import dead_letter_router
from dockyard.messaging.redis_streams import RedisStreamsBroker
from dockyard.messaging.relay import OutboxRelay
from dockyard.participant.safeguard_factories import ALL_SAFEGUARDS, SafeguardFactories
from dockyard.resilience.admission_http import add_admission_control
from dockyard.resilience.gcra import RateLimitPolicy
from dockyard.resilience.grpc_service_client import GrpcServiceClient
from dockyard.resilience.rate_limiter import LocalRateLimiter, RateLimiter, open_rate_limiter
from dockyard.runtime.certificates import get_certificate_store
from dockyard.runtime.envelope_encryption import EnvelopeEncryptor
from dockyard.runtime.request_context import Priority
from dockyard.service.serve import BackgroundTask, ServiceComponents, ServiceDefinition
from dockyard.v1 import coordination_pb2, coordination_pb2_grpc
from order.adapters.admin_action_service import PostgresAdminActionService
from order.adapters.admin_queries import PostgresAdminQueries
from order.adapters.audit_trail_readers import GrpcAuditTrailReader, GrpcParticipantEffectsReader
from order.adapters.backlog_queries import BACKLOG_QUERIES, CHECKOUT_BACKLOG, CHECKOUT_POLL_INTERVAL_SECONDS
from order.adapters.catalogue import ReadThroughCatalogueLoader
from order.adapters.order_projection import PROJECTION_NAME, apply_events
from order.adapters.product_availability import FallbackAvailabilityReader
from order.adapters.retention import FinishedOrderLookup, build_purge_tasks
from order.adapters.timeline_reader import PostgresTimelineReader
from order.application import OrderApplicationService
from order.config import OrderSettings
from order.coordination.choreography_timeouts import ChoreographyTimeoutMonitor
from order.coordination.decision_log import OrderDecisionLog
from order.entrypoints import http, http_admin, http_products, http_projections
from order.entrypoints.grpc import OrderServicer
from order.entrypoints.grpc_admin import TransactionAdminServicer
from order.entrypoints.grpc_coordinator import TransactionOutcomeServicer
from order.entrypoints.grpc_products import ProductServicer
from order.entrypoints.grpc_projections import ProjectionRebuildServicer
from order.saga import SAGAS
from order.wiring import (
    CheckoutCoordinators,
    CommitListener,
    OrderCoreComponents,
    OrderProgressListeners,
    build_commit_listener,
    build_consumers,
    build_relay_listener,
)
from shop.actions import PARTICIPANTS
from shop.order.v1 import (
    admin_pb2,
    admin_pb2_grpc,
    order_pb2,
    order_pb2_grpc,
    products_pb2,
    products_pb2_grpc,
    projections_pb2,
    projections_pb2_grpc,
)
from shop.topics import TOPICS

MIGRATIONS = Path(__file__).parent / "migrations"
RATE_LIMIT_WINDOW_SECONDS = 10
GRPC_SERVICES = (
    order_pb2.DESCRIPTOR.services_by_name["OrderService"].full_name,
    products_pb2.DESCRIPTOR.services_by_name["ProductService"].full_name,
    coordination_pb2.DESCRIPTOR.services_by_name["CoordinatorService"].full_name,
)
ADMIN_GRPC_SERVICES = (
    admin_pb2.DESCRIPTOR.services_by_name["TransactionService"].full_name,
    projections_pb2.DESCRIPTOR.services_by_name["ProjectionService"].full_name,
    MESSAGE_SERVICE,
)


@asynccontextmanager
async def build(
    settings: OrderSettings, safeguards: SafeguardFactories = ALL_SAFEGUARDS
) -> AsyncIterator[ServiceComponents]:
    """Open the order service's connections, yield its components, and close the connections on exit."""
    async with AsyncExitStack() as stack:
        database = Database.open(settings.database_url, settings.database_pool_size, "dockyard-order")
        stack.push_async_callback(database.close)
        await check_schema(database, MIGRATIONS)

        # A separate pool, so that load cannot delay them: one connection for notifications, one for lease renewal.
        cluster_database = Database.open(settings.database_url, 2, "dockyard-order-cluster", pool="cluster")
        stack.push_async_callback(cluster_database.close)
        certificates = get_certificate_store(settings.tls_directory)
        leases = await stack.enter_async_context(
            open_lease_store(
                settings.lease_store_url,
                settings.lease_seconds,
                cluster_database,
                "order",
                certificates.for_http_client() if certificates else None,
            )
        )
        core = OrderCoreComponents.create(database, leases, settings, safeguards)
        clients = {
            name: await stack.enter_async_context(
                GrpcServiceClient.open(
                    name, settings.peers[name], certificates, safeguards.call_policy(name, core.clock)
                )
            )
            for name in PARTICIPANTS
        }
        coordinators = CheckoutCoordinators.create(core, clients, settings)
        projector, clock = core.projector, core.clock
        listeners = OrderProgressListeners.create(settings, clock, safeguards)
        notifier = listeners.create_replica_notifier(core, coordinators, cluster_database)
        workers = (
            projector,
            coordinators.executor,
            ChoreographyTimeoutMonitor(core.uow_factory, clock),
            BacklogMonitor(database, BACKLOG_QUERIES, clock),
            BacklogMonitor(database, [CHECKOUT_BACKLOG], clock, CHECKOUT_POLL_INTERVAL_SECONDS),
            notifier,
        )
        tasks: list[BackgroundTask] = [
            *(worker.run for worker in workers),
            *(worker.run for worker in build_purge_tasks(database, settings, clock)),
        ]
        commit_listeners: list[CommitListener] = [core.on_commit]
        rate_limiter: RateLimiter = LocalRateLimiter(clock)
        if settings.redis_url:
            broker = RedisStreamsBroker.open(settings.redis_url, settings.redis_namespace)
            stack.push_async_callback(broker.close)
            await broker.check()
            relay = OutboxRelay(database, broker, "order", TOPICS, clock, lambda: core.membership.is_leader("relay"))
            commit_listeners.append(build_relay_listener(relay))
            tasks += [relay.run, *build_consumers(core, broker)]
            rate_limiter = await stack.enter_async_context(
                open_rate_limiter(settings.redis_url, settings.redis_namespace, "order", clock)
            )
        core.uow_factory.on_commit = build_commit_listener(listeners, coordinators, notifier, commit_listeners)
        yield OrderApiBuilder(core, coordinators, clients, listeners, rate_limiter, settings).build_components(tasks)


class OrderApiBuilder:
    """Builder of the order service's public and admin APIs, for both REST and gRPC."""

    def __init__(
        self,
        core: OrderCoreComponents,
        coordinators: CheckoutCoordinators,
        clients: Mapping[str, GrpcServiceClient],
        listeners: OrderProgressListeners,
        rate_limiter: RateLimiter,
        settings: OrderSettings,
    ) -> None:
        self._core, self._coordinators, self._listeners, self._settings = core, coordinators, listeners, settings
        self._rate_limiter = core.safeguards.rate_limiter or rate_limiter
        self._order_rate = RateLimitPolicy("orders", settings.rate_limit_orders_per_10s, RATE_LIMIT_WINDOW_SECONDS)
        database, clock, queries = core.database, core.clock, core.queries
        self._catalogue = ReadThroughCatalogueLoader(database, clients["inventory"])
        self._availability = FallbackAvailabilityReader(
            database, clients["inventory"], clock, lambda: core.membership.is_leader("availability")
        )
        self._application = OrderApplicationService(
            core.place_batcher,
            core.command_batcher,
            queries,
            self._catalogue,
            listeners.subscriptions,
            clock,
            core.ids,
            EnvelopeEncryptor(settings.card_public_key, clock.monotonic),
            listeners.admission,
            allow_naive=settings.allow_naive,
        )
        trails = GrpcAuditTrailReader(clients, clock, settings.audit_trail_timeout_seconds)
        self._timelines = PostgresTimelineReader(database, core.saga_log, queries, trails, clock)
        self._admin_queries = PostgresAdminQueries(database, SAGAS, core.saga_log, queries, clock)
        participant_states = GrpcParticipantEffectsReader(trails)
        self._admin_actions = PostgresAdminActionService(
            database, self._admin_queries, core.uow_factory, coordinators.executor, participant_states, clock
        )
        self._dead_letters = DeadLetterAdmin(database)
        self._rebuild = ProjectionRebuilder(
            settings.database_url, PROJECTION_NAME, ["Order"], [PROJECTION_NAME], apply_events, clock
        )

    def build_components(self, tasks: Sequence[BackgroundTask]) -> ServiceComponents:
        """Return the order service's HTTP apps, gRPC servers, background tasks and shutdown hooks."""
        connection_options, readiness_checks = self._settings.grpc_connection_options, [self._core.database.ping]
        admin_routes = [
            http_admin.create_router(self._admin_queries, self._admin_actions),
            http_projections.create_router(self._rebuild),
            dead_letter_router(lambda: self._dead_letters),
        ]
        return ServiceComponents(
            app=self._create_app(readiness_checks),
            admin_app=create_admin_app("order", readiness_checks, admin_routes),
            grpc=create_server(GRPC_SERVICES, self._add_services, connection_options),
            admin_grpc=create_server(
                ADMIN_GRPC_SERVICES, self._add_admin_services, connection_options, Priority.CRITICAL
            ),
            background_tasks=[*tasks, self._availability.run],
            release_waiters=self._listeners.subscriptions.close_all,
            drain=[
                self._catalogue.drain,
                self._availability.drain,
                self._core.place_batcher.drain,
                self._coordinators.naive.drain,
                self._core.command_batcher.drain,
                self._coordinators.executor.drain,
                *(participant.drain for participant in self._coordinators.remote_participants),
            ],
        )

    def _create_app(self, readiness_checks: Sequence[Callable[[], Awaitable[None]]]) -> FastAPI:
        routes = APIRouter()
        routes.include_router(
            http.create_router(self._application, self._core.queries, self._timelines, self._order_rate)
        )
        routes.include_router(http_products.create_router(self._availability))
        app = create_app("order", "Place, track and cancel orders.", routes, readiness_checks)
        add_admission_control(app, self._rate_limiter, self._listeners.admission, reject_early=["POST /v1/orders"])
        return app

    def _add_services(self, server: grpc.aio.Server) -> None:
        queries = self._core.queries
        orders = OrderServicer(self._application, queries, self._timelines, self._rate_limiter, self._order_rate)
        order_pb2_grpc.add_OrderServiceServicer_to_server(orders, server)
        products_pb2_grpc.add_ProductServiceServicer_to_server(ProductServicer(self._availability), server)
        coordinator = OrderDecisionLog(
            queries, self._core.command_batcher, self._core.clock, self._core.safeguards.decide
        )
        coordination_pb2_grpc.add_CoordinatorServiceServicer_to_server(
            TransactionOutcomeServicer(coordinator, FinishedOrderLookup(self._core.database)), server
        )

    def _add_admin_services(self, server: grpc.aio.Server) -> None:
        transactions = TransactionAdminServicer(self._admin_queries, self._admin_actions)
        admin_pb2_grpc.add_TransactionServiceServicer_to_server(transactions, server)
        projections_pb2_grpc.add_ProjectionServiceServicer_to_server(ProjectionRebuildServicer(self._rebuild), server)
        add_dead_letter_servicer(server, self._dead_letters)


PROCESS = ServiceDefinition("order", OrderSettings, MIGRATIONS, build)
