"""What readers see is never older than what they were told, over both protocols."""

import asyncio
import gc
from collections.abc import AsyncIterator, Sequence
from datetime import timedelta

import pytest
import pytest_asyncio

from dockyard_contracts.events.v1 import events_pb2
from libs.kernel.errors import Mismatch
from services.order.domain import Line, PlaceOrder
from services.order.handlers import Confirm, MarkCancelled, Placing, RequestCancel, Result, Written
from tests.fakes.manual_clock import ManualClock
from tests.integration.order.entrances import Answer, Customer, Entrances, open_entrances
from tests.integration.order.running_orders import ADA, NOON, TRACE, RunningOrders, heard
from tests.waiting import HANGS_SECONDS, until

WAIT = 60
# Only bounds a hang.


@pytest_asyncio.fixture
async def entrances(orders: RunningOrders) -> AsyncIterator[Entrances]:
    async with open_entrances(orders) as entrances:
        yield entrances


@pytest.fixture(params=["rest", "grpc"])
def customer(entrances: Entrances, request: pytest.FixtureRequest) -> Customer:
    customer: Customer = getattr(entrances, request.param)
    return customer


async def placed(orders: RunningOrders) -> str:
    """The id of the only order, as soon as there is one."""
    await until(lambda: orders.rows("SELECT FROM event_streams"))
    ((order_id,),) = await orders.rows("SELECT stream_id FROM event_streams")
    return str(order_id)


def state(answer: Answer) -> tuple[str, int]:
    return answer.status, answer.version


async def test_whoever_waited_reads_what_they_were_answered(orders: RunningOrders, customer: Customer) -> None:
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(customer.place("key", WAIT))
        order_id = await placed(orders)
        await orders.projector.step()
        await orders.confirm(order_id)
    answer = waiting.result()
    assert state(answer) == ("confirmed", 2)
    assert state(await customer.read(order_id)) == ("pending", 1), "the view is behind"
    read = await customer.read(order_id, answer.position)
    assert state(read) == ("confirmed", 2)
    assert read.position == answer.position


async def test_a_repeated_request_is_answered_with_the_order_as_it_is_and_where(
    orders: RunningOrders, customer: Customer
) -> None:
    first = await customer.place("key")
    await orders.projector.step()
    await orders.confirm(first.order_id)
    for wait in (0, WAIT):
        again = await customer.place("key", wait)
        assert (again.order_id, state(again)) == (first.order_id, ("confirmed", 2))
        assert state(await customer.read(first.order_id, again.position)) == ("confirmed", 2)


async def test_whoever_cancelled_reads_that_it_is_cancelled(orders: RunningOrders, customer: Customer) -> None:
    order_id = (await customer.place("key")).order_id
    await orders.confirm(order_id)
    await orders.projector.step()
    asked = await customer.cancel("cancel", order_id)
    assert state(asked) == ("confirmed", 3)
    assert state(await customer.read(order_id, asked.position)) == ("confirmed", 3)
    await orders.change(MarkCancelled(order_id, NOON, TRACE))
    for key in ("cancel", "another"):
        answer = await customer.cancel(key, order_id, WAIT)
        assert state(answer) == ("cancelled", 4)
        assert state(await customer.read(order_id, answer.position)) == ("cancelled", 4)


async def test_the_position_of_a_read_covers_it_whoever_feeds_the_view(
    replica: RunningOrders, orders: RunningOrders, customer: Customer
) -> None:
    """Another process has taken the view further than this one knows."""
    order_id = (await customer.place("key")).order_id
    await orders.confirm(order_id)
    await replica.projector.step()
    read = await customer.read(order_id)
    shown, position = await customer.page()
    assert [state(read), *map(state, shown)] == [("confirmed", 2)] * 2
    assert read.position == position == "2"


async def test_a_list_shows_what_its_reader_was_told_or_says_that_it_cannot(
    orders: RunningOrders, customer: Customer
) -> None:
    order_id = (await customer.place("key")).order_id
    await orders.projector.step()
    await orders.confirm(order_id)
    assert await customer.page("2") == ([], "read-model-stale")
    assert [state(order) for order in (await customer.page("1"))[0]] == [("pending", 1)]
    await orders.projector.step()
    assert [state(order) for order in (await customer.page("2"))[0]] == [("confirmed", 2)]


async def test_a_position_that_nobody_was_given_is_refused_and_not_repeated(entrances: Entrances) -> None:
    order_id = (await entrances.rest.place("key")).order_id
    for position in ("rubbish", "-1", "1.1", "1e1", "2", str(2**48), "9" * 40):
        for customer in (entrances.rest, entrances.grpc):
            assert await customer.read(order_id, position) == Answer(refused="position-invalid"), position
            assert await customer.page(position) == ([], "position-invalid"), position


async def test_every_read_says_which_position_it_covers(orders: RunningOrders, customer: Customer) -> None:
    order_id = (await customer.place("key")).order_id
    await orders.confirm(order_id)
    assert await customer.positions(order_id) == ["1", "2", "2"]


async def test_an_order_that_the_view_goes_on_without_is_read_from_its_events(
    orders: RunningOrders, customer: Customer
) -> None:
    order_id = (await customer.place("key")).order_id
    await orders.projector.step()
    await orders.rows(
        "INSERT INTO quarantined_streams (projection, stream_id, reason, retry_at)"
        " VALUES ('order_view', $1, 'a bug', now() + interval '1 day')",
        order_id,
    )
    await orders.confirm(order_id)
    read = await customer.read(order_id)
    assert (state(read), read.position) == (("confirmed", 2), "2")
    await orders.projector.step()
    assert state(await customer.read(order_id)) == ("confirmed", 2)
    assert [state(order) for order in (await customer.page())[0]] == [("confirmed", 2)]


