"""Tests that the claims which a request has read count for its idempotency key, and are not stored or logged."""

import asyncio
import copy
import dataclasses
import io
import logging
import pickle
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass
from typing import Annotated, Any

import grpc
import msgspec
import pytest
from fastapi import Depends, Header, Security
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column

from dockyard import (
    Action,
    Caller,
    ExternalCall,
    IdempotencyKey,
    RejectedError,
    Saga,
    SagaRun,
    Service,
    Transaction,
    authenticate,
    rate_limit,
)
from dockyard.auth import access_rule, allow_users, current_caller
from dockyard.idempotency.fingerprints import SEPARATOR
from dockyard.telemetry.logs import create_json_handler
from shop.order.v1 import order_pb2, order_pb2_grpc
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import ISSUER
from tests.support.tracing import recording

REUSED = "idempotency-key-reused"
EMAIL = "ada@north.example"
NORTH = {"tenant": "north", "email": EMAIL, "org": {"id": "north", "roles": ["buyer", "admin"]}}
SOUTH = {"tenant": "south", "email": "ada@south.example", "org": {"id": "south", "roles": []}}
NO_TENANT = {"email": EMAIL}

TIMES = ("iat", "nbf", "auth_time")
IDS = ("jti", "sid", "nonce", "at_hash", "session_state", "uti", "aio", "rh")
RENEWED = dict.fromkeys(TIMES, 1) | dict.fromkeys(IDS, "new") | {"exp": 2**32}

READERS: dict[str, Callable[[Mapping[str, Any]], object]] = {
    "item": lambda claims: claims["tenant"],
    "get": lambda claims: claims.get("tenant"),
    "in": lambda claims: "tenant" in claims,
    "nested": lambda claims: claims["org"]["id"],
    "names": list,
    "all": dict,
}

User = Annotated[Caller, Security(authenticate)]


class Base(DeclarativeBase):
    pass


class Invoice(Base):
    __tablename__ = "invoices"

    id: Mapped[str] = mapped_column(primary_key=True)
    tenant: Mapped[str] = mapped_column(default=lambda: current_caller().claims["tenant"])


@dataclass(frozen=True)
class Fee:
    reader: str = ""
    payer: Caller | None = None


@dataclass(frozen=True)
class Receipt:
    id: str


def read(reader: str) -> None:
    if reader:
        READERS[reader](current_caller().claims)


service = Service("billing")
saga = Saga("collect", input=Fee)


@saga.local(compensate=False)
async def collect(tx: Transaction, run: SagaRun[Fee]) -> None:
    pass


sagas = service.coordinator(saga)


async def create_receipt(tx: Transaction, fee: Fee) -> Receipt:
    read(fee.reader)
    if fee.payer:
        assert fee.payer.claims["tenant"]
    return Receipt(tx.new_id("receipt"))


pay = service.command(name="pay")(create_receipt)
debit = service.action(Action("billing", "debit", request=Fee, result=Receipt))(create_receipt)


@service.command(group_commit=True)
async def add_invoice(tx: Transaction, fee: Fee) -> Receipt:
    invoice = Invoice(id=tx.new_id("receipt"))
    tx.session.add(invoice)
    return Receipt(invoice.id)


@service.command()
async def refuse(tx: Transaction, fee: Fee) -> Receipt:
    message = f"{current_caller().claims['email']} is blocked"
    raise RejectedError(message, code="blocked") if fee.reader else ValueError(message)


@service.external_action(Action("billing", "wire", request=Fee, result=Receipt))
async def wire(call: ExternalCall, fee: Fee) -> Receipt:
    return Receipt(service.context.ids.new("receipt"))


@wire.before
async def before_wire(tx: Transaction, fee: Fee) -> None:
    read(fee.reader)


@service.app.post("/handler/{kind}", dependencies=[Security(authenticate)])
async def read_in_handler(kind: str, caller: User, key: IdempotencyKey) -> Receipt:
    match kind:
        case "action":
            return await debit(Fee("item"), key=key)
        case "external-action":
            return await wire(Fee("item"), key=key)
        case "column-default":
            return await add_invoice(Fee(), key=key)
        case "fingerprint":
            return await pay(Fee("item"), key=key, fingerprint=Fee())
        case "caller-in-request":
            return await pay(Fee(payer=caller), key=key)
        case "rejection":
            return await refuse(Fee("item"), key=key)
        case "failure":
            return await refuse(Fee(), key=None)
    return await pay(Fee("item"), key=key)


@service.app.post("/route")
async def read_in_route(caller: User, key: IdempotencyKey, reader: str = "") -> Receipt:
    read(reader)
    return await pay(Fee(), key=key)


@service.app.post("/saga")
async def start_saga(caller: User, key: IdempotencyKey) -> Receipt:
    read("all")
    status = await sagas.run(saga, Fee(payer=caller), key=key, wait_seconds=0)
    return Receipt(status.saga_id)


