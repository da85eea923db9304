"""Whatever the broker loses, while whoever is away: everything arrives, once each and in order."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from random import Random  # noqa: TID251  (seeded: a run can be repeated)
from typing import Any

import pytest
from redis.asyncio import Redis

from libs.kernel.errors import Unavailable
from libs.messaging.redis_streams import NOTES_PREFIX
from tests.integration.messaging.post import GROUPS, PREFIX, STOCK, Post, ids, numbered, stream
from tests.redis_keys import NAMESPACE

Harm = Callable[[Redis], Awaitable[object]]
AT = stream("ord_1")
NOTES = AT.replace(PREFIX, NOTES_PREFIX.format(NAMESPACE))


async def _older_snapshot(redis: Redis) -> None:
    """The broker comes back with what it had when one of the events was there."""
    entries: Any = await redis.xrange(AT, count=1)
    await redis.flushdb()
    for entry, fields in entries:
        await redis.xadd(AT, fields, id=entry)


async def _somebody_elses(redis: Redis) -> None:
    """Another program uses the stream's name."""
    await redis.xadd(AT, {"hello": "world"})


async def _next_number(redis: Redis) -> None:
    """Another program takes the place of what comes next."""
    await redis.xadd(AT, {"hello": "world"}, id="6-0")


async def _no_stream(redis: Redis) -> None:
    await redis.set(AT, "hello")
    await redis.set(NOTES, "world")


LOSSES: dict[str, Harm] = {
    "everything": lambda redis: redis.flushdb(),
    "the stream": lambda redis: redis.delete(AT),
    "what is known of its readers": lambda redis: redis.delete(NOTES),
    "every entry": lambda redis: redis.xtrim(AT, maxlen=0, approximate=False),
    "the older entries": lambda redis: redis.xtrim(AT, maxlen=1, approximate=False),
    "the first entry": lambda redis: redis.xdel(AT, "1-0"),
    "an entry in the middle": lambda redis: redis.xdel(AT, "3-0"),
    "the newest entry": lambda redis: redis.xdel(AT, "5-0"),
    "all but an old snapshot": _older_snapshot,
    "its purity": _somebody_elses,
    "the place of the next entry": _next_number,
    "the highest number": lambda redis: redis.xadd(AT, {"id": "x"}, id=f"{2**64 - 1}-0"),
    "its type": _no_stream,
}


@pytest.mark.parametrize("lost", LOSSES)
async def test_one_group_has_read_when_it_is_lost_and_the_other_was_away(lost: str, post: Post) -> None:
    await post.send(*numbered(5))
    await post.publish()
    await post.read(STOCK)
    await LOSSES[lost](post.redis)
    await post.send(*numbered(2, after=5))
    await post.publish()
    await post.read(STOCK)
    # Long enough for everything to be forgotten that is taken for read.
    for _ in range(3):
        await post.publish()
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(7)), group
    assert await post.waiting(parked=True) == []


@pytest.mark.parametrize("lost", LOSSES)
async def test_it_is_lost_between_two_looks(lost: str, post: Post) -> None:
    """The relay adds nothing behind a loss that it has not seen yet, or it makes it good."""
    await post.send(*numbered(5))
    await post.publish()
    await LOSSES[lost](post.redis)
    await post.send(*numbered(2, after=5))
    for _ in range(2):  # what the first one could not add must not be passed over by the next
        await post.relay.step()
    with suppress(Unavailable):  # it says so until the relay has looked
        await post.read(STOCK)
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(7)), group


@pytest.mark.parametrize("lost", LOSSES)
async def test_it_is_lost_and_nothing_new_is_said(lost: str, post: Post) -> None:
    await post.send(*numbered(5))
    await post.publish()
    await LOSSES[lost](post.redis)
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(5)), group


@pytest.mark.parametrize("lost", LOSSES)
async def test_it_is_lost_when_all_was_read_long_ago(lost: str, post: Post) -> None:
    """A relay that has nothing to do still looks after the broker."""
    await post.send(*numbered(5))
    for _ in range(3):
        await post.deliver()
    await LOSSES[lost](post.redis)
    await post.publish()
    kept = (await post.broker.kept([AT.removeprefix(PREFIX)]))[AT.removeprefix(PREFIX)]
    assert (kept.last, kept.holds(kept.writer, 5, 5)) == (5, True)
    await post.send(*numbered(2, after=5))
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(7)), group


async def test_a_group_whose_database_was_restored_says_what_is_gone_and_goes_on(post: Post) -> None:
    await post.send(*numbered(4))
    await post.deliver()
    await post.rows("UPDATE inbox SET number = 1 WHERE consumer_group = $1 AND number = 4", STOCK)
    await post.redis.delete(AT)
    post.readers[STOCK] = post.new_reader(STOCK)
    await post.send(*numbered(2, after=4))
    await post.deliver()
    assert await post.effects() == ids(numbered(6))
    ((error,),) = await post.rows("SELECT error FROM deferred_messages WHERE parked")
    assert error.startswith("messages 2 to 4 of orders:order:")


