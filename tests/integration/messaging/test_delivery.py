"""From the outbox through Redis to an effect: once each and in order, by any number of relays and readers."""

import asyncio
from collections.abc import Awaitable
from contextlib import suppress
from functools import partial

import pytest
from asyncpg import UndefinedTableError

from libs.kernel.errors import InDoubt, Locked, Unavailable
from libs.messaging.consumer import ASIDE_SECONDS, PATIENCE_MS
from libs.messaging.event import Delivery
from libs.messaging.inbox import Inbox
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.relay import UNREAD_ROWS_MAX, Relay
from libs.messaging.streams import streams_written
from libs.runtime.connection import Connection
from tests.integration.messaging.post import (
    EFFECT,
    GROUPS,
    SHIPPING,
    STOCK,
    ImpatientClock,
    Post,
    exhausted,
    ids,
    nothing,
    numbered,
    stream,
)
from tests.redis_keys import NAMESPACE


async def test_what_was_written_down_arrives_once_and_in_order_at_every_group(post: Post) -> None:
    events = numbered(120)
    await post.send(*events[:70])
    await post.send(*events[70:])
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(events)


async def test_what_everybody_has_read_is_forgotten(post: Post) -> None:
    await post.send(*numbered(3))
    await post.deliver()
    assert await post.rows("SELECT FROM outbox") == []


async def test_what_one_group_has_not_read_is_kept_even_if_it_was_never_seen(post: Post) -> None:
    await post.send(*numbered(3))
    await post.deliver(STOCK)
    assert len(await post.rows("SELECT FROM outbox")) == 3
    await post.deliver(SHIPPING)
    assert await post.effects(SHIPPING) == ids(numbered(3))


async def test_a_second_relay_and_one_that_was_frozen_change_nothing(post: Post) -> None:
    frozen = post.new_relay()
    await post.send(*numbered(3))
    await frozen.step()
    await post.deliver()
    await post.send(*numbered(3, after=3))
    await post.deliver()
    await post.send(*numbered(1, after=6))
    # It knows nothing of what the other has published, read and forgotten since.
    await frozen.step()
    await post.deliver()
    assert await post.effects() == ids(numbered(7))


async def test_a_relay_that_was_frozen_while_it_mends_a_loss_puts_no_event_in_the_place_of_another(post: Post) -> None:
    """It puts the stream back to where all had read it when it looked, and they have read further since."""

    class Frozen(RedisStreamsBroker):
        async def begin(self, stream: str, writer: str, after: int) -> None:
            if meanwhile:
                await meanwhile.pop()
            await super().begin(stream, writer, after)

    async def others_go_on() -> None:
        await post.deliver()
        await post.send(*numbered(5, after=6))
        await post.deliver(STOCK)

    meanwhile: list[Awaitable[None]] = []
    frozen = Relay(post.database, Frozen(post.redis, NAMESPACE), "order", post.clock)
    await post.send(*numbered(3))
    await post.deliver()
    await post.send(*numbered(3, after=3))
    await post.redis.flushall()
    meanwhile.append(others_go_on())
    await frozen.step()
    assert not meanwhile, "nothing was mended"
    await exhausted(frozen.step)
    await post.deliver()
    assert await post.effects(SHIPPING) == await post.effects() == ids(numbered(11))


async def test_what_another_relay_has_published_meanwhile_holds_nothing_up(post: Post) -> None:
    """Whoever waits for the next step of a checkout waits for one message after the other."""
    other = post.new_relay()
    for relay, event in ((post.relay, 1), (other, 2), (post.relay, 3), (other, 4)):
        await post.send(*numbered(1, after=event - 1))
        await relay.step()
        await exhausted(partial(post.readers[STOCK].step, 0.01))
        assert await post.effects() == ids(numbered(event))


async def test_a_reader_that_comes_late_finds_the_work_of_its_group_done(post: Post) -> None:
    twin = post.new_reader(STOCK)
    await twin.step(0.01)  # it knows where the group was
    await post.send(*numbered(5))
    await post.deliver()
    await post.send(*numbered(2, after=5))
    await post.publish()
    await exhausted(partial(twin.step, 0.01))
    await post.deliver()
    assert await post.effects() == ids(numbered(7))


class Resting(ImpatientClock):
    """It remembers for how long it was asked to let time pass."""

    def __init__(self) -> None:
        super().__init__()
        self.rests: list[float] = []

    async def sleep(self, seconds: float) -> None:
        self.rests.append(seconds)
        await super().sleep(seconds)


async def test_who_was_overtaken_leaves_the_next_messages_to_the_other(post: Post) -> None:
    """Else each of them is read, applied and thrown away by every process of the group but one."""
    clock = Resting()
    twin = post.new_reader(STOCK, clock)
    await twin.step(0.01)
    await post.send(*numbered(5))
    await post.deliver()
    await twin._round()
    assert clock.rests == [ASIDE_SECONDS]
    await post.send(*numbered(2, after=5))
    await post.publish()
    await twin._round()
    assert clock.rests == [ASIDE_SECONDS], "nobody was faster"
    assert await post.effects() == ids(numbered(7))