@service.app.post("/named-action")
async def perform_named_action(caller: User, key: IdempotencyKey) -> Receipt:
    read("item")
    return await debit(Fee(), transaction_id="t1", key=key)


def select_tenant(caller: Annotated[Caller, Security(authenticate, scopes=["pay"])]) -> str:
    """Read a claim in a thread. The scopes make FastAPI verify the token a second time for the route."""
    return str(caller.claims["tenant"])


@access_rule
async def local_user(tenant: Annotated[str, Depends(select_tenant)]) -> Caller:
    return Caller("user-17")


SESSIONS = {name: Caller("ada", claims={"tenant": name}) for name in ("north", "south")}


@access_rule
async def signed_in(x_session: Annotated[str, Header()]) -> Caller:
    return SESSIONS[x_session]


@service.app.post("/session", dependencies=[Security(signed_in)])
@service.app.post("/own-rule", dependencies=[Security(local_user)])
@service.app.post("/dependency", dependencies=[Depends(select_tenant), Security(authenticate)])
async def read_elsewhere(key: IdempotencyKey, reader: str = "") -> Receipt:
    read(reader)
    return await pay(Fee(), key=key)


@service.app.post("/limited", dependencies=[Depends(rate_limit("1/h"))])
async def read_under_limit(caller: User, key: IdempotencyKey) -> Receipt:
    return await pay(Fee("item"), key=key)


@service.app.post("/found")
async def find(caller: User, key: IdempotencyKey) -> Receipt:
    found = await pay.find_result(key)
    return found.value if found else Receipt("none")


@service.app.get("/claims")
async def show_claims(caller: User) -> dict[str, Any]:
    caller.claims["org"]["roles"].append("owner")
    return dict(caller.claims)


@service.app.get("/caller")
async def show_caller(caller: User) -> Caller:
    return caller


class Servicer:
    def __getattr__(self, name: str) -> Any:
        return self.GetOrder

    @allow_users()
    async def GetOrder(self, request: object, context: object) -> order_pb2.GetOrderResponse:
        read("item")
        return order_pb2.GetOrderResponse(position=(await pay(Fee(), key="k")).id)


service.add_servicer(
    "shop.order.v1.OrderService", Servicer, order_pb2_grpc.add_OrderServiceServicer_to_server
)


@pytest.fixture
async def billing(make_database: DatabaseFactory) -> AsyncIterator[RunningService]:
    table = "CREATE TABLE invoices (id text PRIMARY KEY, tenant text NOT NULL)"
    async with run_service(service, await make_database("billing", seed_sql=[table])) as running:
        yield running


def sign(claims: Mapping[str, Any]) -> dict[str, str]:
    return {"authorization": f"Bearer {ISSUER.issue('ada', ['pay'], claims=claims)}"}


async def send(billing: RunningService, path: str, headers: Mapping[str, str], key: str = "k"):
    """Return the id of the receipt, or the code of the error."""
    response = (await billing.http.post(path, headers={"Idempotency-Key": key, **headers})).json()
    return response.get("code") or response["id"]


async def test_a_read_counts_in_every_place(billing) -> None:
    kinds = ["command", "action", "external-action", "fingerprint", "caller-in-request"]
    paths = ["/route?reader=item", "/dependency", "/own-rule", "/saga", "/named-action"]
    paths += [f"/handler/{kind}" for kind in (*kinds, "column-default", "rejection")]

    for number, path in enumerate(paths):
        first, other, retry = [
            await send(billing, path, sign(claims), f"k{number}")
            for claims in (NORTH, SOUTH, NORTH | RENEWED)
        ]
        assert first.startswith(("receipt", "saga", "blocked")), path
        assert (other, retry) == (REUSED, first), path


@pytest.mark.parametrize("kind", ["command", "external-action"])
async def test_concurrent_tenants_do_not_share_a_result(billing, kind) -> None:
    requests = [send(billing, f"/handler/{kind}", sign(claims)) for claims in (NORTH, SOUTH)]
    assert (await asyncio.gather(*requests)).count(REUSED) == 1


async def test_each_handler_of_a_group_records_its_own_reads(billing) -> None:
    async def send_all(tenant_prefix: str) -> list[str]:
        tokens = {f"k{n}": sign({"tenant": f"{tenant_prefix}{n}"}) for n in range(8)}
        path = "/handler/column-default"
        return await asyncio.gather(*(send(billing, path, tokens[key], key) for key in tokens))

    first = await send_all("north")

    assert await send_all("south") == [REUSED] * 8
    assert await send_all("north") == first
    assert len(await billing.rows("SELECT id FROM invoices")) == 8


