"""Tests of the order application service, which handles requests for both the REST and the gRPC API."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Any

import pytest

from dockyard.errors import DockyardError, UnavailableError
from dockyard.resilience.admission import AdmissionController
from dockyard.runtime.batching import Batcher
from dockyard.runtime.clock import IdGenerator
from order.adapters.order_subscriptions import OrderSubscriptionRegistry
from order.application import OrderApplicationService, PlaceOrderInput, WriteRequestOptions
from order.domain import Address, OrderLine, OrderStatus, fold, place
from order.handlers import OrderCommand, OrderWriteResult, PlaceOrderRequest
from shop.money import Money
from tests.card_encryption_keys import ENCRYPTOR
from tests.fakes.manual_clock import ManualClock
from tests.waiting import WAIT_TIMEOUT_SECONDS

ORDER_INPUT = PlaceOrderInput(
    "ada", (OrderLine("lamp", 1),), "tok_ok", Address("Ada", "Quay 1", "Hamburg", "20457", "DE"), "tcc"
)


class StubCatalogueLoader:
    """A stub for the order service's product catalogue loader, which treats every product as already loaded."""

    async def ensure_loaded(self, skus: Collection[str]) -> None:
        return


async def test_duplicate_of_an_in_progress_request_is_rejected_immediately() -> None:
    started, release = asyncio.Event(), asyncio.Event()
    handled: list[str] = []

    async def blocking_handler(
        items: Sequence[PlaceOrderRequest | OrderCommand],
    ) -> Sequence[OrderWriteResult | DockyardError]:
        handled.extend(type(item).__name__ for item in items)
        started.set()
        await release.wait()
        return [UnavailableError("stopped")] * len(items)

    application = make_application(blocking_handler)
    options = WriteRequestOptions("k", b"request")
    async with asyncio.TaskGroup() as group:
        first = group.create_task(place_error_code(application, options))
        await started.wait()
        duplicate = group.create_task(place_error_code(application, options))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
        assert duplicate.done(), "the duplicate must not wait for the first request"
        assert (
            await place_error_code(application, WriteRequestOptions("k", b"other request")) == "idempotency-key-reused"
        )
        release.set()
    assert (first.result(), duplicate.result(), handled) == (
        "unavailable",
        "request-in-progress",
        ["PlaceOrderRequest"],
    )


async def test_request_cancelled_while_queued_releases_its_slot() -> None:
    started, release = asyncio.Event(), asyncio.Event()

    async def blocking_handler(items: Sequence[PlaceOrderRequest]) -> Sequence[OrderWriteResult | DockyardError]:
        started.set()
        await release.wait()
        return [UnavailableError("stopped")] * len(items)

    application = make_application(blocking_handler)
    slots = application._admission.in_flight
    async with asyncio.TaskGroup() as group:
        group.create_task(place_error_code(application, WriteRequestOptions("first", b"")))
        await started.wait()
        cancelled_request = group.create_task(place_error_code(application, WriteRequestOptions("second", b"")))
        for _ in range(10):
            await asyncio.sleep(0)
        assert len(slots) == 2
        cancelled_request.cancel()
        release.set()
    await application._place_batcher.drain()
    assert not slots


async def test_wait_timeout_returns_last_known_order_if_the_database_hangs() -> None:
    class HangingOrderQueries:
        async def load(self, order_id: str) -> None:
            await asyncio.Event().wait()

    async def accepting_handler(items: Sequence[PlaceOrderRequest]) -> Sequence[OrderWriteResult | DockyardError]:
        return [OrderWriteResult(fold(place(item.command, {"lamp": Money(1, "EUR")}))) for item in items]

    async with asyncio.timeout(WAIT_TIMEOUT_SECONDS):
        placed = await make_application(accepting_handler, HangingOrderQueries()).place(
            ORDER_INPUT, WriteRequestOptions("k", b"request", wait_seconds=0.01)
        )
    assert placed.order.status is OrderStatus.PENDING


def make_application(handle: Callable[[Sequence[Any]], Awaitable[Any]], queries: Any = None) -> OrderApplicationService:
    batcher: Batcher[Any, OrderWriteResult] = Batcher("test", handle)
    clock = ManualClock()
    admission = AdmissionController("orders", capacity=10, latency_seconds_max=60, clock=clock)
    return OrderApplicationService(
        batcher,
        batcher,
        queries,
        StubCatalogueLoader(),
        OrderSubscriptionRegistry(),
        clock,
        IdGenerator(clock),
        ENCRYPTOR,
        admission,
    )


async def place_error_code(application: OrderApplicationService, options: WriteRequestOptions) -> str:
    with pytest.raises(DockyardError) as error:
        await application.place(ORDER_INPUT, options)
    return error.value.code
