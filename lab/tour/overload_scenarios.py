"""The scenarios in which the payment provider fails, or a customer sends too many orders."""

import asyncio
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise
from typing import Any

import httpx

from dockyard.telemetry import names
from lab.load.metrics_scraper import scrape_metrics, sum_counter
from lab.tour.audience import Audience, Tone
from lab.tour.client import ShopClient
from lab.tour.stop import Observation, at_least, exactly, guarantee

# A scenario gives up on a protection that has not acted after this long. It is shorter than a fault lasts.
PATIENCE_SECONDS = 30.0

# The delays of a saga's default `RetryPolicy`, which double up to a limit.
DELAYS_SECONDS = (0.1, 0.2, 0.4, 0.8, 1.6, 2.0)
FAILED_ATTEMPTS = len(DELAYS_SECONDS)

SLOW_FAILURE_SECONDS = 1.0
NEXT_STATES = {"closed": ["open"], "open": ["half-open"], "half-open": ["open", "closed"]}
STATE_MEANINGS: Mapping[str, tuple[str, Tone]] = {
    "closed": ("calls reach the provider", "good"),
    "open": ("calls fail at once", "bad"),
    "half-open": ("one trial call may pass", "warn"),
}

BURST_ORDERS_MIN, BURST_ORDERS_MAX = 40, 160
COUNT_ORDERS = "SELECT count(*) FROM dockyard.events WHERE type = 'OrderPlaced' AND data->>'customer_id' = $1"

# Backpressure starts when more than 50 sagas of one kind have been running for more than 8 seconds.
# More than the ten customers whose failures open the payment service's circuit breaker.
BREAKER_CUSTOMERS = 20
FIRST_WAVES, LATER_ORDERS, BACKLOG_BAR_MAX = (18, 18, 18), 4, 100


async def retry(shop: ShopClient[Any], audience: Audience) -> list[Observation]:
    failures: list[dict[str, Any]] = []

    def tell_attempt(entry: Mapping[str, Any], outcome: str, tone: Tone) -> None:
        gap = entry["at"] - failures[-1]["at"] if failures else 0
        number = len(failures) + 1
        text = f"Attempt {number} {outcome}" + (f", {gap:.1f} s after the last." if failures else ".")
        audience.tell(text, tone, at=entry["at"], bar=gap / DELAYS_SECONDS[-1], mark=str(number % 10))

    async def count_failures() -> int:
        for entry in (await shop.read_log(order_id, "StepFailed", "charge"))[len(failures) :]:
            tell_attempt(entry, "failed", "bad")
            failures.append(entry)
        return len(failures)

    async with shop.provider_fault(error="request-in-progress"):
        audience.tell("The payment provider starts to refuse every charge as busy.")
        order_id = await shop.place()
        audience.tell("Ada orders a lamp. The saga tries to charge her card.", order_id=order_id)
        await shop.wait("the attempts", count_failures, lambda count: count >= FAILED_ATTEMPTS)
    audience.tell("The provider recovers.")
    status = await shop.wait_for_status(order_id)
    await count_failures()
    charges = await shop.read_log(order_id, "StepDone", "charge")
    for entry in charges:
        tell_attempt(entry, "succeeded", "good")
    gaps = [later["at"] - earlier["at"] for earlier, later in pairwise([*failures, *charges])]
    # Timers may fire slightly early.
    too_short = [gap for gap, delay in zip(gaps, DELAYS_SECONDS, strict=False) if gap < 0.9 * delay]
    return [
        at_least("failed attempts in the saga log", len(failures), FAILED_ATTEMPTS),
        guarantee(exactly("gaps shorter than 0.1, 0.2, 0.4, … s", len(too_short), 0)),
        exactly("status of the order", status, "confirmed"),
    ]


