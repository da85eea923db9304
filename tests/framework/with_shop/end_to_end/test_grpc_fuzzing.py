"""Fuzz tests of all gRPC methods: no input may cause INTERNAL, UNKNOWN or an error in the service's log."""

import os
from collections import Counter
from collections.abc import Iterator
from random import Random  # noqa: TID251  # seeded, so runs are reproducible
from typing import Any

import grpc
import pytest

from dockyard import Action
from dockyard.v1 import coordination_pb2, history_pb2, participant_pb2, participant_pb2_grpc
from dockyard_cli.commands.call import ReflectionClient
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.system import HOST
from shop.actions import BOOK_SHIPMENT, CHARGE, DEDUCT_STOCK
from shop.cart.v1 import cart_pb2
from shop.inventory.v1 import inventory_pb2
from shop.order.v1 import erasure_pb2, order_pb2, products_pb2
from shop.payment.v1 import payment_pb2
from shop.reports.v1 import reports_pb2
from shop.shipping.v1 import shipping_pb2
from shop.topics import ORDERS
from tests.framework.with_shop.end_to_end.random_protobuf_messages import GARBAGE, random_message
from tests.support.platform_client import full_access_headers

pytestmark = [pytest.mark.sweep, pytest.mark.xdist_group("fuzz-platform")]

SEED = os.environ.get("DOCKYARD_SEED", "0")
CALLS = int(os.environ.get("DOCKYARD_FUZZ_CALLS", "20"))
CALL_TIMEOUT_SECONDS = 30.0
CONTRACTS = {
    "order": (order_pb2, products_pb2, erasure_pb2, coordination_pb2, history_pb2),
    "inventory": (inventory_pb2, participant_pb2),
    "payment": (payment_pb2, participant_pb2),
    "shipping": (shipping_pb2, participant_pb2),
    "cart": (cart_pb2,),
    "reports": (reports_pb2,),
}
READ_HISTORY = "dockyard.v1.HistoryService/Read"
INTERNAL_METHOD_PREFIXES = (
    "dockyard.v1.ParticipantService/",
    "dockyard.v1.CoordinatorService/",
    READ_HISTORY,
)
# DEADLINE_EXCEEDED is allowed because a request can specify a long wait. UNAUTHENTICATED and PERMISSION_DENIED are not,
# because they mean that the request did not reach the method.
ALLOWED_STATUS_CODES = {
    "OK",
    "INVALID_ARGUMENT",
    "NOT_FOUND",
    "FAILED_PRECONDITION",
    "ABORTED",
    "UNAVAILABLE",
    "DEADLINE_EXCEEDED",
}


def methods() -> Iterator[tuple[str, str]]:
    for service, contracts in CONTRACTS.items():
        for contract in contracts:
            for descriptor in contract.DESCRIPTOR.services_by_name.values():
                yield from (
                    (service, f"{descriptor.full_name}/{method.name}")
                    for method in descriptor.methods
                )


def port_for(platform: LocalPlatform, service: str, method: str) -> int:
    process = platform.services[service]
    return (
        process.internal_grpc_port
        if method.startswith(INTERNAL_METHOD_PREFIXES)
        else process.grpc_port
    )


def metadata_for(platform: LocalPlatform, service: str, method: str) -> tuple[tuple[str, str], ...]:
    """Return the credentials of a service or user that may call a method."""
    if method == READ_HISTORY:
        return platform.peer_metadata("reports", service)
    if method.startswith(INTERNAL_METHOD_PREFIXES):
        return platform.peer_metadata("inventory" if service == "order" else "order", service)
    if method.endswith("/EraseMe"):  # The other methods need a user who can still order.
        return tuple(platform.auth_headers("erased").items())
    return tuple(full_access_headers(platform, service).items())


@pytest.fixture(scope="module")
def initial_log_sizes(fuzz_platform: LocalPlatform) -> dict[str, int]:
    """Return the size of each service's log before the fuzzing starts."""
    return {service: fuzz_platform.home.log(service).stat().st_size for service in CONTRACTS}


