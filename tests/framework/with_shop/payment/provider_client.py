"""The payment service's client of the provider, with a clock that never waits."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, cast

from dockyard import ServiceContext
from dockyard.resilience.call_policy import CallPolicy
from dockyard.resilience.circuit_breaker import BreakerConfig, CircuitBreaker
from dockyard.resilience.http_client import ResilientHttpClient
from payment.domain import derive_payment_id
from payment.provider import PaymentProvider
from payment.provider_client import create_client
from shop.kernel.v1.kernel_pb2 import Money
from shop.payment.v1.payment_pb2 import Charged
from tests.framework.with_shop.psp.api_harness import API_KEY
from tests.support.fakes.manual_clock import ManualClock
from tests.support.waiting import WAIT_TIMEOUT_SECONDS


class InstantSleepClock(ManualClock):
    """Fake clock that advances by the requested duration on `sleep` instead of waiting."""

    async def sleep(self, seconds: float) -> None:
        self.advance(seconds)
        await asyncio.sleep(0)


class ManualClockContext:
    """The part of a `ServiceContext` that creates an HTTP client, for the provider at `url`.

    Retries do not wait. The circuit breaker's clock is frozen, so its window and its open period never expire.
    """

    def __init__(self, url: str) -> None:
        self._url = url

    def http_client(
        self, peer: str, *, breaker: BreakerConfig, max_calls: int, **options: Any
    ) -> ResilientHttpClient:
        frozen_breaker = CircuitBreaker(peer, breaker, ManualClock())
        policy = CallPolicy(peer, InstantSleepClock(), breaker=frozen_breaker, max_calls=max_calls)
        return ResilientHttpClient(self._url, policy, **options)


def build_payment(
    transaction_id: str = "t1", amount: int = 4900, account_id: str = "ada", reference: str = ""
) -> Charged:
    return Charged(
        payment_id=derive_payment_id(transaction_id, "charge"),
        amount=Money(minor_units=amount, currency="EUR"),
        account_id=account_id,
        provider_reference=reference,
    )


@asynccontextmanager
async def open_provider(
    url: str, *, timeout_seconds: float = WAIT_TIMEOUT_SECONDS, max_in_flight: int = 8
) -> AsyncIterator[PaymentProvider]:
    context = cast("ServiceContext", ManualClockContext(url))
    client = create_client(
        context, api_key=API_KEY, timeout_seconds=timeout_seconds, max_calls=max_in_flight
    )
    async with client:
        yield PaymentProvider(client, API_KEY)


async def authorise_payment(provider: PaymentProvider, transaction_id: str = "t1") -> Charged:
    reference = await provider.charge(build_payment(transaction_id), "tok_ok", capture=False)
    return build_payment(transaction_id, reference=reference)
