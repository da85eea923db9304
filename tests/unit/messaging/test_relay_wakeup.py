"""Tests of waking the outbox relay: immediately for urgent events, and after a short delay for all others."""

import asyncio
from typing import Any

import pytest

from dockyard.messaging import relay as relays
from dockyard.messaging.relay import OutboxRelay
from tests.fakes.manual_clock import ManualClock
from tests.waiting import WAIT_TIMEOUT_SECONDS


@pytest.fixture
def relay(monkeypatch: pytest.MonkeyPatch) -> OutboxRelay:
    monkeypatch.setattr(relays, "LAZY_WAKE_DELAY_SECONDS", 0.01)
    unused: Any = None
    return OutboxRelay(unused, unused, "trips", [], ManualClock())


async def test_lazy_wakeup_fires_after_a_delay(relay: OutboxRelay) -> None:
    relay.wake_lazily()
    relay.wake_lazily()
    assert not relay._wakeup.is_set()
    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        await relay._wakeup.wait()


async def test_immediate_wakeup_cancels_the_lazy_timer(relay: OutboxRelay) -> None:
    relay.wake_lazily()
    timer = relay._wake_timer
    relay.wake()
    assert relay._wakeup.is_set()
    assert timer is not None and timer.cancelled()
