"""Tests that a service does not start while one of its routes or gRPC methods has no access rule."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from typing import Annotated, Any

import grpc
import pytest
from fastapi import APIRouter, Depends, FastAPI, Security
from fastapi.security import APIKeyHeader
from fastapi.staticfiles import StaticFiles
from grpc_health.v1.health_pb2 import HealthCheckRequest
from grpc_health.v1.health_pb2_grpc import HealthStub
from starlette.responses import Response
from starlette.routing import BaseRoute

from dockyard import Caller, IdempotencyKey, Service, anonymous, authenticate
from dockyard.auth import access_rule, allow_anyone, allow_users, protect
from dockyard.auth.declarations import require_access_rules
from dockyard.clock import SystemClock
from dockyard.errors import StartupError
from dockyard.network.urls import GRPC_NO_PROXY
from dockyard.participant.servicer import PARTICIPANT_SERVICE
from dockyard.saga.coordinator.outcome_service import COORDINATOR_SERVICE
from dockyard.v1 import coordination_pb2_grpc, participant_pb2_grpc
from dockyard_cli.commands.call import GrpcCallError, ReflectionClient
from tests.framework.auth.issuer import Issuer
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import AUTH_SETTINGS, PEER_METADATA, metadata


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("lamps", seed_sql=["SELECT 1"])


async def list_lamps() -> None:
    pass


def include_nested_router(service: Service[Any]) -> None:
    outer, inner = APIRouter(prefix="/v1"), APIRouter()
    inner.get("/lamps")(list_lamps)
    outer.include_router(inner)
    service.app.include_router(outer)


def mount_application(service: Service[Any]) -> None:
    mounted = FastAPI()
    mounted.get("/lamps")(list_lamps)
    service.app.mount("/v2", mounted)


def declare_only_get(service: Service[Any]) -> None:
    service.app.get("/lamps", dependencies=[Security(anonymous)])(list_lamps)
    service.app.delete("/lamps")(list_lamps)


UNDECLARED: dict[str, tuple[Callable[[Service[Any]], object], str]] = {
    "route": (lambda service: service.app.get("/lamps")(list_lamps), "GET /lamps"),
    "included router": (include_nested_router, "GET /v1/lamps"),
    "second method": (declare_only_get, "DELETE /lamps"),
    "path of the documentation": (
        lambda service: service.app.post("/openapi.json")(list_lamps),
        "POST /openapi.json",
    ),
    "hidden": (
        lambda service: service.app.get("/lamps", include_in_schema=False)(list_lamps),
        "GET /lamps",
    ),
    "other dependency": (
        lambda service: service.app.get(
            "/lamps", dependencies=[Security(list_lamps, scopes=["staff"])]
        )(list_lamps),
        "GET /lamps",
    ),
    "Starlette route": (
        lambda service: service.app.add_route("/lamps", lambda _: Response()),
        "GET HEAD /lamps",
    ),
    "WebSocket": (
        lambda service: service.app.websocket("/lamps")(list_lamps),
        "the WebSocket /lamps",
    ),
    "mount": (lambda service: service.app.mount("/lamps", StaticFiles()), "the mount /lamps"),
    "mount without a rule": (
        lambda service: service.app.mount("/", protect(StaticFiles())),
        "the mount /",
    ),
    "mounted application": (mount_application, "GET /v2/lamps"),
    "admin app": (lambda service: service.admin_app.post("/lamps")(list_lamps), "POST /lamps"),
}


@pytest.mark.parametrize(("add_route", "name"), UNDECLARED.values(), ids=UNDECLARED)
async def test_undeclared_route_stops_the_startup(
    url: str, add_route: Callable[[Service[Any]], object], name: str
) -> None:
    service = Service("lamps")
    add_route(service)
    remedy = (
        "mount `protect"
        if "mount" in name
        else "a Starlette route"
        if "HEAD" in name
        else "add the dependency"
    )

    with pytest.raises(StartupError, match=f"there is no access rule for {name}: {remedy}"):
        async with run_service(service, url):
            pass


def test_a_route_of_an_unknown_class_needs_a_rule() -> None:
    app = Service("lamps").app
    app.routes.append(BaseRoute())

    with pytest.raises(StartupError, match="there is no access rule"):
        require_access_rules(app)


async def test_a_route_that_a_lifespan_adds_needs_a_rule(url: str) -> None:
    @asynccontextmanager
    async def add_route(app: FastAPI) -> AsyncIterator[None]:
        app.get("/lamps")(list_lamps)
        yield

    service = Service("lamps", app_options={"lifespan": add_route})
    settings = service.settings_class(
        database_url=url, http_port=1, admin_http_port=2, **AUTH_SETTINGS
    )
    async with service.registry.process.build(settings):
        with pytest.raises(StartupError, match="there is no access rule for GET /lamps"):
            async with service.app.router.lifespan_context(service.app):
                pass


def test_a_frontend_needs_a_rule(tmp_path: Path) -> None:
    Service("lamps", app_options={"dependencies": [Security(authenticate)]}).app.frontend(
        "/", directory=tmp_path
    )

    with pytest.raises(
        StartupError, match="no access rule for the frontend /: call `frontend` on an `APIRouter"
    ):
        Service("lamps").app.frontend("/", directory=tmp_path)


async def test_an_idempotency_key_needs_a_caller(url: str) -> None:
    service = Service("lamps")

    @service.app.post("/lamps", dependencies=[Security(APIKeyHeader(name="X-API-Key"))])
    async def add_lamp(key: IdempotencyKey) -> None: ...

    with pytest.raises(
        StartupError, match=r"users of POST /lamps would share their idempotency keys.*@access_rule"
    ):
        async with run_service(service, url):
            pass


async def test_rule_can_come_from_a_router_a_dependency_or_another_scheme(url: str) -> None:
    async def get_subject(caller: Annotated[Caller, Security(authenticate)]) -> str:
        return caller.subject

    service, router = Service("lamps"), APIRouter()
    router.get("/router")(list_lamps)
    service.app.include_router(router, dependencies=[Security(authenticate)])
    service.app.get("/dependency", dependencies=[Depends(get_subject)])(list_lamps)
    service.app.get("/key", dependencies=[Security(APIKeyHeader(name="X-API-Key"))])(list_lamps)
    service.app.get("/anonymous", dependencies=[Security(anonymous)])(list_lamps)

    async with run_service(service, url) as lamps:
        del lamps.http.headers["authorization"]
        responses = [
            await lamps.http.get(path) for path in ("/router", "/dependency", "/key", "/anonymous")
        ]

    assert [response.status_code for response in responses] == [401, 401, 401, 200]


@pytest.mark.parametrize("other_rule", [anonymous, authenticate])
async def test_only_a_service_that_verifies_tokens_needs_an_issuer(
    url: str, other_rule: Callable[..., Any]
) -> None:
    service = Service("lamps")
    service.erasure()  # An action adds a route for operators.
    service.app.get("/own", dependencies=[Security(access_rule(lambda: Caller("ada")))])(list_lamps)
    service.app.get("/other", dependencies=[Security(other_rule)])(list_lamps)

    with (
        pytest.raises(StartupError, match="set AUTH_ISSUER")
        if other_rule is authenticate
        else nullcontext()
    ):
        async with run_service(service, url, auth_development_key="") as lamps:
            assert (await lamps.http.get("/own")).status_code == 200
            assert (await lamps.admin_http.get("/v1/timers")).status_code == 401


class WithInheritedMethod(coordination_pb2_grpc.CoordinatorServiceServicer):
    @allow_anyone
    async def Resolve(self, request: Any, context: Any) -> Any:
        pass


class WithUndeclaredMethod(WithInheritedMethod):
    async def ListEnded(self, request: Any, context: Any) -> Any:
        pass


@pytest.mark.parametrize("servicer", [WithInheritedMethod, WithUndeclaredMethod])
async def test_undeclared_grpc_method_stops_the_startup(
    url: str, servicer: Callable[[], Any]
) -> None:
    service = Service("lamps")
    register = coordination_pb2_grpc.add_CoordinatorServiceServicer_to_server
    service.add_servicer(COORDINATOR_SERVICE, servicer, register)

    with pytest.raises(
        StartupError,
        match=f"no access rule for {COORDINATOR_SERVICE}/ListEnded, .*: add the decorator",
    ):
        async with run_service(service, url):
            pass


class WithAnonymousStream:
    @allow_anyone
    async def Execute(self, requests: Any, context: Any) -> Any:
        pass

    ExecuteBatch = GetTrail = Execute


async def test_an_anonymous_streaming_method_stops_the_startup(url: str) -> None:
    service = Service("lamps")
    register = participant_pb2_grpc.add_ParticipantServiceServicer_to_server
    service.add_servicer(PARTICIPANT_SERVICE, WithAnonymousStream, register)

    with pytest.raises(
        StartupError, match=f"streams of {PARTICIPANT_SERVICE}/Execute: replace `@allow_anyone`"
    ):
        async with run_service(service, url):
            pass


@pytest.mark.parametrize("is_development", [True, False])
async def test_standard_streams_need_a_credential_except_reflection_in_development(
    url: str, is_development: bool
) -> None:
    def probe(address: str, metadata: Any) -> list[str]:
        """Return the results of a health check, a health watch, and reflection as `dockyard call` uses it."""
        results = []
        with grpc.insecure_channel(address, [GRPC_NO_PROXY]) as channel:
            health: Any = HealthStub(channel)
            for call in (
                lambda: health.Check(HealthCheckRequest(), metadata=metadata),
                lambda: next(health.Watch(HealthCheckRequest(), metadata=metadata)),
                lambda: list(ReflectionClient(channel, address, metadata).list_methods()),
            ):
                try:
                    results.append("OK" if call() else "empty")
                except (grpc.RpcError, GrpcCallError) as error:
                    results.append("refused" if "UNAUTHENTICATED" in str(error) else str(error))
        return results

    issuer = Issuer(SystemClock())
    async with issuer.serving():
        settings: Any = (
            {} if is_development else {"auth_issuer": issuer.url, "auth_development_key": ""}
        )
        user = (
            metadata("ada") if is_development else (("authorization", f"Bearer {issuer.sign()}"),)
        )
        async with (
            run_service(Service("lamps"), url, background_tasks=True, **settings) as lamps,
            lamps.serve_grpc("public") as public,
            lamps.serve_grpc("internal") as internal,
        ):
            for address, credential in ((public, user), (internal, PEER_METADATA)):
                anonymous_results = await asyncio.to_thread(probe, address, ())
                assert anonymous_results == ["OK", "refused", "OK" if is_development else "refused"]
                assert await asyncio.to_thread(probe, address, credential) == ["OK"] * 3


def test_allow_users_without_parentheses_is_an_error() -> None:
    with pytest.raises(TypeError, match=r"write `@allow_users\(\)`"):
        allow_users(list_lamps)  # type: ignore[arg-type]
