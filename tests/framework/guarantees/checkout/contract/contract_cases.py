"""Test cases for the guarantees that a checkout must keep, whether it runs as a saga, TCC or two-phase commit.

Each case takes the harness and a coordination mode, and raises `ContractViolationError` if a guarantee is violated.
`FAULT_CASES` are the cases in which something fails. The naive mode has no log and no compensation, so it must violate
all of them.
"""

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext
from typing import Any

import grpc

import order.checkout.coordinator  # noqa: F401  (it adds a hook to CHECKOUT, which must precede compilation)
from dockyard import Action, ExecutionMode
from dockyard.clock import IdGenerator, SystemClock
from dockyard.errors import RequestInProgressError
from dockyard.idempotency.barrier import Operation
from dockyard.participant.action_command import OPERATIONS_TO_PROTO
from dockyard.saga.steps.remote import MODES_TO_PROTO
from dockyard.v1 import participant_pb2
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from order.checkout.orchestrated import CHECKOUT
from shop.checkout import ACTIONS, PARTICIPANTS
from shop.orders import Address
from tests.framework.guarantees.checkout.harness import (
    OUTCOME_TIMEOUT_SECONDS,
    CoordinationHarness,
    OrderSubmission,
    expect,
)
from tests.support.checkout_event_helpers import make_checkout, make_event
from tests.support.coordination_modes import NAIVE
from tests.support.participant_commands import make_command, send_batch
from tests.support.platform_client import SERVED_ADDRESS, UNSERVED_ADDRESS
from tests.support.shop_topics import get_choreography

ContractCase = Callable[[CoordinationHarness, str], None]

# Number of concurrent orders per coordination mode.
CONCURRENT_ORDERS = 8

# The execution mode in which each coordination mode sends its commands.
EXECUTION_MODES: Mapping[str, ExecutionMode] = {
    "orchestrated": ExecutionMode.IMMEDIATE,
    "naive": ExecutionMode.IMMEDIATE,
    "tcc": ExecutionMode.RESERVE,
    "twophase": ExecutionMode.PREPARE,
}
DO, CONFIRM, UNDO = Operation.DO, Operation.CONFIRM, Operation.UNDO


def happy_path(harness: CoordinationHarness, coordination: str) -> None:
    order = harness.place_and_wait(harness.make_request(coordination))
    expect(order["status"] == "confirmed", f"the order is {order['status']}: {order['reason']}")
    harness.check(coordination, order["order_id"])


def rejected_by_inventory(harness: CoordinationHarness, coordination: str) -> None:
    _expect_rejection(harness, coordination, "out-of-stock", lines={"lamp": 1, "unobtainable": 1})


def rejected_by_payment(harness: CoordinationHarness, coordination: str) -> None:
    _expect_rejection(harness, coordination, "card-declined", card="tok_declined")


def rejected_by_shipping(harness: CoordinationHarness, coordination: str) -> None:
    _expect_rejection(harness, coordination, "zone-not-served", ship_to=UNSERVED_ADDRESS)


def _expect_rejection(
    harness: CoordinationHarness, coordination: str, reason: str, **overrides: Any
) -> None:
    order = harness.place_and_wait(harness.make_request(coordination, **overrides))
    expect(
        (order["status"], order["reason"]) == ("rejected", reason),
        f"{order['status']}: {order['reason']}",
    )
    harness.check(coordination, order["order_id"])


def provider_response_lost(harness: CoordinationHarness, coordination: str) -> None:
    order = harness.place_and_wait(harness.make_request(coordination, card="tok_lost_response"))
    expect(order["status"] == "confirmed", f"the order is {order['status']}: {order['reason']}")
    harness.check(coordination, order["order_id"])


def cancelled_while_running(harness: CoordinationHarness, coordination: str) -> None:
    harness.check(coordination, _cancel_during_charge(harness, coordination))


