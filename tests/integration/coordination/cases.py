"""The contract: what every style promises for one order, as cases that raise Broken where it is not kept.

Each case takes the trial and a style. `FAULTS` are those in which something goes wrong on the way: the naive style,
which has neither a log nor an undo, must break all of them.
"""

import asyncio
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import grpc

from dockyard.local.waiting import wait_until
from dockyard_contracts.events.v1 import events_pb2
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from libs.choreography.events import PACKAGE
from libs.kernel.errors import StillRunning
from libs.kernel.money import Money
from libs.participant.barrier import ExecutionMode, Operation
from libs.runtime.clock import Ids, SystemClock
from libs.saga.effect import Effect
from libs.saga.remote import SPOKEN_MANNERS, SPOKEN_OPERATIONS, Contract
from services.order.adapters.participants import CONTRACTS
from services.order.domain import Address, Line
from services.order.saga import EFFECTS, Checkout
from tests import neighbours
from tests.e2e.shop import ANTARCTICA, HARBOUR
from tests.integration.coordination.trial import END_SECONDS, NAIVE, Trial, expect

Case = Callable[[Trial, str], None]

SLOW_CARD = "tok_slow"
# Orders of each style at once.
AT_ONCE = 8

# How each style has its effects; the naive one never undoes any.
MANNERS: Mapping[str, ExecutionMode] = {
    "orchestrated": ExecutionMode.IMMEDIATE,
    "naive": ExecutionMode.IMMEDIATE,
    "tcc": ExecutionMode.RESERVE,
    "twophase": ExecutionMode.PREPARE,
}
DO, CONFIRM, UNDO = Operation.DO, Operation.CONFIRM, Operation.UNDO


def confirms(trial: Trial, style: str) -> None:
    order = trial.ending(trial.wanted(style))
    expect(order["status"] == "confirmed", f"it is {order['status']}: {order['reason']}")
    trial.check(style, order["order_id"])


def refused_by_inventory(trial: Trial, style: str) -> None:
    _is_rejected(trial, style, "out-of-stock", lines={"lamp": 1, "unobtainable": 1})


def refused_by_payment(trial: Trial, style: str) -> None:
    _is_rejected(trial, style, "card-declined", card="tok_declined")


def refused_by_shipping(trial: Trial, style: str) -> None:
    _is_rejected(trial, style, "zone-not-served", ship_to=ANTARCTICA)


def _is_rejected(trial: Trial, style: str, reason: str, **wanted: Any) -> None:
    order = trial.ending(trial.wanted(style, **wanted))
    expect((order["status"], order["reason"]) == ("rejected", reason), f"{order['status']}: {order['reason']}")
    trial.check(style, order["order_id"])


def processor_answer_lost(trial: Trial, style: str) -> None:
    order = trial.ending(trial.wanted(style, card="tok_lost_response"))
    expect(order["status"] == "confirmed", f"it is {order['status']}: {order['reason']}")
    trial.check(style, order["order_id"])


def cancelled_while_running(trial: Trial, style: str) -> None:
    trial.check(style, _cancelled_during_its_charge(trial, style))


def _cancelled_during_its_charge(trial: Trial, style: str) -> str:
    """Cancel an order while the payment provider is paused, so that it cannot end first. Return its id."""
    with trial.paused("psp"):
        order_id = trial.place(trial.wanted(style))
        trial.until("payment", "SELECT status FROM payments WHERE transaction_id = $1", order_id)
        trial.cancel(order_id)
    trial.reaches(order_id, "cancelled")
    return order_id


def submitted_twice(trial: Trial, style: str) -> None:
    wanted = trial.wanted(style)
    customers = [trial.in_background(wanted) for _ in range(3)]
    for customer in customers:
        customer.join()
    order = trial.ending(wanted)
    placed = trial.rows("order", "SELECT count(*) FROM events WHERE version = 1 AND stream_id = $1", order["order_id"])
    expect(placed == [(1,)], f"{placed} orders under one key")
    expect(order["status"] == "confirmed", f"it is {order['status']}: {order['reason']}")
    trial.check(style, order["order_id"])


