"""Tests of the rate limit that every authenticated route and gRPC method has by default."""

from collections.abc import AsyncIterator
from typing import Any

import grpc
import pytest
from fastapi import Depends, Security

from dockyard import IdempotencyKey, Service, Transaction, authenticate, rate_limit
from dockyard.auth import allow_users, current_caller
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.support.fakes.manual_clock import ManualClock
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer, sign_in

service = Service("limited")
USERS = Security(authenticate)


@service.command()
async def do_nothing(tx: Transaction, request: None) -> None:
    pass


@service.app.post("/things/{name}", dependencies=[USERS])
async def create(name: str, key: IdempotencyKey) -> None:
    await do_nothing(None, key=key)


@service.app.get("/plain", dependencies=[USERS])
@service.app.get("/staff", dependencies=[Security(authenticate, scopes=["staff"]), USERS])
@service.app.get("/own", dependencies=[USERS, Depends(rate_limit("4/h"))])
@service.app.get(
    "/shared", dependencies=[USERS, Depends(rate_limit("100/h", key=lambda: "everyone"))]
)
async def read() -> None:
    pass


class Servicer:
    def __getattr__(self, name: str) -> Any:
        return self.GetOrder

    @allow_users()
    async def GetOrder(self, request: object, context: object) -> order_pb2.GetOrderResponse:
        return order_pb2.GetOrderResponse()

    @allow_users()
    async def ListOrders(self, request: object, context: object) -> order_pb2.ListOrdersResponse:
        async with service.rate_limited("4/h", current_caller().id):
            return order_pb2.ListOrdersResponse()


service.add_servicer(
    "shop.order.v1.OrderService", Servicer, order_pb2_grpc.add_OrderServiceServicer_to_server
)


@pytest.fixture
async def running(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(
        service,
        await make_database("limited", seed_sql=("SELECT 1",)),
        clock=ManualClock(),
        rate_limit_per_10s=2,
    ) as running:
        yield running


async def test_each_user_has_a_quota_for_each_route(running: RunningService) -> None:
    async def count_served(path: str) -> int:
        statuses = [(await running.http.get(path)).status_code for _ in range(25)]
        assert set(statuses) == {200, 429}
        return statuses.count(200)

    served = {path: await count_served(path) for path in ("/plain", "/staff", "/own", "/shared")}

    assert served == {"/plain": 2, "/staff": 20, "/own": 4, "/shared": 2}
    assert (await running.http.get("/plain")).headers["Retry-After"] == "5"
    assert (await running.http.get("/plain", headers=bearer("grace"))).status_code == 200
    assert {(await running.admin_http.get("/v1/timers")).status_code for _ in range(21)} == {
        200,
        429,
    }


async def test_a_replay_is_answered_without_quota(running: RunningService) -> None:
    responses = [
        await running.http.post(f"/things/{key}", headers={"Idempotency-Key": key})
        for key in "abca"
    ]
    assert [response.status_code for response in responses] == [200, 200, 429, 200]


async def test_each_user_has_a_quota_for_each_grpc_method(running: RunningService) -> None:
    async def count_served(method: Any, request: object) -> int:
        codes = [await method(request).code() for _ in range(6)]
        assert set(codes) == {grpc.StatusCode.OK, grpc.StatusCode.RESOURCE_EXHAUSTED}
        return codes.count(grpc.StatusCode.OK)

    async with running.grpc() as channel:
        for user in ("ada", "grace"):
            stub = order_pb2_grpc.OrderServiceStub(sign_in(channel, user))
            assert await count_served(stub.GetOrder, order_pb2.GetOrderRequest()) == 2
            assert await count_served(stub.ListOrders, order_pb2.ListOrdersRequest()) == 4
