"""Whatever a gRPC client sends, it is told what is wrong with it: never INTERNAL, never UNKNOWN, and soon."""

import os
from collections import Counter
from collections.abc import Iterator
from random import Random  # noqa: TID251  (seeded: a run can be repeated)

import grpc
import pytest

from dockyard.local.platform import Platform
from dockyard.reflection import Reflected
from dockyard_contracts.coordination.v1 import coordination_pb2
from dockyard_contracts.inventory.v1 import inventory_pb2
from dockyard_contracts.messages.v1 import messages_pb2
from dockyard_contracts.order.v1 import admin_pb2, order_pb2, products_pb2, projections_pb2
from dockyard_contracts.payment.v1 import payment_pb2
from dockyard_contracts.shipping.v1 import shipping_pb2
from libs.topology import HOST
from tests.e2e.grpc_input import GARBAGE, message_of

CALLS = int(os.environ.get("DOCKYARD_FUZZ_CALLS", "20"))
CALL_SECONDS = 30.0
CONTRACTS = {
    "order": (order_pb2, products_pb2, admin_pb2, projections_pb2, coordination_pb2, messages_pb2),
    "inventory": (inventory_pb2, messages_pb2),
    "payment": (payment_pb2, messages_pb2),
    "shipping": (shipping_pb2, messages_pb2),
}
FOR_OPERATORS = tuple(
    f"{service.full_name}/"
    for contract in (admin_pb2, projections_pb2, messages_pb2)
    for service in contract.DESCRIPTOR.services_by_name.values()
)
# The wait is what was asked for.
HONEST = {"OK", "INVALID_ARGUMENT", "NOT_FOUND", "FAILED_PRECONDITION", "ABORTED", "UNAVAILABLE", "DEADLINE_EXCEEDED"}


def methods() -> Iterator[tuple[str, str]]:
    for service, contracts in CONTRACTS.items():
        for contract in contracts:
            for described in contract.DESCRIPTOR.services_by_name.values():
                yield from ((service, f"{described.full_name}/{method.name}") for method in described.methods)


def port_of(platform: Platform, service: str, method: str) -> int:
    one = platform.services[service]
    return one.admin_grpc_port if method.startswith(FOR_OPERATORS) else one.grpc_port


@pytest.fixture(scope="module")
def logged_before(fuzzed: Platform) -> dict[str, int]:
    """How long each service's log was."""
    return {service: fuzzed.home.log(service).stat().st_size for service in CONTRACTS}


@pytest.mark.usefixtures("logged_before")
@pytest.mark.parametrize(("service", "method"), list(methods()))
def test_every_answer_is_honest(service: str, method: str, fuzzed: Platform) -> None:
    chance = Random(method)  # noqa: S311
    name, _, called = method.partition("/")
    asked = next(
        contract.DESCRIPTOR.services_by_name[name.rpartition(".")[2]].methods_by_name[called].input_type
        for contract in CONTRACTS[service]
        if name.rpartition(".")[2] in contract.DESCRIPTOR.services_by_name
    )
    sent = [*GARBAGE, b"", *(message_of(asked, chance).SerializeToString() for _ in range(CALLS))]
    with grpc.insecure_channel(f"{HOST}:{port_of(fuzzed, service, method)}") as channel:
        # Read every response: a unary call to a streaming method hangs until its deadline if there are two.
        call = channel.unary_stream(f"/{method}", request_serializer=lambda sent: sent, response_deserializer=bytes)
        answers = {message: _answer(call, message) for message in sent}
    dishonest = {message: answer for message, answer in answers.items() if answer.partition(":")[0] not in HONEST}
    assert dishonest == {}, Counter(answers.values())
    # Whoever names nothing has not looked for something that is not there.
    assert answers[b""].partition(":")[0] in {"OK", "INVALID_ARGUMENT"}, answers[b""]


def _answer(call: "grpc.UnaryStreamMultiCallable[bytes, bytes]", message: bytes) -> str:
    try:
        list(call(message, timeout=CALL_SECONDS))
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    return "OK"


@pytest.mark.parametrize("service", CONTRACTS)
def test_every_method_that_a_server_reflects_is_tried(service: str, fuzzed: Platform) -> None:
    known = {(method, port_of(fuzzed, service, method)) for one, method in methods() if one == service}
    told: set[tuple[str, int]] = set()
    for port in {port for _, port in known}:
        with grpc.insecure_channel(f"{HOST}:{port}") as channel:
            told |= {(name, port) for name in Reflected(channel, service).methods() if name.startswith("dockyard.")}
    assert told == known


# After the others: a batch answers each of its commands by itself, also one that failed by a fault of ours.
@pytest.mark.parametrize("service", CONTRACTS)
def test_none_of_it_was_taken_for_a_fault_of_ours(
    service: str, fuzzed: Platform, logged_before: dict[str, int]
) -> None:
    log = fuzzed.home.log(service).read_bytes()[logged_before[service] :].decode()
    assert [line for line in log.splitlines() if '"level":"ERROR"' in line] == []
