"""A service's REST and gRPC APIs: their access rules, limits and readiness, and the port that serves each."""

from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import partial
from typing import Any

from fastapi import APIRouter, FastAPI

from dockyard.auth.declarations import has_only_own_authentication, require_access_rules
from dockyard.auth.grpc_guards import ServicerContext, authorise_client, authorise_service
from dockyard.auth.grpc_rules import AccessRule, check_rules, read_rules
from dockyard.auth.tokens import TokenVerifier, open_verifier, require_issuer
from dockyard.commands.command_handler import is_request_recorded
from dockyard.context.framework_context import FrameworkContext
from dockyard.grpc.methods import Authoriser
from dockyard.grpc.server import (
    MAX_BATCH_REQUEST_BYTES,
    MAX_REQUEST_BYTES,
    ServerWithHealth,
    create_server,
)
from dockyard.grpc.standard_services import HEALTH_WATCH, REFLECTION_METHODS
from dockyard.http.app import create_admin_app, create_app, init_request_metrics, prepare_apps
from dockyard.http.json_bodies import JsonLimits, StrictJsonRoute
from dockyard.network.sockets import GrpcServerConnectionOptions, choose_connection_age
from dockyard.process.dependency_check import check_dependency
from dockyard.request.caller import Caller
from dockyard.request.memory_budget import MIB
from dockyard.resilience.admission_http import count_by_default, forbid_own_admission_control
from dockyard.resilience.default_rate_limit import DefaultRateLimit
from dockyard.resilience.rate_limiter import LocalRateLimiter, RateLimiter, open_rate_limiter
from dockyard.service.fault_routes import create_fault_router
from dockyard.service.serve import ServiceComponents
from dockyard.settings import ServiceSettings

# A client can fill an open stream with frames that no memory budget covers, so every stream needs a credential.
STANDARD_STREAM_RULES = dict.fromkeys(
    (HEALTH_WATCH, *REFLECTION_METHODS), AccessRule(user_scopes=(), callers=True, peers=True)
)


@dataclass(frozen=True, slots=True)
class DeclaredServicer:
    """The arguments of `Service.add_servicer`."""

    name: str
    create: Callable[[], Any]
    register: Callable[[Any, Any], None]


class ServiceApis:
    """The two FastAPI applications and the gRPC servicers of a service.

    Attributes:
        readiness_checks: Functions that raise `UnavailableError` while the replica should get no requests.
    """

    def __init__(
        self,
        name: str,
        description: str,
        app_options: Mapping[str, Any],
        json_limits: JsonLimits,
        get_context: Callable[[], FrameworkContext],
    ) -> None:
        self.servicers: list[DeclaredServicer] = []
        self.readiness_checks: list[Callable[[], None]] = []

        self.app = create_app(
            name, description, APIRouter(), [self._check_readiness], **app_options
        )
        self.app.state.json_limits = json_limits
        self.app.router.route_class = StrictJsonRoute
        self.admin_app = create_admin_app(name, [self._check_readiness])
        self._get_context = get_context

    async def reset_load_protection(self, context: FrameworkContext) -> None:
        """Give a service that starts its own rate limiter and admission controller."""
        settings = context.settings
        limiter: RateLimiter = context.safeguards.get(LocalRateLimiter)(context.clock)
        if settings.redis_url:
            open_limiter = context.safeguards.get(open_rate_limiter)
            opening = open_limiter(
                settings.redis_url, settings.redis_namespace, context.name, context.clock
            )
            limiter = await context.lifecycle.exit_stack.enter_async_context(opening)

        self.app.state.dockyard_rate_limiter = self.admin_app.state.dockyard_rate_limiter = limiter
        count_request = partial(count_by_default, context.get(_create_default_rate_limit))
        self.app.state.count_request = self.admin_app.state.count_request = count_request
        self.app.state.admission_controller = None
        self.app.state.is_request_recorded = partial(is_request_recorded, context)

    async def protect(self, context: FrameworkContext, *, is_embedded: bool) -> None:
        """Give the applications and gRPC servers their token verifier, and check that all of them declare a rule."""
        verifier = await context.lifecycle.exit_stack.enter_async_context(
            open_verifier(context.settings, context.clock, context.add_poller)
        )
        self.app.state.token_verifier = self.admin_app.state.token_verifier = verifier

        require_access_rules(self.app, self.admin_app)
        prepare_apps(self.app, self.admin_app)
        forbid_own_admission_control(self.app)

        grpc_apis = context.get(self.create_grpc_apis)
        if grpc_apis.allows_users or not (is_embedded or has_only_own_authentication(self.app)):
            require_issuer(context.settings)
        check_rules(grpc_apis.declared_rules)

    def create_components(self, context: FrameworkContext) -> ServiceComponents:
        """Return the servers and tasks of a service that listens on its ports."""
        if context.settings.auth_development_key:
            self.admin_app.include_router(create_fault_router(context))
        # This lifespan runs after the application's own, which may add routes.
        self.app.include_router(APIRouter(lifespan=_check_routes_again))

        init_request_metrics(self.app)
        init_request_metrics(self.admin_app)
        check_database = partial(check_dependency, "database", context.database.ping, context.clock)
        context.add_poller(check_database)

        grpc_apis = context.get(self.create_grpc_apis)
        return ServiceComponents(
            app=self.app,
            admin_app=self.admin_app,
            grpc=grpc_apis.create_public_server(),
            internal_grpc=grpc_apis.create_internal_server(),
            background_tasks=context.lifecycle.tasks,
            shutdown_hooks=context.lifecycle.shutdown_hooks,
            drain=context.lifecycle.drain_hooks,
        )

    def create_grpc_apis(self, context: FrameworkContext) -> GrpcApis:
        """Create the servicers. Call it with `context.get`."""
        verifier = self.app.state.token_verifier
        rate_limit = context.get(_create_default_rate_limit)
        return GrpcApis(self.servicers, context.settings, verifier, rate_limit)

    async def _check_readiness(self) -> None:
        for check in self.readiness_checks:
            check()
        await self._get_context().database.ping()


