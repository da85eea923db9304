"""Tests that the events which commands and timers publish without a key keep their order, and their subjects."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

import pytest

from dockyard import Service, Topic
from tests.support.running_service import run_service
from tests.support.server_processes import NAMESPACE
from tests.support.waiting import until, work_for

COUNT = 12


@dataclass
class PriceSet:
    price: int
    key: str | None = None


PRICES = Topic("prices", events=[PriceSet], publishers=["till"], subscribers=["till"])
COPIES = Topic("copies", events=[PriceSet], publishers=["till"], subscribers=["till"])


class Till:
    """A service that subscribes to its own prices. An earlier event takes longer, so a later one can overtake it."""

    def __init__(self, form):
        self.service = service = Service("till")
        self.failing = set()
        self.ids = []
        self.handled = []
        service.publishes(PRICES)
        service.publishes(COPIES)

        @service.command()
        async def set_price(tx, event: PriceSet) -> None:
            tx.after_commit(partial(self.ids.append, tx.id))
            tx.publish(PRICES, event, key=event.key)

        self.set_price = set_price

        async def handle(tx, event):
            await self._note(tx.id, event)

        async def handle_batch(batch):
            await asyncio.gather(*(handle(tx, event) for tx, event in batch))

        async def deliver(delivery, event):
            await self._note(delivery.key, event)

        async def pass_on(tx, event):
            tx.publish(COPIES, replace(event))

        match form:
            case "ordinary":
                service.subscribe(PRICES, PriceSet)(handle)
            case "batch":
                service.subscribe_batch(PRICES, PriceSet)(handle_batch)
            case "external":
                service.subscribe_external(PRICES, PriceSet, name="mail")(deliver)
            case "passed on":
                service.subscribe(PRICES, PriceSet)(pass_on)
                service.subscribe(COPIES, PriceSet)(handle)

    async def _note(self, key, event):
        if event.price in self.failing:
            raise ValueError("a bug")
        await work_for(0.005 * (COUNT - event.price))
        self.handled.append((key, event.price))


async def wait_for(items, count):
    async def has_enough():
        return len(items) >= count

    await until(has_enough)


@pytest.fixture
def start(make_database, clean_redis):
    @asynccontextmanager
    async def start(form):
        till = Till(form)
        url = await make_database("till", seed_sql=("SELECT 1",))
        redis = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
        async with run_service(till.service, url, background_tasks=True, **redis) as running:
            yield till, running

    return start


@pytest.mark.parametrize("form", ["ordinary", "batch", "external", "passed on"])
async def test_the_events_of_commands_keep_their_order_and_their_ids(start, form):
    async with start(form) as (till, _):
        for price in range(COUNT):
            await till.set_price(PriceSet(price), key=f"price-{price}")
        await wait_for(till.handled, COUNT)

    assert till.handled == list(zip(till.ids, range(COUNT), strict=True))
    assert len({*till.ids}) == COUNT


async def test_the_events_of_timers_keep_their_order(start):
    async with start("ordinary") as (till, _):
        for price in range(4):
            async with till.service.transaction() as tx:
                tx.schedule(till.set_price, PriceSet(price), after=timedelta(0))
            await wait_for(till.ids, price + 1)
        await wait_for(till.handled, 4)

    assert till.handled == list(zip(till.ids, range(4), strict=True))


async def test_a_dead_letter_holds_only_the_later_events_without_a_key(start):
    async with start("ordinary") as (till, running):
        till.failing = {0}
        for event in (PriceSet(0), PriceSet(1), PriceSet(2, key="lamp")):
            await till.set_price(event, key=f"price-{event.price}")

        async def list_dead_letters():
            return (await running.admin_http.get("/v1/messages?state=dead-lettered")).json()[
                "messages"
            ]

        await until(list_dead_letters)
        (letter,) = await list_dead_letters()
        assert (letter["subject"], letter["type"]) == (till.ids[0], "PriceSet")
        assert till.handled == [("lamp", 2)]

        # Version 0.1.0 takes a job's key for the subject, and must therefore leave the job to a newer replica.
        types = await running.rows("SELECT attributes->>'type' FROM dockyard.jobs")
        assert len(types) == 2 and ("PriceSet",) not in map(tuple, types)

        skip = {"justification": "a wrong price", "evidence": "the next one replaces it"}
        await running.admin_http.post(f"/v1/messages/{letter['message_id']}/skip", json=skip)
        await wait_for(till.handled, 2)
        assert till.handled[1] == (till.ids[1], 1)
