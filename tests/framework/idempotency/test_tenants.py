"""Tests that one key and body for two tenants is refused, and that no retry is mistaken for that."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from itertools import count
from typing import Annotated, Any

import grpc
import pytest
from fastapi import APIRouter, Depends, FastAPI, Header, Security
from pydantic import AliasChoices, BaseModel, Field

from dockyard import (
    Action,
    Caller,
    IdempotencyKey,
    Saga,
    SagaRun,
    Service,
    Transaction,
    authenticate,
    rate_limit,
)
from dockyard.auth import access_rule, allow_users, protect
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer, sign_in

REUSED = "idempotency-key-reused"
USERS = Security(authenticate)
OptionalHeader = Annotated[str, Header()]


@dataclass(frozen=True)
class Fee:
    tenant: str = ""
    attempt: int = 0


@dataclass(frozen=True)
class Receipt:
    id: str


service = Service("billing")
saga = Saga("collect", input=Fee)
attempts = count(1)


@saga.local(compensate=False)
async def collect(tx: Transaction, run: SagaRun[Fee]) -> None:
    pass


sagas = service.coordinator(saga)


@service.command()
async def pay(tx: Transaction, fee: Fee) -> Receipt:
    return Receipt(tx.new_id("receipt"))


@service.action(Action("billing", "debit", request=Fee, result=Receipt))
async def debit(tx: Transaction, fee: Fee) -> Receipt:
    return Receipt(tx.new_id("receipt"))


async def select_tenant(x_tenant_id: OptionalHeader = "") -> str:
    return x_tenant_id


async def describe_attempt(
    *,
    authorization: OptionalHeader = "",
    x_api_key: OptionalHeader = "",
    x_csrf_token: OptionalHeader = "",
    prefer: OptionalHeader = "",
    traceparent: OptionalHeader = "",
    x_request_id: OptionalHeader = "",
    x_amz_date: OptionalHeader = "",
    x_hub_signature_256: OptionalHeader = "",
    user_agent: OptionalHeader = "",
    x_datadog_parent_id: OptionalHeader = "",
    x_amz_cf_id: OptionalHeader = "",
    x_recaptcha_response: OptionalHeader = "",
) -> None:
    pass


Tenant = Annotated[str, Depends(select_tenant)]
router = APIRouter()


@router.post("/fees/{kind}")
async def post_fee(kind: str, tenant: Tenant, key: IdempotencyKey) -> Receipt:
    fee = Fee(tenant)
    match kind:
        case "saga":
            return Receipt((await sagas.run(saga, fee, key=key, wait_seconds=0)).saga_id)
        case "action":
            return await debit(fee, key=key)
        case "named-action":
            return await debit(fee, transaction_id="t1", key=key)
        case "generated-values":
            return await pay(Fee(tenant, next(attempts)), key=key)
        case "derived-key":
            return await pay(Fee(), key=f"{key}-1")
        case "fingerprint":
            return await pay(Fee(tenant, next(attempts)), key=key, fingerprint=fee)
        case "saga-fingerprint":
            status = await sagas.run(saga, fee, key=key, fingerprint=fee, wait_seconds=0)
            return Receipt(status.saga_id)
        case "action-fingerprint":
            return await debit(fee, key=key, fingerprint=fee)
    return await pay(fee, key=key)


service.app.include_router(router, dependencies=[USERS, Depends(describe_attempt)])


async def post_plain(key: IdempotencyKey) -> Receipt:
    return await pay(Fee(), key=key)


class CommonHeaders(BaseModel):
    x_tenant_id: str = ""
    region: str = Field("", validation_alias=AliasChoices("X-Zone", "X-Region"))


async def read_model(headers: Annotated[CommonHeaders, Header()]) -> None:
    pass


async def read_alias(tenant: Annotated[str, Header(alias="X-Auth-Tenant")]) -> None:
    pass


@access_rule
async def partner(tenant: Tenant, x_partner_key: OptionalHeader = "") -> Caller:
    return Caller("ada")


for path, dependency in {
    "/plain": None,
    "/model": read_model,
    "/alias": read_alias,
    "/partner": partner,
    "/limited": rate_limit("1/h"),
}.items():
    tenants = [Depends(select_tenant)] if path == "/limited" else []
    own = [Depends(dependency)] if dependency else []
    service.app.post(path, dependencies=[USERS, *own, *tenants])(post_plain)

mounted = FastAPI()
mounted.post("/plain")(post_plain)
service.app.mount("/mounted", protect(mounted, USERS, Depends(select_tenant)))


@service.app.post("/own-key", dependencies=[USERS, Depends(select_tenant)])
async def post_with_own_key() -> Receipt:
    return await pay(Fee(), key="invoice-1001")


@service.app.post("/found", dependencies=[USERS, Depends(select_tenant)])
async def find(key: IdempotencyKey) -> Receipt:
    found = await pay.find_result(key)
    return found.value if found else Receipt("none")


@service.app.post("/{tenant}/invoices", dependencies=[USERS])
@service.app.post("/v2/{tenant}/invoices", dependencies=[USERS])
async def post_invoice(key: IdempotencyKey) -> Receipt:
    await debit(Fee(), key="once-for-all-tenants")
    return await pay(Fee(), key=key)


async def select_shop(
    shop: str = "", due_date: str = "", wait_seconds: int = 0, access_token: str = ""
) -> None:
    pass


service.app.post("/by-query", dependencies=[USERS, Depends(select_shop)])(post_plain)


class Servicer:
    def __getattr__(self, name: str) -> Any:
        return self.GetOrder

    @allow_users()
    async def GetOrder(self, request: object, context: object) -> order_pb2.GetOrderResponse:
        return order_pb2.GetOrderResponse(position=(await pay(Fee(), key="k")).id)


service.add_servicer(
    "shop.order.v1.OrderService", Servicer, order_pb2_grpc.add_OrderServiceServicer_to_server
)


@pytest.fixture
async def billing(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    async with run_service(
        service, await make_database("billing", seed_sql=["SELECT 1"])
    ) as running:
        yield running


async def send(billing: RunningService, path: str, *scopes: str, key: str = "k", **headers: str):
    """Return the id of the receipt, or the code of the error."""
    sent = {name.replace("_", "-"): value for name, value in headers.items()}
    sent |= {"Idempotency-Key": key, **bearer("ada", *scopes)}
    response = (await billing.http.post(path, headers=sent)).json()
    return response.get("code") or response["id"]


@pytest.mark.parametrize(
    "kind", ["command", "saga", "action", "named-action", "generated-values", "derived-key"]
)
async def test_another_tenant_is_refused_and_a_retry_is_not(billing, kind) -> None:
    async def pay_as(scopes="north read", **changes):
        headers = {"host": "north.example:8001", "x_tenant_id": "north"} | changes
        return await send(billing, f"/fees/{kind}", *scopes.split(), **headers)

    first = await pay_as()
    assert first.startswith(("receipt", "saga"))

    assert await pay_as(x_tenant_id="south") == REUSED
    assert await pay_as(host="south.example:8001") == REUSED
    assert await pay_as("south read") == REUSED

    assert await pay_as() == first
    assert await pay_as(host="NORTH.example:8002") == first
    assert await pay_as("north") == first
    assert await pay_as("north read write") == first
    assert await pay_as(x_undeclared="1") == first


async def test_credentials_and_descriptions_of_an_attempt_never_count(billing) -> None:
    names = describe_attempt.__annotations__.keys() - {"return", "authorization"}
    first, retry = [
        await send(billing, "/fees/generated-values", *scopes, **dict.fromkeys(names, value))
        for value, scopes in (("1", []), ("2", ["read"]))
    ]
    assert first == retry != REUSED


@pytest.mark.parametrize("kind", ["fingerprint", "saga-fingerprint", "action-fingerprint"])
async def test_a_matching_fingerprint_is_a_retry(billing, kind) -> None:
    path = f"/fees/{kind}"
    first = await send(billing, path, "a", host="a", x_tenant_id="north")

    assert await send(billing, path, "b", host="b", x_tenant_id="north") == first
    assert await send(billing, path, "a", host="a", x_tenant_id="south") == REUSED


async def test_each_way_to_declare_a_header_counts(billing) -> None:
    ways = [
        ("/model", "x_tenant_id"),
        ("/model", "x_region"),
        ("/alias", "x_auth_tenant"),
        ("/partner", "x_tenant_id"),
        ("/mounted/plain", "x_tenant_id"),
        ("/own-key", "x_tenant_id"),
    ]
    for number, (path, header) in enumerate(ways):
        first, retry, other = [
            await send(billing, path, key=f"k{number}", **{header: tenant})
            for tenant in ("north", "north", "south")
        ]
        assert first == retry != other == REUSED, (path, header)


async def test_a_tenant_in_the_path_counts(billing) -> None:
    first = await send(billing, "/north/invoices")

    assert await send(billing, "/south/invoices") == REUSED
    assert await send(billing, "/north/invoices") == first
    assert await send(billing, "/v2/north/invoices") == first
    assert await send(billing, "/south/invoices", key="other") not in {first, REUSED}


async def test_a_tenant_in_the_path_of_an_upload_counts(billing) -> None:
    first = await send(billing, "/north/invoices", content_type="text/csv")

    assert await send(billing, "/south/invoices", content_type="text/csv") == REUSED
    assert await send(billing, "/north/invoices", content_type="text/csv") == first != REUSED


async def test_a_tenant_in_the_query_counts(billing) -> None:
    first = await send(billing, "/by-query?shop=north&wait_seconds=1&access_token=a&undeclared=1")

    assert await send(billing, "/by-query?shop=south") == REUSED
    assert await send(billing, "/by-query") == REUSED
    assert await send(billing, "/by-query?shop=north&due_date=2027-01-01") == REUSED
    retry = await send(billing, "/by-query?wait_seconds=2&access_token=b&undeclared=2&shop=north")
    assert retry == first != REUSED


async def test_the_key_of_an_access_rule_is_a_credential(billing) -> None:
    first = await send(billing, "/partner", x_partner_key="old")
    assert await send(billing, "/partner", x_partner_key="new") == first != REUSED


async def test_a_header_that_only_one_release_declares_does_not_count(billing) -> None:
    for key, (before, after) in {"a": ("/plain", "/model"), "b": ("/model", "/plain")}.items():
        first = await send(billing, before, key=key, x_tenant_id="north")
        assert await send(billing, after, key=key, x_tenant_id="north") == first != REUSED


async def test_callers_with_other_scopes_share_a_transaction_id(billing) -> None:
    path = "/fees/named-action"
    first = await send(billing, path, "staff", x_tenant_id="north")

    assert await send(billing, path, "robot", key="k2", x_tenant_id="north") == first
    assert await send(billing, path, "staff", key="k3", x_tenant_id="south") == REUSED


async def test_another_tenant_finds_no_result_and_does_not_pass_as_a_replay(billing) -> None:
    first = await send(billing, "/limited", x_tenant_id="north")

    assert await send(billing, "/limited", x_tenant_id="north") == first
    assert await send(billing, "/limited", x_tenant_id="south") == "rate-limited"
    assert await send(billing, "/found", x_tenant_id="north") == first
    assert await send(billing, "/found", x_tenant_id="south") == "none"


async def test_only_digests_are_stored(billing) -> None:
    await send(billing, "/fees/command", "north", host="north.example", x_tenant_id="north")

    [(stored,)] = await billing.rows("SELECT fingerprint FROM dockyard.barrier")
    assert b"north" not in stored and b"tenant" not in stored


async def test_the_scopes_of_a_grpc_call_count(billing) -> None:
    async with billing.grpc() as channel:

        def call(*scopes):
            stub = order_pb2_grpc.OrderServiceStub(sign_in(channel, "ada", *scopes))
            return stub.GetOrder(order_pb2.GetOrderRequest())

        first = await call("north")
        assert await call("north", "read") == first
        with pytest.raises(grpc.aio.AioRpcError, match="different request"):
            await call("south")