async def test_of_two_that_overtake_each_other_one_stays_awake(post: Post) -> None:
    """The other one may rest meanwhile."""
    clock = Resting()
    twin = post.new_reader(STOCK, clock)
    await post.send(*numbered(2))
    await post.publish()
    await twin._round()
    await post.send(*numbered(2, after=2))
    await post.deliver()
    await twin._round()
    assert clock.rests == []
    await twin._round()
    assert clock.rests == [], "it knows by now where the group is"


async def test_two_processes_of_a_group_at_once_have_each_effect_once(post: Post) -> None:
    events = [(f"e{number:03}", f"ord_{number % 20}") for number in range(400)]
    await post.send(*events)
    await post.publish()
    twin = post.new_reader(STOCK)

    async with asyncio.TaskGroup() as group:
        group.create_task(exhausted(partial(twin.step, 0.01)))
        group.create_task(exhausted(partial(post.readers[STOCK].step, 0.01)))
    await post.deliver()
    assert sorted(await post.effects()) == ids(events)


async def test_what_one_process_sets_aside_while_another_is_at_work_is_not_lost(post: Post) -> None:
    """The other one applies what came in one stream; this one has read two, and cannot apply them."""

    async def overtaken(connection: Connection, delivery: Delivery) -> None:
        post.before = nothing
        async with post.database.transaction() as other:
            await Inbox(other, STOCK).claim([delivery], {delivery.stream: delivery.number - 1}, PATIENCE_MS)
            await other.execute(EFFECT, {"consumer_group": STOCK, "event_id": delivery.id, "subject": delivery.subject})
        raise Locked("somebody keeps a row")

    first = "ord_1"
    second = next(subject for subject in map("ord_{}".format, range(2, 99)) if stream(subject) != stream(first))
    post.before = overtaken
    await post.send(("e01", first), ("e02", second))
    await post.deliver(STOCK)
    assert sorted(await post.effects()) == ["e01", "e02"]


async def test_a_connection_lost_in_the_middle_of_an_effect_changes_neither_order_nor_number(post: Post) -> None:
    """What follows on a message that was read and not applied is not applied before it."""
    cut = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'test'"
    times = iter(range(2))

    async def twice(connection: Connection, delivery: Delivery) -> None:
        if next(times, None) is not None:
            await post.rows(cut)

    post.before = twice
    await post.send(*numbered(2))
    await post.publish()
    await post.send(*numbered(2, after=2))
    for _ in range(10):
        with suppress(Unavailable, InDoubt):
            await post.deliver(STOCK)
    assert await post.effects() == ids(numbered(4))
    assert await post.waiting(parked=True) == []


async def test_what_could_be_neither_applied_nor_set_aside_is_read_again(post: Post) -> None:
    await post.send(*numbered(2))
    await post.publish()
    await post.rows("ALTER TABLE deferred_messages RENAME TO hidden")
    with pytest.raises(UndefinedTableError):
        await post.readers[STOCK].step(0.01)
    await post.rows("ALTER TABLE hidden RENAME TO deferred_messages")
    await post.send(*numbered(2, after=2))
    await post.deliver(STOCK)
    assert await post.effects() == ids(numbered(4))


async def test_the_next_process_carries_on_what_a_dead_one_had_read(post: Post) -> None:
    reached = asyncio.Event()

    async def forever(connection: Connection, delivery: Delivery) -> None:
        reached.set()
        await asyncio.Event().wait()

    await post.send(*numbered(3))
    await post.publish()
    post.before = forever
    async with asyncio.TaskGroup() as group:
        dying = group.create_task(post.readers[STOCK].step(10))
        await reached.wait()
        dying.cancel()
    post.before = nothing
    post.readers[STOCK] = post.new_reader(STOCK)
    await post.deliver()
    assert await post.effects() == ids(numbered(3))


async def test_the_broker_keeps_only_so_much_for_a_group_that_is_away(
    post: Post, monkeypatch: pytest.MonkeyPatch
) -> None:
    share = 10
    monkeypatch.setattr("libs.messaging.relay.UNREAD_ROWS_MAX", share * len(streams_written("order")))
    assert share < UNREAD_ROWS_MAX
    await post.send(*numbered(25), ("other", "ord_2"))
    await post.publish()
    assert stream("ord_1") != stream("ord_2")
    assert (await post.redis.xlen(stream("ord_1")), await post.redis.xlen(stream("ord_2"))) == (share, 1)
    for _ in range(3):
        await post.deliver()
    assert await post.effects_on("ord_1") == ids(numbered(25))