def cancelled_after_confirmation(harness: CoordinationHarness, coordination: str) -> None:
    order_id = harness.place_and_wait(harness.make_request(coordination))["order_id"]
    harness.cancel(order_id)
    harness.wait_for_status(order_id, "cancelled")
    harness.check(coordination, order_id)


def _cancel_during_charge(harness: CoordinationHarness, coordination: str) -> str:
    """Cancel a new order while the paused payment provider blocks its charge, and return the order id."""
    with harness.paused("psp"):
        order_id = harness.place(harness.make_request(coordination))
        harness.wait_for_rows(
            "payment", "SELECT status FROM payments WHERE transaction_id = $1", order_id
        )
        harness.cancel(order_id)
    harness.wait_for_status(order_id, "cancelled")
    return order_id


def duplicate_submission(harness: CoordinationHarness, coordination: str) -> None:
    request = harness.make_request(coordination)
    customers = [harness.send_in_background(request) for _ in range(3)]
    for customer in customers:
        customer.join()
    order = harness.place_and_wait(request)
    placed = harness.rows(
        "order",
        "SELECT count(*) FROM dockyard.events WHERE version = 1 AND stream_id = $1",
        order["order_id"],
    )
    expect(placed == [(1,)], f"expected one order for the idempotency key, found {placed}")
    expect(order["status"] == "confirmed", f"the order is {order['status']}: {order['reason']}")
    harness.check(coordination, order["order_id"])


def duplicate_messages(harness: CoordinationHarness, coordination: str) -> None:
    """Duplicate the messages of a confirmed order and of a compensated one, and check that nothing changes."""
    with harness.keeping_events() if coordination == "choreographed" else nullcontext():
        order_ids = [
            _duplicate(harness, coordination, ship_to)
            for ship_to in (SERVED_ADDRESS, UNSERVED_ADDRESS)
        ]
    harness.check(coordination, *order_ids)


def _duplicate(harness: CoordinationHarness, coordination: str, ship_to: Mapping[str, str]) -> str:
    """Place an order, duplicate its messages, check that its records stay the same, and return its id."""
    request = harness.make_request(coordination, ship_to=ship_to)
    if coordination == "choreographed":
        _deliver_to_two_replicas(harness, request)
    order = harness.place_and_wait(request)
    order_id: str = order["order_id"]
    records = harness.settled_records(order_id)
    if coordination == "choreographed":
        _redeliver_after_settling(harness, order_id)
    else:
        _resend_commands(harness, coordination, order, ship_to)
    records_after = harness.settled_records(order_id)
    expect(
        records_after == records,
        f"a duplicate changed the records of {order_id}: {records_after}, not {records}",
    )
    return order_id


def _deliver_to_two_replicas(harness: CoordinationHarness, request: OrderSubmission) -> None:
    """Run a checkout whose events reach two replicas of each service, and check that no event is published twice."""
    with harness.second_replicas():
        order_id = harness.place_and_wait(request)["order_id"]
        harness.wait_until_consumed()
    duplicated = [
        kind for kind, ids in _event_ids_by_type(harness, order_id).items() if len(ids) > 1
    ]
    expect(
        not duplicated,
        f"{', '.join(duplicated)} was published again because of a duplicate message",
    )


def _redeliver_after_settling(harness: CoordinationHarness, order_id: str) -> None:
    """Force event redelivery after a checkout has finished, and check that no new event is published."""
    harness.wait_until_consumed()
    event_ids = _event_ids_by_type(harness, order_id)
    assert event_ids, f"the broker has no event of {order_id} to deliver again"
    harness.force_redelivery()
    harness.wait_until_consumed()
    expect(
        _event_ids_by_type(harness, order_id) == event_ids,
        "an event was published because of a duplicate message",
    )


def _event_ids_by_type(harness: CoordinationHarness, order_id: str) -> dict[str, set[bytes]]:
    """Return the ids of an order's events, grouped by topic and type."""
    event_ids: dict[str, set[bytes]] = {}
    for fields in harness.messages(order_id):
        event_ids.setdefault((fields[b"topic"] + b":" + fields[b"type"]).decode(), set()).add(
            fields[b"id"]
        )
    return event_ids


