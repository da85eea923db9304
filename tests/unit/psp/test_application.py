"""The card processor with an in-memory store and a clock that the test controls."""

import asyncio
from collections.abc import Sequence

import pytest

from libs.kernel.errors import Overloaded
from libs.runtime.batching import Batcher
from services.psp.domain import FAILING_TRIES, Charge, ChargeRequest, Ending, Refund, RefundRequest, Reversal
from services.psp.entrypoints import http
from services.psp.entrypoints.http import CardProcessor, Work
from tests.fakes.manual_clock import ManualClock


class NoStore:
    def __init__(self) -> None:
        self.charged: list[str] = []

    async def charge(self, requests: Sequence[ChargeRequest]) -> Sequence[Charge]:
        self.charged += [request.key for request in requests]
        return [Charge("ch_1", one.key, one.reference, one.amount_minor, one.currency, 0) for one in requests]

    async def refund(self, requests: Sequence[RefundRequest]) -> Sequence[Refund]:
        return [Refund(one.key, one.charge_id, one.amount_minor) for one in requests]

    async def end(self, requests: Sequence[Ending]) -> Sequence[Charge]:
        raise NotImplementedError

    async def reverse(self, requests: Sequence[Reversal]) -> Sequence[Charge]:
        raise NotImplementedError

    async def page(self, reference: str, after: str, limit: int) -> tuple[list[Charge], str]:
        return [], ""

    async def by_key(self, key: str) -> list[Charge]:
        return []


def processor_at(clock: ManualClock, store: NoStore) -> CardProcessor:
    work = Work(
        Batcher("charges", store.charge),
        Batcher("refunds", store.refund),
        Batcher("captures and voids", store.end),
        Batcher("reversals", store.reverse),
    )
    return CardProcessor(work, store, clock, 1.5)


def wanted(card: str, key: str = "k") -> ChargeRequest:
    return ChargeRequest(key, key, 4900, "EUR", card)


async def test_a_slow_card_answers_when_its_time_has_come() -> None:
    clock, store = ManualClock(), NoStore()
    processor = processor_at(clock, store)
    async with asyncio.TaskGroup() as group:
        slow = group.create_task(processor.charge(wanted("tok_slow")))
        assert await processor.charge(wanted("tok_ok", "fast")) is not None
        clock.advance(1.4)
        assert await processor.charge(wanted("tok_ok", "fast too")) is not None
        assert store.charged == ["fast", "fast too"]
        clock.advance(0.2)
    assert slow.result() is not None
    assert store.charged[-1] == "k"


async def test_whoever_repeats_a_slow_charge_need_not_wait_again() -> None:
    clock = ManualClock()
    processor = processor_at(clock, NoStore())
    async with asyncio.TaskGroup() as group:
        group.create_task(processor.charge(wanted("tok_slow")))
        await asyncio.sleep(0)
        assert await processor.charge(wanted("tok_slow")) is not None
        clock.advance(1.5)


async def test_the_memory_of_tries_has_an_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "TRIES_MAX", 2)
    processor = processor_at(ManualClock(), NoStore())
    for key in ("k1", "k2", "k3"):
        with pytest.raises(Overloaded):
            await processor.charge(wanted("tok_rate_limited", key))
    # k3 is at its second try, k1 at its first again: after one more each, one is let through.
    for _ in range(FAILING_TRIES - 1):
        for key in ("k3", "k1"):
            with pytest.raises(Overloaded):
                await processor.charge(wanted("tok_rate_limited", key))
    assert await processor.charge(wanted("tok_rate_limited", "k3")) is not None
    with pytest.raises(Overloaded):
        await processor.charge(wanted("tok_rate_limited", "k1"))