class BreakerWatcher:
    """A reporter of the state changes of the payment service's circuit breaker, which it reads from the metrics.

    Attributes:
        states: The states so far, starting with `closed`.
    """

    def __init__(self, shop: ShopClient[Any], audience: Audience) -> None:
        self._shop = shop
        self._audience = audience
        self._seen: Counter[str] = Counter()
        self.states: list[str] = []

    async def start(self) -> None:
        self._seen = await self._count_transitions()
        self._enter("closed")

    async def update(self) -> list[str]:
        """Report each new state, even one that was too brief to be seen, and return `states`."""
        unseen = await self._count_transitions() - self._seen
        while state := next((state for state in NEXT_STATES[self.states[-1]] if unseen[state]), None):
            unseen[state] -= 1
            self._seen[state] += 1
            self._enter(state)
        return self.states

    def _enter(self, state: str) -> None:
        meaning, tone = STATE_MEANINGS[state]
        self.states.append(state)
        self._audience.tell(f"The breaker is {state}: {meaning}.", tone)

    async def _count_transitions(self) -> Counter[str]:
        count = partial(sum_counter, await _read_metrics(self._shop, "payment"), names.METRIC_BREAKER_TRANSITIONS)
        return Counter({state: int(count({"peer": "psp", "state": state}.__eq__)) for state in NEXT_STATES})


async def circuit_breaker(shop: ShopClient[Any], audience: Audience) -> list[Observation]:
    breaker, deadline = BreakerWatcher(shop, audience), shop.clock.monotonic() + PATIENCE_SECONDS

    async def wait_for_states(count: int) -> None:
        await shop.wait(
            "the breaker", breaker.update, lambda states: len(states) >= count or shop.clock.monotonic() > deadline
        )

    # A breaker that an earlier fault has opened stays open until a call succeeds.
    await shop.count_confirmed(await shop.place_many(1))
    await breaker.start()
    async with shop.provider_fault(error="unavailable", delay_seconds=SLOW_FAILURE_SECONDS):
        audience.tell(f"The payment provider now fails every call after {SLOW_FAILURE_SECONDS:g} s.")
        early = await shop.place_many(BREAKER_CUSTOMERS)
        audience.tell(f"{len(early)} customers place an order.")
        await wait_for_states(2)
        late = await shop.place_many(3)
        audience.tell(f"{len(late)} more customers place an order.")
        await wait_for_states(4)
        slow_seconds, _ = await _read_first_failure(shop, early[0])
        late_failures = [await _read_first_failure(shop, order_id) for order_id in late]
    for which, seconds in (("The first", slow_seconds), ("A later", min(late_failures)[0])):
        audience.tell(f"{which} order's charge step failed after {seconds * 1000:,.0f} ms.", bar=seconds / slow_seconds)
    audience.tell("The provider recovers.")

    async def count_unfinished() -> int:
        await breaker.update()
        return await shop.count_unfinished([*early, *late])

    await shop.wait("the orders to finish", count_unfinished, lambda count: count == 0)
    states, confirmed = await breaker.update(), await shop.count_confirmed([*early, *late])
    audience.tell(f"{confirmed} of {len(early + late)} orders are confirmed.", order_id=early[0])
    failed_fast = sum("circuit breaker" in message for _, message in late_failures)
    return [
        guarantee(exactly("first states", ", ".join(states[:3]), "closed, open, half-open")),
        guarantee(at_least("fast failures", failed_fast, 1)),
        exactly("last state", states[-1], "closed"),
        exactly("orders confirmed", confirmed, len(early + late)),
    ]


async def _read_first_failure(shop: ShopClient[Any], order_id: str) -> tuple[float, str]:
    """Wait until an order's first attempt to charge has failed, and return its duration and its error message."""
    failure, *_ = await shop.wait("a failed charge", lambda: shop.read_log(order_id, "StepFailed", "charge"))
    previous_step, *_ = await shop.read_log(order_id, "StepDone", "deduct-stock")
    return failure["at"] - previous_step["at"], failure["message"]