class GrpcApis:
    """The servicers of a running service. A port serves those that have a method for its kind of caller."""

    def __init__(
        self,
        declared: Sequence[DeclaredServicer],
        settings: ServiceSettings,
        verifier: TokenVerifier,
        rate_limit: DefaultRateLimit,
    ) -> None:
        self._settings = settings
        self._verifier = verifier
        self._rate_limit = rate_limit

        self._servicers = {item: item.create() for item in declared}
        self._rules = {
            item: read_rules(item.name, servicer) for item, servicer in self._servicers.items()
        }
        self.declared_rules = {
            name: rule for rules in self._rules.values() for name, rule in rules.items()
        }
        self._all_rules = self.declared_rules | STANDARD_STREAM_RULES

    @property
    def allows_users(self) -> bool:
        """True if a method admits users with a token."""
        return any(rule.user_scopes is not None for rule in self.declared_rules.values())

    def create_public_server(self) -> ServerWithHealth:
        """Create the server of the public port, which authenticates users."""
        served = [
            item
            for item, rules in self._rules.items()
            if any(rule.allows_clients for rule in rules.values())
        ]
        return self._create_server(served, self._authorise_client, MAX_REQUEST_BYTES)

    def create_internal_server(self) -> ServerWithHealth:
        """Create the server of the internal port, which authenticates other services."""
        served = [
            item
            for item, rules in self._rules.items()
            if any(rule.allows_services for rule in rules.values())
        ]
        authorise = partial(authorise_service, self._all_rules, self._settings)
        return self._create_server(served, authorise, MAX_BATCH_REQUEST_BYTES)

    async def _authorise_client(self, method: str, context: ServicerContext) -> Caller | None:
        caller = await authorise_client(self._all_rules, self._verifier, method, context)
        if caller is not None:
            is_scoped = bool(self._all_rules[method].user_scopes)
            await self._rate_limit.count(caller, method, is_scoped=is_scoped)
        return caller

    def _create_server(
        self, served: Sequence[DeclaredServicer], authorise: Authoriser, max_request_bytes: int
    ) -> ServerWithHealth:
        def register_all(server: Any) -> None:
            for item in served:
                item.register(self._servicers[item], server)

        async def authorise_call(method: str, context: ServicerContext) -> Caller | None:
            is_open = settings.auth_development_key and method in REFLECTION_METHODS
            return None if is_open else await authorise(method, context)

        settings = self._settings
        options = GrpcServerConnectionOptions(
            max_age_seconds=choose_connection_age(settings.shutdown_delay_seconds),
            reuse_port=settings.reuse_port,
            timeouts=settings.timeouts,
            memory_bytes=settings.request_memory_mib * MIB,
        )
        names = [item.name for item in served]
        return create_server(names, register_all, authorise_call, options, max_request_bytes)


@asynccontextmanager
async def _check_routes_again(app: FastAPI) -> AsyncIterator[None]:
    require_access_rules(app)
    prepare_apps(app)
    forbid_own_admission_control(app)
    yield


def _create_default_rate_limit(context: FrameworkContext) -> DefaultRateLimit:
    limiter = context.safeguards.get(LocalRateLimiter)(context.clock)
    return DefaultRateLimit(limiter, context.settings.rate_limit_per_10s)
