"""Tests of which services and users may call which gRPC methods, on which port."""

from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest

from dockyard import Action, Saga, Service, Transaction
from dockyard.auth import allow_anyone, allow_services, allow_users, current_caller
from dockyard.grpc.client import create_channel
from dockyard.network.certificates import CA_FILE, CERT_FILE, KEY_FILE, CertificateStore
from dockyard.network.sockets import server_credentials
from dockyard.participant.servicer import PARTICIPANT_SERVICE
from dockyard.v1 import (
    coordination_pb2,
    coordination_pb2_grpc,
    participant_pb2,
    participant_pb2_grpc,
)
from dockyard_cli.dev_ca import create_ca, extract_ca_certificate, issue_certificate
from tests.framework.participant.hotels import Rooms
from tests.support.running_service import RunningService, run_service
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_METADATA, metadata

Metadata = Sequence[tuple[str, str]]

NEW_SECRET, OLD_SECRET, FLIGHTS_SECRET, FORMER_SECRET = (letter * 32 for letter in "nofx")
# The service under test takes commands from trips, and sends commands to flights.
SETTINGS: dict[str, Any] = {
    "callers": ["trips"],
    "peers": {"flights": "127.0.0.1:1"},
    "peer_secrets": {
        "trips": f"{NEW_SECRET},{OLD_SECRET}",
        "flights": FLIGHTS_SECRET,
        "former": FORMER_SECRET,
    },
}
# The results of `call_all`: three methods of ParticipantService, of which one is a stream, and two of
# CoordinatorService.
AS_COORDINATOR = ["OK"] * 3 + ["PERMISSION_DENIED"] * 2
AS_PARTICIPANT = ["PERMISSION_DENIED"] * 3 + ["OK"] * 2
DENIED, UNAUTHENTICATED = ["PERMISSION_DENIED"] * 5, ["UNAUTHENTICATED"] * 5


@pytest.fixture
async def url(make_database: DatabaseFactory) -> str:
    return await make_database("hotels", seed_sql=["SELECT 1"])


def declare_hotels() -> Service[Any]:
    """Declare a service that is both a participant and a coordinator."""
    service, saga = Service("hotels"), Saga("transfer", input=Rooms)

    @service.action(Action("hotels", "reserve", request=Rooms))
    async def reserve(tx: Transaction, request: Rooms) -> None:
        pass

    saga.step(Action("flights", "reserve", request=Rooms), lambda run: run.input)
    service.coordinator(saga)
    return service


def secret(value: str) -> Metadata:
    return (("authorization", f"Bearer {value}"),)


async def get_status(call: Awaitable[object]) -> str:
    try:
        await call
    except grpc.aio.AioRpcError as error:
        return error.code().name
    return "OK"


async def call_participant(channel: grpc.aio.Channel, credentials: Metadata) -> list[str]:
    """Call `Execute`, which is a stream, `ExecuteBatch` and `GetTrail`, and return their status codes."""
    stub: Any = participant_pb2_grpc.ParticipantServiceStub(channel)
    return [
        await get_status(stub.Execute(iter(()), metadata=credentials).read()),
        await get_status(
            stub.ExecuteBatch(participant_pb2.ExecuteBatchRequest(), metadata=credentials)
        ),
        await get_status(
            stub.GetTrail(
                participant_pb2.GetTrailRequest(transaction_id="t1"), metadata=credentials
            )
        ),
    ]


async def call_all(channel: grpc.aio.Channel, credentials: Metadata = ()) -> list[str]:
    stub: Any = coordination_pb2_grpc.CoordinatorServiceStub(channel)
    return [
        *await call_participant(channel, credentials),
        await get_status(
            stub.Resolve(
                coordination_pb2.ResolveRequest(transaction_ids=["t1"]), metadata=credentials
            )
        ),
        await get_status(
            stub.ListEnded(
                coordination_pb2.ListEndedRequest(transaction_ids=["t1"]), metadata=credentials
            )
        ),
    ]


async def test_pair_secret_identifies_the_service_and_its_role_decides(url: str) -> None:
    cases = {
        "a caller": (secret(NEW_SECRET), AS_COORDINATOR),
        "a caller during a rotation": (secret(OLD_SECRET), AS_COORDINATOR),
        "a peer that is not a caller": (secret(FLIGHTS_SECRET), AS_PARTICIPANT),
        "neither a caller nor a peer": (secret(FORMER_SECRET), DENIED),
        "no credential": ((), UNAUTHENTICATED),
        "a wrong secret": (secret("w" * 32), UNAUTHENTICATED),
        "a part of a secret": (secret(NEW_SECRET[:-1]), UNAUTHENTICATED),
        "a user with a caller's name": (metadata("trips", "staff", "operator"), UNAUTHENTICATED),
    }
    async with (
        run_service(declare_hotels(), url, **SETTINGS) as hotels,
        hotels.grpc("internal") as channel,
    ):
        results = {
            name: await call_all(channel, credentials) for name, (credentials, _) in cases.items()
        }

    assert results == {name: expected for name, (_, expected) in cases.items()}