async def test_a_database_that_is_restored_beneath_its_reader_gets_again_what_it_lost(post: Post) -> None:
    await post.send(*numbered(4))
    await post.deliver(STOCK)
    await post.rows("UPDATE inbox SET number = 1 WHERE consumer_group = $1 AND number = 4", STOCK)
    await post.rows("DELETE FROM effects WHERE event_id <> 'e01'")
    await post.send(*numbered(2, after=4))
    await post.deliver(STOCK)
    assert await post.effects() == ids(numbered(6))
    assert await post.waiting(parked=True) == []


async def test_a_new_group_begins_with_what_is_there(post: Post) -> None:
    await post.send(*numbered(4))
    await post.deliver()
    await post.rows("DELETE FROM inbox WHERE consumer_group = $1", STOCK)
    await post.rows("DELETE FROM effects")
    await post.redis.delete(AT)
    post.readers[STOCK] = post.new_reader(STOCK)
    await post.send(*numbered(2, after=4))
    await post.deliver()
    assert await post.effects() == ["e05", "e06"]
    assert await post.waiting(parked=True) == []


@pytest.mark.parametrize("said_at_once", [3, 6, 20])
async def test_a_sender_whose_database_was_restored_loses_nothing_that_it_says_from_then_on(
    said_at_once: int, post: Post
) -> None:
    """Also if it has said as much as it lost, or more, before anybody looks."""
    await post.send(*numbered(9))
    await post.deliver()
    await post.rows("UPDATE outbox_streams SET last_number = 3, consumed_up_to = 3 WHERE last_number = 9")
    post.relay = post.new_relay()
    await post.send(*numbered(said_at_once, after=9))
    for _ in range(2):
        await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(9 + said_at_once))


async def test_a_new_database_beside_an_old_broker_is_not_taken_for_the_old_one(post: Post) -> None:
    """What the broker was told of its readers was about somebody else's streams."""
    await post.send(*numbered(5))
    await post.deliver()
    for table in ("outbox_streams", "inbox", "effects"):
        await post.rows(f"DELETE FROM {table}")  # noqa: S608  (a constant)
    post.relay, post.readers = post.new_relay(), {group: post.new_reader(group) for group in GROUPS}
    await post.send(*numbered(6))
    await post.deliver(STOCK)
    assert len(await post.rows("SELECT FROM outbox")) == 6
    await post.deliver()
    for group in GROUPS:
        assert await post.effects(group) == ids(numbered(6))


@pytest.mark.parametrize("seed", range(4))
async def test_chaos_ends_with_each_effect_once_and_in_order(seed: int, post: Post) -> None:
    """Random losses; relays and readers come, go, and run two at a time."""
    chance = Random(seed)  # noqa: S311
    relays = [post.new_relay(), post.new_relay()]
    readers = [post.new_reader(group) for group in GROUPS * 2]
    subjects = [f"ord_{number}" for number in range(6)]
    sent: list[tuple[str, str]] = []

    async def somebody_works() -> None:
        match chance.randrange(10):
            case 0 | 1 | 2:
                count = chance.randrange(1, 9)
                events = [(f"e{len(sent) + more:03}", chance.choice(subjects)) for more in range(count)]
                await post.send(*events)
                sent.extend(events)
            case 3 | 4:
                post.clock.advance(chance.choice([0, 3]))
                await chance.choice(relays).step()
            case 5 | 6 | 7:
                await chance.choice(readers).step(0)
            case 8:
                await _lose_something(post.redis, chance)
            case 9:
                relays[chance.randrange(2)] = post.new_relay()
                at = chance.randrange(len(readers))
                readers[at] = post.new_reader((GROUPS * 2)[at])

    for _ in range(150):
        await somebody_works()
    for _ in range(2):
        await post.deliver()
    for group in GROUPS:
        for subject in subjects:
            assert await post.effects_on(subject, group) == [id_ for id_, about in sent if about == subject]


async def _lose_something(redis: Redis, chance: Random) -> None:
    keys = sorted(await redis.keys())
    key = chance.choice(keys) if keys else b"none"
    match chance.randrange(4):
        case 0:
            await redis.flushdb()
        case 1:
            await redis.delete(key)
        case _ if await redis.type(key) == b"stream":
            entries: Any = await redis.xrange(key)
            if entries:
                await redis.xdel(key, *chance.sample([entry for entry, _ in entries], min(2, len(entries))))