def _resend_commands(
    harness: CoordinationHarness,
    coordination: str,
    order: Mapping[str, Any],
    ship_to: Mapping[str, str],
) -> None:
    """Resend an order's saga commands to each participant in reverse order: any confirm or undo, then the action."""
    order_id, confirmed = order["order_id"], order["status"] == "confirmed"
    final_operation = (
        UNDO
        if not confirmed
        else CONFIRM
        if EXECUTION_MODES[coordination] is not ExecutionMode.IMMEDIATE
        else None
    )
    for effect in ACTIONS:
        service = effect.participant
        results = [
            send_command(harness, coordination, effect, operation, order_id, ship_to)
            for operation in (final_operation, DO)
            if operation is not None
        ]
        for result in results:
            expect(not result.HasField("fault"), f"{service} returned a fault: {result}")


def late_messages(harness: CoordinationHarness, coordination: str) -> None:
    """Check that a saga command or event that arrives after its order was compensated leaves no effect."""
    if coordination == "choreographed":
        with harness.keeping_events():
            order_id = _cancel_during_charge(harness, coordination)
            _redeliver_after_settling(harness, order_id)
    else:
        order_id = harness.place_and_wait(
            harness.make_request(coordination, ship_to=UNSERVED_ADDRESS)
        )["order_id"]
        for effect in ACTIONS:
            send_command(harness, coordination, effect, DO, order_id, SERVED_ADDRESS)
    harness.check(coordination, order_id)


def undo_before_do(harness: CoordinationHarness, coordination: str) -> None:
    """Check that a saga step has no effect if its compensation arrives first (guarantee G6)."""
    order_id = IdGenerator(SystemClock()).new("ord")
    if coordination == "choreographed":
        _abort_before_start(harness, order_id)
    else:
        for effect in ACTIONS:
            send_command(harness, coordination, effect, UNDO, order_id, SERVED_ADDRESS)
            late = send_command(harness, coordination, effect, DO, order_id, SERVED_ADDRESS)
            expect(
                late.HasField("rejection"),
                f"{effect.participant} applied an action after its compensation: {late}",
            )
    records = harness.order_records(order_id)
    expect(
        not records["stock"] and not records["shipment"] and not any(records["charges"]),
        f"effects remain: {records}",
    )
    violations = harness.violations([order_id])
    expect(not violations, str(violations))


def _abort_before_start(harness: CoordinationHarness, order_id: str) -> None:
    """Publish `CheckoutAborted` before the events that trigger the actions it compensates."""
    choreography = get_choreography()
    harness.publish(
        make_event(order_id, choreography.aborted(code="test", message="arrives first"))
    )
    harness.wait_until_consumed()

    for step in choreography.steps[:-1]:
        harness.publish(make_event(order_id, step.completed(make_checkout())))
        harness.wait_until_consumed()
    harness.wait_until_consumed()


def outage_of(service: str) -> ContractCase:
    """Return the case in which a participant is down when an order needs it."""

    def case(harness: CoordinationHarness, coordination: str) -> None:
        _run_outage(harness, coordination, service)

    case.__name__ = f"{service}_outage"
    return case


def _run_outage(harness: CoordinationHarness, coordination: str, service: str) -> None:
    """Kill a participant service, restart it once an order is blocked on it, and check that the order is confirmed."""
    harness.services[service].kill()
    try:
        request = harness.make_request(coordination)
        order_id = harness.place(request)
        _wait_until_blocked(harness, coordination, service, order_id)
    finally:
        harness.start(service)
    order = harness.place_and_wait(request)
    expect(order["status"] == "confirmed", f"the order is {order['status']}: {order['reason']}")
    harness.check(coordination, order_id)


