"""How far everybody is behind is seen from outside, also while the broker or a reader is away."""

import pytest
from redis.asyncio import Redis

from libs.kernel.errors import Unavailable
from libs.messaging.redis_streams import RedisStreamsBroker
from libs.messaging.relay import Relay
from libs.telemetry import names
from libs.telemetry.metrics import REGISTRY
from tests.integration.messaging.post import SHIPPING, STOCK, Post, numbered
from tests.redis_keys import NAMESPACE

HOUR = 3600
AGE = "UPDATE {} SET {} = now() - interval '1 hour'"


def behind(what: str) -> float:
    value = REGISTRY.get_sample_value(names.METRIC_BEHIND_SECONDS, {"component": what})
    assert value is not None, f"nobody tells of {what}"
    return value


async def test_who_has_not_read_is_behind_by_the_age_of_what_comes_next(post: Post) -> None:
    await post.send(*numbered(3))
    await post.rows(AGE.format("outbox", "written_at"))
    await post.deliver(STOCK)
    await post.publish()
    assert behind(f"consumer {SHIPPING}") >= HOUR
    assert behind(f"consumer {STOCK}") < HOUR
    assert behind("outbox") < HOUR


async def test_what_cannot_be_published_is_seen_to_grow_old(post: Post) -> None:
    await post.send(*numbered(3))
    await post.rows(AGE.format("outbox", "written_at"))
    nowhere = RedisStreamsBroker(Redis(port=1), NAMESPACE)
    with pytest.raises(Unavailable):
        await Relay(post.database, nowhere, "order", post.clock).step()
    assert behind("outbox") >= HOUR
    await nowhere.close()


async def test_what_was_set_aside_and_what_is_parked_is_counted(post: Post) -> None:
    post.poison = {"e01"}
    await post.send(*numbered(3))
    await post.deliver(STOCK)
    await post.rows(AGE.format("deferred_messages", "deferred_at"))
    post.readers[STOCK].stragglers.nudge()
    await post.readers[STOCK].stragglers.round()
    aside = f"deferred messages of {STOCK}"
    assert REGISTRY.get_sample_value(names.METRIC_PARKED, {"component": aside}) == 1
    assert behind(aside) >= HOUR