def messages_arrive_twice(trial: Trial, style: str) -> None:
    """While the order runs and again when it has ended; also one that is refused and undone."""
    for ship_to in (HARBOUR, ANTARCTICA):
        wanted = trial.wanted(style, ship_to=ship_to)
        if style == "choreographed":
            _twice_while_it_runs(trial, trial.place(wanted))
        order = trial.ending(wanted)
        order_id = order["order_id"]
        left = trial.at_rest(order_id)
        if style == "choreographed":
            _twice_at_rest(trial, order_id)
        else:
            _commands_twice(trial, style, order, ship_to)
        again = trial.at_rest(order_id)
        expect(again == left, f"a repeat changed what {order_id} left behind: {again}, not {left}")
        trial.check(style, order_id)


def _twice_while_it_runs(trial: Trial, order_id: str) -> None:
    """Each service says each thing once, however often it hears what calls for it."""
    trial.repeat()
    trial.read_by_all()
    twice = [kind for kind, ids in _said(trial, order_id).items() if len(ids) > 1]
    expect(not twice, f"{', '.join(twice)} was said again because a message came twice")


def _twice_at_rest(trial: Trial, order_id: str) -> None:
    """What comes again when all is over calls for nothing."""
    trial.read_by_all()
    said = _said(trial, order_id)
    trial.repeat()
    trial.read_by_all()
    expect(_said(trial, order_id) == said, "something was said because a message came twice")


def _said(trial: Trial, order_id: str) -> dict[str, set[bytes]]:
    """The ids of the events about an order, by type."""
    said: dict[str, set[bytes]] = {}
    for fields in trial.messages(order_id):
        said.setdefault(fields[b"type"].decode(), set()).add(fields[b"id"])
    return said


def _commands_twice(trial: Trial, style: str, order: Mapping[str, Any], ship_to: Mapping[str, str]) -> None:
    """What its coordinator said comes once more, the first commands last."""
    order_id, confirmed = order["order_id"], order["status"] == "confirmed"
    ends = UNDO if not confirmed else CONFIRM if MANNERS[style] is not ExecutionMode.IMMEDIATE else None
    for effect in EFFECTS:
        service = effect.participant
        answered = [ask(trial, style, effect, one, order_id, ship_to) for one in (ends, DO) if one is not None]
        for result in answered:
            expect(result.WhichOneof("result") != "fault", f"{service} did not answer: {result}")


def messages_arrive_late(trial: Trial, style: str) -> None:
    """A do that was delayed on its way comes after its order has been undone: it is refused, or answered as before."""
    if style == "choreographed":
        order_id = _cancelled_during_its_charge(trial, style)
        _twice_at_rest(trial, order_id)
    else:
        order_id = trial.ending(trial.wanted(style, ship_to=ANTARCTICA))["order_id"]
        for effect in EFFECTS:
            ask(trial, style, effect, DO, order_id, HARBOUR)
    trial.check(style, order_id)


def undo_before_do(trial: Trial, style: str) -> None:
    """The undo overtakes the do: nothing happens, then or later (G6)."""
    order_id = Ids(SystemClock()).new("ord")
    if style == "choreographed":
        _withdrawn_before_it_began(trial, order_id)
    else:
        for effect in EFFECTS:
            ask(trial, style, effect, UNDO, order_id, HARBOUR)
            late = ask(trial, style, effect, DO, order_id, HARBOUR)
            expect(late.WhichOneof("result") == "rejected", f"{effect.participant} did what was undone: {late}")
    left = trial.left_behind(order_id)
    expect(not left["stock"] and not left["shipment"] and not any(left["charges"]), f"left behind: {left}")
    found = trial.violations([order_id])
    expect(not found, str(found))