@pytest.mark.usefixtures("initial_log_sizes")
@pytest.mark.parametrize(("service", "method"), list(methods()))
def test_fuzzed_requests_never_cause_internal_errors(
    service: str, method: str, fuzz_platform: LocalPlatform
) -> None:
    rng = Random(f"{SEED} {method}")  # noqa: S311
    name, _, method_name = method.partition("/")
    request_type = next(
        contract.DESCRIPTOR.services_by_name[name.rpartition(".")[2]]
        .methods_by_name[method_name]
        .input_type
        for contract in CONTRACTS[service]
        if name.rpartition(".")[2] in contract.DESCRIPTOR.services_by_name
    )
    sent = [
        *GARBAGE,
        b"",
        *(random_message(request_type, rng).SerializeToString() for _ in range(CALLS)),
    ]
    # A reader may ask only for its topic. Of two values for one field, protobuf keeps the last.
    topic = history_pb2.ReadRequest(topic=ORDERS.name).SerializeToString()
    suffix = topic if method == READ_HISTORY else b""

    with grpc.insecure_channel(f"{HOST}:{port_for(fuzz_platform, service, method)}") as channel:
        # Read every response: a unary call to a streaming method hangs until its deadline if there are two.
        call = channel.unary_stream(
            f"/{method}", request_serializer=lambda sent: sent, response_deserializer=bytes
        )
        metadata = metadata_for(fuzz_platform, service, method)
        statuses = {message: _call_status(call, message + suffix, metadata) for message in sent}
    unexpected = {
        message: status
        for message, status in statuses.items()
        if status.partition(":")[0] not in ALLOWED_STATUS_CODES
    }
    assert unexpected == {}, Counter(statuses.values())
    # An empty request is valid or invalid, but never NOT_FOUND: it identifies no resource.
    assert statuses[b""].partition(":")[0] in {"OK", "INVALID_ARGUMENT"}, statuses[b""]


@pytest.mark.usefixtures("initial_log_sizes")
@pytest.mark.parametrize(
    "action", [DEDUCT_STOCK, CHARGE, BOOK_SHIPMENT], ids=lambda action: action.name
)
def test_fuzzed_action_requests_never_cause_internal_errors(
    action: Action[Any, Any], fuzz_platform: LocalPlatform
) -> None:
    """Send random requests in valid commands, because a random command never gets as far as an action."""
    rng, descriptor = Random(f"{SEED} {action.name}"), action.request_codec.type.DESCRIPTOR  # noqa: S311
    requests = [
        *GARBAGE,
        b"",
        *(random_message(descriptor, rng).SerializeToString() for _ in range(CALLS)),
    ]
    commands = [
        participant_pb2.Command(
            transaction_id=f"fuzz-{number}",
            action=action.name,
            operation=participant_pb2.OPERATION_DO,
            request=request,
        )
        for number, request in enumerate(requests)
    ]
    with grpc.insecure_channel(
        fuzz_platform.services[action.participant].internal_grpc_address
    ) as channel:
        response = participant_pb2_grpc.ParticipantServiceStub(channel).ExecuteBatch(
            participant_pb2.ExecuteBatchRequest(commands=commands),
            metadata=fuzz_platform.peer_metadata("order", action.participant),
            timeout=CALL_TIMEOUT_SECONDS,
        )
    assert [
        request
        for request, result in zip(requests, response.results, strict=True)
        if result.fault.code == "internal"
    ] == []


def _call_status(
    call: grpc.UnaryStreamMultiCallable[bytes, bytes],
    message: bytes,
    metadata: tuple[tuple[str, str], ...],
) -> str:
    try:
        list(call(message, metadata=metadata, timeout=CALL_TIMEOUT_SECONDS))
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    return "OK"


@pytest.mark.parametrize("service", CONTRACTS)
def test_every_reflected_method_is_fuzzed(service: str, fuzz_platform: LocalPlatform) -> None:
    process = fuzz_platform.services[service]
    reflected: set[str] = set()
    for port in (process.grpc_port, process.internal_grpc_port):
        with grpc.insecure_channel(f"{HOST}:{port}") as channel:
            reflected |= set(ReflectionClient(channel, service).list_methods())
    fuzzed = {method for owner, method in methods() if owner == service}
    # No service may call the order service's own actions.
    closed = ("grpc.", "dockyard.v1.ParticipantService/") if service == "order" else ("grpc.",)
    assert {name for name in reflected if not name.startswith(closed)} == fuzzed


# Must run last. A batch reports a result per command, so an internal error may show only in the log.
@pytest.mark.parametrize("service", CONTRACTS)
def test_fuzzed_requests_log_no_errors(
    service: str, fuzz_platform: LocalPlatform, initial_log_sizes: dict[str, int]
) -> None:
    log = fuzz_platform.home.log(service).read_bytes()[initial_log_sizes[service] :].decode()
    assert [line for line in log.splitlines() if '"level":"ERROR"' in line] == []
