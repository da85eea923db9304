"""Tests of the simulated payment provider, with an in-memory repository and a manual clock."""

import asyncio
from collections.abc import Sequence

import pytest

from dockyard.errors import OverloadedError
from dockyard.runtime.batching import Batcher
from psp.domain import (
    FAILING_ATTEMPTS,
    CaptureOrVoidRequest,
    Charge,
    ChargeRequest,
    Refund,
    RefundRequest,
    VoidByKeyRequest,
)
from psp.entrypoints import http
from psp.entrypoints.http import DatabaseWriteBatchers, SimulatedProvider
from tests.fakes.manual_clock import ManualClock


class FakeChargeRepository:
    def __init__(self) -> None:
        self.charged_keys: list[str] = []

    async def charge(self, requests: Sequence[ChargeRequest]) -> Sequence[Charge]:
        self.charged_keys += [request.key for request in requests]
        return [
            Charge("ch_1", request.key, request.reference, request.amount_minor, request.currency, 0)
            for request in requests
        ]

    async def refund(self, requests: Sequence[RefundRequest]) -> Sequence[Refund]:
        return [Refund(request.key, request.charge_id, request.amount_minor) for request in requests]

    async def capture_or_void(self, requests: Sequence[CaptureOrVoidRequest]) -> Sequence[Charge]:
        raise NotImplementedError

    async def reverse(self, requests: Sequence[VoidByKeyRequest]) -> Sequence[Charge]:
        raise NotImplementedError

    async def list_charges(self, reference: str, after: str, limit: int) -> tuple[list[Charge], str]:
        return [], ""

    async def find_by_key(self, key: str) -> list[Charge]:
        return []


def build_provider(clock: ManualClock, store: FakeChargeRepository) -> SimulatedProvider:
    batchers = DatabaseWriteBatchers(
        Batcher("charges", store.charge),
        Batcher("refunds", store.refund),
        Batcher("captures and voids", store.capture_or_void),
        Batcher("reversals", store.reverse),
    )
    return SimulatedProvider(batchers, store, clock, 1.5)


def charge_request(card: str, key: str = "k") -> ChargeRequest:
    return ChargeRequest(key, key, 4900, "EUR", card)


async def test_slow_card_responds_after_the_delay() -> None:
    clock, store = ManualClock(), FakeChargeRepository()
    provider = build_provider(clock, store)
    async with asyncio.TaskGroup() as group:
        slow_charge = group.create_task(provider.charge(charge_request("tok_slow")))
        assert await provider.charge(charge_request("tok_ok", "fast")) is not None
        clock.advance(1.4)
        assert await provider.charge(charge_request("tok_ok", "fast too")) is not None
        assert store.charged_keys == ["fast", "fast too"]
        clock.advance(0.2)
    assert slow_charge.result() is not None
    assert store.charged_keys[-1] == "k"


async def test_retry_of_a_slow_charge_is_not_delayed() -> None:
    clock = ManualClock()
    provider = build_provider(clock, FakeChargeRepository())
    async with asyncio.TaskGroup() as group:
        group.create_task(provider.charge(charge_request("tok_slow")))
        await asyncio.sleep(0)
        assert await provider.charge(charge_request("tok_slow")) is not None
        clock.advance(1.5)


async def test_attempt_counter_evicts_the_oldest_key(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(http, "TRACKED_KEYS_MAX", 2)
    provider = build_provider(ManualClock(), FakeChargeRepository())
    for key in ("k1", "k2", "k3"):
        with pytest.raises(OverloadedError):
            await provider.charge(charge_request("tok_rate_limited", key))
    # k1 was evicted, so its attempt count restarts and k3 stays one attempt ahead.
    for _ in range(FAILING_ATTEMPTS - 1):
        for key in ("k3", "k1"):
            with pytest.raises(OverloadedError):
                await provider.charge(charge_request("tok_rate_limited", key))
    assert await provider.charge(charge_request("tok_rate_limited", "k3")) is not None
    with pytest.raises(OverloadedError):
        await provider.charge(charge_request("tok_rate_limited", "k1"))