def _withdrawn_before_it_began(trial: Trial, order_id: str) -> None:
    """Going back arrives at every service before what it goes back from."""
    trial.say(neighbours.said(events_pb2.CheckoutAborted(order_id=order_id, code="test", message="overtakes")))
    trial.read_by_all()
    checkout = events_pb2.Checkout(
        order_id=order_id,
        customer_id="ada",
        lines=[kernel_pb2.Line(sku="lamp", quantity=1)],
        total=kernel_pb2.Money(minor_units=4900, currency="EUR"),
        card="tok_ok",
        ship_to=kernel_pb2.Address(**HARBOUR),
    )
    for late in (
        events_pb2.StockDeducted(checkout=checkout),
        events_pb2.PaymentCharged(checkout=checkout, payment_id="pay_late"),
    ):
        trial.say(neighbours.said(late))
        trial.read_by_all()
    trial.read_by_all()


def inventory_away(trial: Trial, style: str) -> None:
    _away(trial, style, "inventory")


def payment_away(trial: Trial, style: str) -> None:
    _away(trial, style, "payment")


def shipping_away(trial: Trial, style: str) -> None:
    _away(trial, style, "shipping")


def _away(trial: Trial, style: str, service: str) -> None:
    """It is down for longer than one retry, then back: the order waits, and is confirmed."""
    trial.services[service].kill()
    try:
        wanted = trial.wanted(style)
        order_id = trial.place(wanted)
        _waited(trial, style, service, order_id)
    finally:
        trial.start(service)
    order = trial.ending(wanted)
    expect(order["status"] == "confirmed", f"it is {order['status']}: {order['reason']}")
    trial.check(style, order_id)


def _waited(trial: Trial, style: str, service: str, order_id: str) -> None:
    """Returns when the order got as far as it can without the one who is away."""
    if style == "choreographed":
        unheard = (
            PACKAGE + {"inventory": "OrderPlaced", "payment": "StockDeducted", "shipping": "PaymentCharged"}[service]
        )
        said = wait_until(lambda: unheard in _said(trial, order_id), SystemClock(), END_SECONDS)
        expect(said, f"{unheard} is never said")
        trial.read_by_all(away=service)
    elif style == NAIVE:
        trial.until_logged("order", order_id, "a checkout was given up")
    else:
        tried = (
            "SELECT count(*) FROM saga_log WHERE saga_id = $1 AND entry->>'type' = 'StepFailed' HAVING count(*) >= 2"
        )
        trial.until("order", tried, order_id)


def coordinator_dies(trial: Trial, style: str) -> None:
    """The order service is killed while the card is being charged."""
    wanted = trial.wanted(style)
    with trial.paused("psp"):
        order_id = trial.place(wanted)
        trial.until("payment", "SELECT status FROM payments WHERE transaction_id = $1", order_id)
        trial.services["order"].kill()
    trial.start("order")
    order = trial.ending(wanted)
    expect(order["status"] == "confirmed", f"it is {order['status']}: {order['reason']}")
    trial.check(style, order_id)


def a_hold_outlives_its_lease(trial: Trial, style: str) -> None:
    """A participant's patience ends while the order is undecided: the answer it gets is the order's end."""
    if style in {"tcc", "twophase"}:
        trial.restart(
            "inventory",
            hold_lease_seconds="0.2",
            prepared_tx_resolve_after_seconds="0.2",
            hold_resolve_interval_seconds="0.1",
        )
    try:
        # By its end the coordinator has found the new process: nothing is held before that.
        trial.ending(trial.wanted(style))
        order = trial.ending(trial.wanted(style, card=SLOW_CARD))
        trial.check(style, order["order_id"])
    finally:
        if style in {"tcc", "twophase"}:
            trial.restart("inventory")