async def test_client_sends_the_first_secret_of_its_pair(url: str) -> None:
    settings: dict[str, Any] = SETTINGS | {
        "peers": {"trips": "127.0.0.1:1", "flights": "127.0.0.1:1"}
    }
    async with run_service(declare_hotels(), url, **settings) as hotels:
        assert hotels.context.grpc_client("trips").metadata == secret(NEW_SECRET)
        assert hotels.context.grpc_client("flights").metadata == secret(FLIGHTS_SECRET)


async def test_public_port_has_no_participant_or_coordinator_service(url: str) -> None:
    async with (
        run_service(declare_hotels(), url, **SETTINGS) as hotels,
        hotels.grpc("public") as public,
    ):
        for credentials in (secret(NEW_SECRET), metadata("ada", "staff", "operator")):
            assert await call_all(public, credentials) == ["UNIMPLEMENTED"] * 5


def write_certificate(directory: Path, authority: str, name: str) -> CertificateStore:
    directory.mkdir()
    texts = (*issue_certificate(authority, [name]), extract_ca_certificate(authority))
    for file, text in zip((CERT_FILE, KEY_FILE, CA_FILE), texts, strict=True):
        (directory / file).write_text(text)
    return CertificateStore(directory)


@asynccontextmanager
async def serve_with_mtls(
    running: RunningService, certificates: CertificateStore
) -> AsyncIterator[str]:
    server, _ = running.context.get(
        running.service.registry.apis.create_grpc_apis
    ).create_internal_server()
    port = server.add_secure_port("127.0.0.1:0", server_credentials(certificates))
    await server.start()
    try:
        yield f"127.0.0.1:{port}"
    finally:
        await server.stop(0)


async def test_with_mtls_only_the_certificate_identifies_the_service(
    url: str, tmp_path: Path
) -> None:
    authority = create_ca()
    own = write_certificate(tmp_path / "hotels", authority, "hotels")
    expected = {
        "trips": AS_COORDINATOR,
        "flights": AS_PARTICIPANT,
        "tools": DENIED,
        "trips-admin": DENIED,
    }

    async with (
        run_service(
            declare_hotels(), url, tls_directory=str(tmp_path / "hotels"), **SETTINGS
        ) as hotels,
        serve_with_mtls(hotels, own) as address,
    ):
        assert hotels.context.grpc_client("flights").metadata == ()
        for name, statuses in expected.items():
            async with create_channel(
                address, write_certificate(tmp_path / name, authority, name)
            ) as channel:
                assert await call_all(channel) == statuses, name
                assert await call_all(channel, secret(NEW_SECRET)) == statuses, (
                    f"{name} with the secret of trips"
                )


class MixedServicer(participant_pb2_grpc.ParticipantServiceServicer):
    """A servicer with a different rule on each method. It records the callers that it sees."""

    def __init__(self) -> None:
        self.callers: list[str] = []

    @allow_users("staff:hotels")
    @allow_services
    async def Execute(self, requests: Any, context: Any) -> Any:
        self.callers.append(current_caller().id)
        yield participant_pb2.ExecuteResponse()

    @allow_services
    async def ExecuteBatch(self, request: Any, context: Any) -> Any:
        self.callers.append(current_caller().id)
        return participant_pb2.ExecuteBatchResponse()

    @allow_anyone
    async def GetTrail(self, request: Any, context: Any) -> Any:
        return participant_pb2.GetTrailResponse()


async def test_servicer_on_two_ports_applies_each_methods_rule(url: str) -> None:
    service, servicer = Service("hotels"), MixedServicer()
    register = participant_pb2_grpc.add_ParticipantServiceServicer_to_server
    service.add_servicer(PARTICIPANT_SERVICE, lambda: servicer, register)

    async with (
        run_service(service, url) as hotels,
        hotels.grpc() as public,
        hotels.grpc("internal") as internal,
    ):
        assert await call_participant(public, metadata("sam", "staff")) == [
            "OK",
            "PERMISSION_DENIED",
            "OK",
        ]
        assert await call_participant(public, metadata("ada")) == [
            "PERMISSION_DENIED",
            "PERMISSION_DENIED",
            "OK",
        ]
        assert await call_participant(public, ()) == ["UNAUTHENTICATED", "UNAUTHENTICATED", "OK"]
        assert await call_participant(public, PEER_METADATA) == [
            "UNAUTHENTICATED",
            "UNAUTHENTICATED",
            "OK",
        ]
        assert await call_participant(internal, PEER_METADATA) == ["OK", "OK", "PERMISSION_DENIED"]

    assert servicer.callers == ["user:sam", "service:tester", "service:tester"]