async def rate_limiting(shop: ShopClient[Any], audience: Audience) -> list[Observation]:
    mallory, deadline = shop.new_id("mallory"), shop.clock.monotonic() + PATIENCE_SECONDS
    audience.tell("Mallory's script keeps ordering a product that does not exist. Grace orders bulbs.")
    hers: list[httpx.Response] = []
    others: list[httpx.Response] = []
    while not (limited := _refused(hers, "rate-limited")) and shop.clock.monotonic() < deadline:
        # On a busy machine, the quota refills almost as fast as small bursts use it, so the bursts grow.
        size = min(max(len(hers), BURST_ORDERS_MIN), BURST_ORDERS_MAX)
        burst = await asyncio.gather(*(shop.try_to_place(mallory, "unicorn") for _ in range(size)))
        hers += burst
        others.append(await shop.try_to_place("grace"))
        text = f"Mallory: {_describe(burst, 'served')}. Grace: {_describe(others[-1:], 'served')}."
        audience.tell(
            text, "" if all(response.is_success for response in burst) else "warn", bar=len(hers) / BURST_ORDERS_MAX
        )
    for response in limited[:1]:
        for header in ("RateLimit-Policy", "Retry-After"):
            audience.tell(f"Mallory's 429 has {header}: {response.headers[header]}", "warn")
        await shop.clock.sleep(float(response.headers["Retry-After"]))
        hers.append(await shop.try_to_place(mallory, "lantern"))
        audience.tell(f"Mallory waits that long, and orders again: {_describe(hers[-1:], 'served')}.", "good")
    await shop.wait_for_sagas(_order_ids([*hers, *others]))
    stored = await shop.query("order", COUNT_ORDERS, mallory)
    return [
        guarantee(at_least("Mallory's requests over the limit", len(limited), 1)),
        exactly("Grace's requests over the limit", len(_refused(others, "rate-limited")), 0),
        exactly("orders stored for refused requests", stored - len(_order_ids(hers)), 0),
    ]


async def backpressure(shop: ShopClient[Any], audience: Audience) -> list[Observation]:
    deadline = shop.clock.monotonic() + PATIENCE_SECONDS
    order_ids: list[str] = []
    responses: list[httpx.Response] = []

    async def tell_backlog(news: str, tone: Tone = "") -> int:
        backlog = await shop.count_unfinished([*order_ids, *_order_ids(responses)])
        audience.tell(f"Backlog: {backlog}. {news}".strip(), tone, bar=backlog / BACKLOG_BAR_MAX)
        return backlog

    async def count_rejections() -> int:
        return int(sum_counter(await _read_metrics(shop, "order"), names.METRIC_REQUESTS_REJECTED))

    async with shop.provider_fault(error="unavailable"):
        audience.tell("The payment provider goes down, so no order can finish.")
        for count in FIRST_WAVES:
            started_at = shop.clock.monotonic()
            order_ids += await shop.place_many(count)
            await tell_backlog(f"New orders: {count} accepted within {shop.clock.monotonic() - started_at:.1f} s.")
        rejections_before = await count_rejections()
        while not (refused := _refused(responses, "backpressure")) and shop.clock.monotonic() < deadline:
            await shop.clock.sleep(1)
            wave = await asyncio.gather(*(shop.try_to_place(shop.new_id("customer")) for _ in range(LATER_ORDERS)))
            responses += wave
            await tell_backlog(f"New orders: {_describe(wave, 'accepted')}.", "" if wave[-1].is_success else "bad")
    for response in refused[:1]:
        audience.tell(
            f"The 429 says: {response.json()['detail']}. Retry-After: {response.headers['Retry-After']}", "bad"
        )
    audience.tell("The provider recovers.")
    while await tell_backlog("") and await shop.api.pause():
        await shop.clock.sleep(1)
    order_ids += [*_order_ids(responses), await shop.place()]
    audience.tell("A new order is accepted again.", "good", order_id=order_ids[-1])
    return [
        guarantee(at_least("orders refused by backpressure", len(refused), 1)),
        at_least("rejections in the metrics", await count_rejections() - rejections_before, len(refused)),
        exactly("accepted orders that were confirmed", await shop.count_confirmed(order_ids), len(order_ids)),
    ]


async def _read_metrics(shop: ShopClient[Any], service: str) -> str:
    return (await scrape_metrics({service: shop.platform.admin_urls[service]}))[service]


def _refused(responses: Sequence[httpx.Response], code: str) -> list[httpx.Response]:
    return [response for response in responses if response.is_error and response.json()["code"] == code]


def _order_ids(responses: Sequence[httpx.Response]) -> list[str]:
    return [response.json()["order_id"] for response in responses if response.is_success]


def _describe(responses: Sequence[httpx.Response], success: str) -> str:
    """Summarise responses, as in "20 accepted, 5 got 429 rate-limited"."""
    outcomes = Counter(
        success if response.is_success else f"got {response.status_code} {response.json()['code']}"
        for response in responses
    )
    return ", ".join(f"{count} {outcome}" for outcome, count in outcomes.items())