def two_race_for_the_last_one(trial: Trial, style: str) -> None:
    sku = f"last-{style}-{Ids(SystemClock()).new('sku')[-6:]}"
    trial.list_product(sku, on_hand=1)
    both = [trial.wanted(style, lines={sku: 1}) for _ in range(2)]
    customers = [trial.in_background(wanted) for wanted in both]
    for customer in customers:
        customer.join()
    orders = [trial.ending(wanted) for wanted in both]
    outcomes = sorted(f"{order['status']} {order['reason']}".strip() for order in orders)
    expect(outcomes == ["confirmed", "rejected out-of-stock"], f"the last one: {outcomes}")
    trial.check(style, *(order["order_id"] for order in orders))


def shares_a_product_with_another_style(trial: Trial, style: str) -> None:
    """Concurrent orders for one product are all confirmed, even though two-phase orders keep its row locked."""
    styles = (style, "orchestrated" if style == "twophase" else "twophase")
    wanted = [trial.wanted(one) for one in styles for _ in range(AT_ONCE)]
    with ThreadPoolExecutor(len(wanted)) as customers:
        orders = list(customers.map(trial.ending, wanted))
    refused = [f"{order['coordination']} {order['reason']}" for order in orders if order["status"] != "confirmed"]
    expect(not refused, f"refused for the others: {refused}")
    for one in styles:
        trial.check(one, *(order["order_id"] for order in orders if order["coordination"] == one))


# Something goes wrong on the way. Where every participant is well and says yes, calls in a row do as well as anything.
FAULTS: tuple[Case, ...] = (
    refused_by_payment,
    refused_by_shipping,
    cancelled_while_running,
    payment_away,
    shipping_away,
    coordinator_dies,
    inventory_away,
    messages_arrive_twice,
    messages_arrive_late,
)
# What calls in a row keep as well as the others: nothing goes wrong, or a participant's own records make up for it.
NAIVE_KEEPS: tuple[Case, ...] = (
    confirms,
    refused_by_inventory,
    processor_answer_lost,
    submitted_twice,
    undo_before_do,
    two_race_for_the_last_one,
)
# What is only about styles that keep something until they decide.
HOLDING: tuple[Case, ...] = (a_hold_outlives_its_lease,)
# What is about an honest style beside another honest one.
TOGETHER: tuple[Case, ...] = (shares_a_product_with_another_style,)
CASES: tuple[Case, ...] = (*NAIVE_KEEPS, *HOLDING, *TOGETHER, *FAULTS)


# Commands, sent as a coordinator would.


def ask(
    trial: Trial, style: str, effect: Effect, operation: Operation, order_id: str, ship_to: Mapping[str, str]
) -> Any:
    """The participant's result for one command in one batch; asked again, as by a coordinator, while it works on it."""
    service, contract = effect.participant, CONTRACTS[effect.participant]
    context = participant_pb2.CommandContext(
        transaction_id=order_id,
        step=effect.name,
        operation=SPOKEN_OPERATIONS[operation],
        mode=SPOKEN_MANNERS[MANNERS[style]],
        attempt=1,
        wait_for_locks=True,
    )
    wanted = Checkout(order_id, "ada", (Line("lamp", 2),), Money(9800, "EUR"), Address(**ship_to), "tok_ok")
    command = contract.command(context=context, **contract.says[operation](effect.wanted(wanted)))
    results: list[Any] = []

    def answered() -> bool:
        results[:] = asyncio.run(_execute(trial.platform.services[service].grpc_address, contract, command))
        return bool(results[0].fault.code != StillRunning.default_code)

    said = f"{service} does not come to an end with {operation} {effect.name}"
    expect(wait_until(answered, SystemClock(), END_SECONDS), said)
    return results[0]


async def _execute(address: str, contract: Contract, command: Any) -> Any:
    async with grpc.aio.insecure_channel(address) as channel:
        request = contract.request(commands=[command])
        response = await contract.stub(channel).ExecuteBatch(request, timeout=END_SECONDS)
        return response.results