async def test_a_view_that_is_fed_once_more_does_not_go_back(
    orders: RunningOrders, customer: Customer, monkeypatch: pytest.MonkeyPatch
) -> None:
    order_id = (await customer.place("key")).order_id
    await orders.confirm(order_id)
    await orders.projector.step()
    monkeypatch.setattr("libs.eventsourcing.feeding.BATCH_ROWS_MAX", 1)
    await orders.rows("UPDATE projections SET sequence = 0")
    for _ in range(2):
        await orders.projector.step()
        assert state(await customer.read(order_id)) == ("confirmed", 2)
    assert await orders.rows("SELECT FROM quarantined_streams") == []


async def test_an_event_that_this_process_does_not_know_keeps_nobody_else_from_the_list(
    orders: RunningOrders, customer: Customer
) -> None:
    strange, other = (await customer.place("strange")).order_id, (await customer.place("other")).order_id
    await orders.projector.step()
    await orders.teleport(strange)
    await orders.confirm(other)
    await orders.projector.step()
    assert (await customer.read(strange)).refused == "history-unreadable"
    shown, _ = await customer.page()
    assert {order.order_id: state(order) for order in shown} == {strange: ("pending", 1), other: ("confirmed", 2)}


async def test_a_wait_ends_with_the_order_as_another_process_left_it(
    orders: RunningOrders, replica: RunningOrders
) -> None:
    async def place(requests: Sequence[Placing]) -> Sequence[Result]:
        outcomes = await orders.handlers.place(requests)
        await replica.confirm(requests[0].command.order_id)
        return outcomes

    async with open_entrances(orders, place=place) as entrances:
        assert state(await entrances.rest.place("key", 1)) == ("confirmed", 2)


async def test_a_wait_counts_from_the_arrival_of_its_request(orders: RunningOrders) -> None:
    clock = ManualClock()

    async def place(requests: Sequence[Placing]) -> Sequence[Result]:
        clock.advance(WAIT)
        return await orders.handlers.place(requests)

    async with open_entrances(orders, clock, place) as entrances, asyncio.timeout(HANGS_SECONDS):
        assert state(await entrances.rest.place("key", WAIT)) == ("pending", 1)


async def test_a_key_that_cancelled_one_order_cancels_no_other(orders: RunningOrders, customer: Customer) -> None:
    one, other = (await customer.place("one")).order_id, (await customer.place("other")).order_id
    assert not (await customer.cancel("cancel", one)).refused
    assert (await customer.cancel("cancel", other)).refused == "idempotency-key-reused"
    assert await orders.events(other) == ["OrderPlaced"]
    # Nor does one whose request looks the same.
    cancels = [RequestCancel(order_id, "rain", "same", b"same", NOON) for order_id in (one, other)]
    (first,), (second,) = [await orders.handlers.change([cancel]) for cancel in cancels]
    assert isinstance(first, Written)
    assert isinstance(second, Mismatch)


async def test_a_twin_of_a_request_that_is_still_worked_on_is_sent_away(orders: RunningOrders) -> None:
    arrived, may_go_on = asyncio.Event(), asyncio.Event()

    async def place(requests: Sequence[Placing]) -> Sequence[Result]:
        arrived.set()
        await may_go_on.wait()
        return await orders.handlers.place(requests)

    async with open_entrances(orders, place=place) as entrances, asyncio.TaskGroup() as group:
        first = group.create_task(entrances.rest.place("key"))
        await arrived.wait()
        assert (await entrances.rest.place("key")).refused == "request-in-progress"
        may_go_on.set()
    assert state(first.result()) == ("pending", 1)
    gc.collect()  # complains of work that was begun and never awaited


async def test_repeats_that_arrive_together_are_each_answered_with_their_own_order(orders: RunningOrders) -> None:
    lamps = (Line("lamp", 1),)

    def request(number: int, attempt: int) -> Placing:
        command = PlaceOrder(f"ord_{number}_{attempt}", "ada", lamps, "tok_ok", ADA, "orchestrated", NOON)
        return Placing(command, f"key-{number}", b"", TRACE)

    await orders.handlers.place([request(number, 1) for number in range(3)])
    again = await orders.handlers.place([request(number, 2) for number in (2, 3, 0, 1)])
    assert [outcome.order.order_id for outcome in again if isinstance(outcome, Written)] == [
        "ord_2_1", "ord_3_2", "ord_0_1", "ord_1_1",
    ]  # fmt: skip


async def test_an_order_at_an_instant_has_no_holes_though_clocks_differ(orders: RunningOrders) -> None:
    """The parcel left by shipping's clock, which is slow."""
    await orders.place("ord_1", "tcc")
    await orders.change(Confirm("ord_1", NOON + timedelta(minutes=5), TRACE))
    left = events_pb2.ShipmentDispatched(order_id="ord_1", shipment_id="shp_1")
    left.at.FromDatetime(NOON + timedelta(minutes=2))
    async with orders.database.transaction() as connection:
        after_commit = await orders.shipments.apply(connection, [heard(left)])
    assert after_commit is not None
    after_commit()
    assert [order.status for order in orders.told[-1].orders] == ["shipped"], "views and readers hear of it"
    order, _ = await orders.queries.as_of("ord_1", time=NOON + timedelta(minutes=3))
    assert (order.status, order.version) == ("shipped", 3)