def _wait_until_blocked(
    harness: CoordinationHarness, coordination: str, service: str, order_id: str
) -> None:
    """Wait until an order cannot progress further without the stopped service, or is abandoned in naive mode."""
    if coordination == "choreographed":
        choreography = get_choreography()
        previous = choreography.action_trigger(choreography.steps[PARTICIPANTS.index(service)])
        pending_event = f"checkouts:{choreography.topic.codec(previous).name}"
        is_published = wait_until(
            lambda: pending_event in _event_ids_by_type(harness, order_id),
            SystemClock(),
            OUTCOME_TIMEOUT_SECONDS,
        )
        expect(is_published, f"{pending_event} was not published")
        harness.wait_until_consumed(unavailable_service=service)
    elif coordination == NAIVE:
        harness.wait_for_log("order", order_id, "naive checkout abandoned")
    else:
        retried_query = (
            "SELECT count(*) FROM dockyard.saga_log WHERE saga_id = $1 AND entry->>'type' = 'StepFailed'"
            " HAVING count(*) >= 2"
        )
        harness.wait_for_rows("order", retried_query, order_id)


def coordinator_crash(harness: CoordinationHarness, coordination: str) -> None:
    """Check that an order is still confirmed if the order service is killed while the card is being charged."""
    request = harness.make_request(coordination)
    with harness.paused("psp"):
        order_id = harness.place(request)
        harness.wait_for_rows(
            "payment", "SELECT status FROM payments WHERE transaction_id = $1", order_id
        )
        harness.services["order"].kill()
    harness.start("order")
    order = harness.place_and_wait(request)
    expect(order["status"] == "confirmed", f"the order is {order['status']}: {order['reason']}")
    harness.check(coordination, order_id)


def hold_expires(harness: CoordinationHarness, coordination: str) -> None:
    """Check that an order and its stock stay consistent if the stock hold expires before the checkout is decided."""
    if coordination not in {
        "tcc",
        "twophase",
    }:  # The other modes hold nothing, so a slow provider only delays them.
        order = harness.place_and_wait(harness.make_request(coordination, card="tok_slow"))
        harness.check(coordination, order["order_id"])
        return
    harness.restart(
        "inventory",
        hold_timeout_seconds="0.2",
        prepared_tx_resolve_after_seconds="0.2",
    )
    try:
        # Warm-up: the coordinator must reconnect to the restarted inventory service before it can get a hold.
        harness.place_and_wait(harness.make_request("orchestrated"))
        request = harness.make_request(coordination)
        with harness.paused("psp"):
            order_id = harness.place(request)
            released = (
                "SELECT FROM dockyard.barrier WHERE transaction_id = $1 AND operation = 'undo'"
            )
            harness.wait_for_rows("inventory", released, order_id)
        order = harness.place_and_wait(request)
        harness.check(coordination, order_id)
        expect(
            order["reason"] == "hold-expired", f"the order is {order['status']}: {order['reason']}"
        )
    finally:
        harness.restart("inventory")


def race_for_last_item(harness: CoordinationHarness, coordination: str) -> None:
    sku = f"last-{coordination}-{IdGenerator(SystemClock()).new('sku')[-6:]}"
    harness.create_product(sku, on_hand=1)
    requests = [harness.make_request(coordination, lines={sku: 1}) for _ in range(2)]
    customers = [harness.send_in_background(request) for request in requests]
    for customer in customers:
        customer.join()
    orders = [harness.place_and_wait(request) for request in requests]
    outcomes = sorted(f"{order['status']} {order['reason']}".strip() for order in orders)
    expect(
        outcomes == ["confirmed", "rejected out-of-stock"],
        f"exactly one order must get the last item: {outcomes}",
    )
    harness.check(coordination, *(order["order_id"] for order in orders))