async def test_each_way_to_read_counts_only_what_it_has_seen(billing) -> None:
    reordered = {"org": {"roles": ["admin", "buyer"], "id": "north"}}
    other_email = NORTH | {"email": "lovelace@north.example"}
    cases = [
        ("item", NORTH, other_email, SOUTH),
        ("get", NO_TENANT, {}, NORTH),
        ("get", NORTH, other_email, NO_TENANT),
        ("in", NO_TENANT, {}, NORTH),
        ("nested", NORTH, other_email | reordered, SOUTH),
        ("names", NO_TENANT, {"email": "other"}, NORTH),
        ("all", NORTH, NORTH | reordered, other_email),
        ("all", NO_TENANT, NO_TENANT, NORTH),
    ]
    for number, (reader, original, same, different) in enumerate(cases):
        first, retry, other = [
            await send(billing, f"/route?reader={reader}", sign(claims), f"k{number}")
            for claims in (original, same | RENEWED, different)
        ]
        assert first == retry != other == REUSED, (number, reader)


async def test_the_reads_of_one_request_do_not_count_for_another(billing) -> None:
    credentials = {
        "/route": (sign(NORTH), sign(SOUTH)),
        "/session": ({"x-session": "north"}, {"x-session": "south"}),
    }
    for number, (path, (north, south)) in enumerate(credentials.items()):
        await send(billing, f"{path}?reader=item", north, f"read{number}")
        assert await send(billing, f"{path}?reader=item", south, f"read{number}") == REUSED

        first = await send(billing, path, north, f"unread{number}")
        assert await send(billing, path, south, f"unread{number}") == first != REUSED


async def test_the_records_of_earlier_releases_replay(billing) -> None:
    first = await send(billing, "/handler/command", sign(NORTH))
    [(stored,)] = await billing.rows("SELECT fingerprint FROM dockyard.barrier")
    digests, _, circumstances = stored.partition(SEPARATOR)
    without_claims = msgspec.msgpack.encode(msgspec.msgpack.decode(circumstances)[:3])

    for earlier in (digests, digests + SEPARATOR + without_claims):
        await billing.rows("UPDATE dockyard.barrier SET fingerprint = $1", earlier)
        assert await send(billing, "/handler/command", sign(NORTH | RENEWED)) == first


async def test_another_tenant_finds_no_result_and_does_not_pass_as_a_replay(billing) -> None:
    first = await send(billing, "/limited", sign(NORTH))

    assert await send(billing, "/limited", sign(NORTH | RENEWED)) == first
    assert await send(billing, "/limited", sign(SOUTH)) == "rate-limited"
    assert await send(billing, "/found", sign(NORTH | RENEWED)) == first
    assert await send(billing, "/found", sign(SOUTH)) == "none"


async def test_the_claims_of_a_grpc_call_count(billing) -> None:
    async with billing.grpc() as channel:

        def call(claims):
            stub = order_pb2_grpc.OrderServiceStub(channel)
            return stub.GetOrder(order_pb2.GetOrderRequest(), metadata=tuple(sign(claims).items()))

        first = await call(NORTH)
        assert await call(NORTH | RENEWED) == first
        with pytest.raises(grpc.aio.AioRpcError, match="different request"):
            await call(SOUTH)


async def test_a_route_gets_all_claims_and_cannot_change_them(billing) -> None:
    claims = (await billing.http.get("/claims", headers=sign(NORTH))).json()

    assert claims.items() >= NORTH.items()
    assert {"sub", "iat", "exp"} <= claims.keys()


async def test_claims_are_not_stored_logged_or_traced(billing, monkeypatch) -> None:
    log_stream = io.StringIO()
    handler = create_json_handler("billing", log_stream)
    monkeypatch.setattr(logging.getLogger(), "handlers", [handler])

    with recording() as exporter:
        paths = ["/saga", "/handler/caller-in-request", "/handler/rejection", "/handler/failure"]
        for path in paths:
            await send(billing, path, sign(NORTH))
        spans = [span.to_json() for span in exporter.get_finished_spans()]

    shown = (await billing.http.get("/caller", headers=sign(NORTH))).text
    logs = log_stream.getvalue()
    tables = await billing.rows("SELECT tablename FROM pg_tables WHERE schemaname = 'dockyard'")
    rows = str([await billing.rows(f"SELECT * FROM dockyard.{name}") for (name,) in tables])  # noqa: S608

    for text in (rows, logs, str(spans)):
        assert "[personal data] is blocked" in text
        assert "north" not in text
    assert "ada" in shown and "north" not in shown


def test_a_caller_shows_its_claims_only_when_asked() -> None:
    caller = Caller("ada", frozenset({"pay"}), claims=NORTH)
    texts = [caller, caller.claims, caller.claims.items(), dataclasses.asdict(caller)]

    assert "north" not in str([*texts, pickle.dumps(caller)])
    assert caller == Caller("ada", frozenset({"pay"}))
    assert copy.deepcopy(caller).claims == NORTH
    assert dataclasses.replace(caller).claims == {}

    with pytest.raises(TypeError, match="cannot be pickled"):
        pickle.dumps(caller.claims)
    with pytest.raises(TypeError):
        caller.claims["tenant"] = "south"  # type: ignore[index]