def mixed_modes_share_a_product(harness: CoordinationHarness, coordination: str) -> None:
    """Check that concurrent orders for one product are all confirmed, although two-phase commits lock its row.

    A TCC or two-phase order gives up before its other holds expire. A severely overloaded machine can therefore fail
    this case. The timelines in the error then show repeated timeouts of the inventory step.
    """
    coordinations = (coordination, "orchestrated" if coordination == "twophase" else "twophase")
    requests = [
        harness.make_request(mode) for mode in coordinations for _ in range(CONCURRENT_ORDERS)
    ]
    with ThreadPoolExecutor(len(requests)) as customers:
        orders = list(customers.map(harness.place_and_wait, requests))
    for mode in coordinations:
        harness.check(
            mode, *(order["order_id"] for order in orders if order["coordination"] == mode)
        )
    rejected = [
        harness.timeline(order["order_id"]) for order in orders if order["status"] != "confirmed"
    ]
    expect(
        not rejected,
        f"{len(rejected)} concurrent orders were rejected, with these timelines: {rejected}",
    )


# A rejection by the first participant leaves nothing to compensate.
OUT_OF_STOCK_CASES = (rejected_by_inventory, race_for_last_item)
IS_INVENTORY_FIRST = PARTICIPANTS[0] == "inventory"
# Cases in which something fails. Without failures, the naive mode's sequential calls work as well as any other mode.
FAULT_CASES: tuple[ContractCase, ...] = (
    *(() if IS_INVENTORY_FIRST else OUT_OF_STOCK_CASES),
    rejected_by_payment,
    rejected_by_shipping,
    cancelled_while_running,
    *map(outage_of, PARTICIPANTS),
    coordinator_crash,
    duplicate_messages,
    late_messages,
)
# Cases that the naive mode also passes, because nothing fails or a participant handles the failure itself.
NAIVE_SAFE_CASES: tuple[ContractCase, ...] = (
    happy_path,
    *(OUT_OF_STOCK_CASES if IS_INVENTORY_FIRST else ()),
    cancelled_after_confirmation,
    provider_response_lost,
    duplicate_submission,
    undo_before_do,
)
# Cases for the modes that hold resources until the decision.
HOLD_CASES: tuple[ContractCase, ...] = (hold_expires,)
# Cases that run two safe modes at the same time.
MIXED_MODE_CASES: tuple[ContractCase, ...] = (mixed_modes_share_a_product,)
CASES: tuple[ContractCase, ...] = (*NAIVE_SAFE_CASES, *HOLD_CASES, *MIXED_MODE_CASES, *FAULT_CASES)


# Sending commands as a coordinator does.


def send_command(
    harness: CoordinationHarness,
    coordination: str,
    effect: Action[Any, Any],
    operation: Operation,
    order_id: str,
    ship_to: Mapping[str, str],
) -> Any:
    """Send one saga command to its participant and return its result, retrying while it is in progress."""
    service = effect.participant
    checkout = make_checkout(ship_to=Address(**ship_to))
    command = make_command(
        effect,
        dict(CHECKOUT.build_requests(order_id, checkout))[effect],
        order_id,
        OPERATIONS_TO_PROTO[operation],
        mode=MODES_TO_PROTO[EXECUTION_MODES[coordination]],
        coordinator="order",
    )
    results: list[Any] = []

    def is_finished() -> bool:
        results[:] = asyncio.run(_execute(harness.platform, service, command))
        return bool(results[0].fault.code != RequestInProgressError.default_code)

    message = f"{service} did not finish {operation} {effect.name}"
    expect(wait_until(is_finished, SystemClock(), OUTCOME_TIMEOUT_SECONDS), message)
    return results[0]


async def _execute(
    platform: LocalPlatform, service: str, command: participant_pb2.Command
) -> list[participant_pb2.Result]:
    """Send a command to a participant with the credentials of the order service."""
    async with grpc.aio.insecure_channel(
        platform.services[service].internal_grpc_address
    ) as channel:
        return await send_batch(channel, command, metadata=platform.peer_metadata("order", service))
