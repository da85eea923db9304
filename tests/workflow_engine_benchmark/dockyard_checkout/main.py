"""The checkout as a Dockyard saga, on the public API. Requests are deduplicated by their `Idempotency-Key` header."""

import os
from dataclasses import dataclass

from fastapi import Security

from dockyard import IdempotencyKey, RejectedError, Saga, SagaRun, Service, Transaction, anonymous
from tests.workflow_engine_benchmark.checkout_steps import CONFIRMED, GROUP_COMMIT, REJECTED, CheckoutSteps

WAIT_TIMEOUT_SECONDS = 30
STATUS_BY_SAGA_STATE = {"completed": CONFIRMED, "compensated": REJECTED}


@dataclass(frozen=True)
class Order:
    number: int


@dataclass(frozen=True)
class Started:
    saga_id: str


service = Service("checkout")
checkout = Saga("checkout", input=Order)
steps = CheckoutSteps()


@checkout.external(idempotent=True)
async def reserve(run: SagaRun[Order]) -> None:
    await steps.run("reserve", run.input.number)


@reserve.compensate
async def release(run: SagaRun[Order]) -> None:
    await steps.run("release", run.input.number)


@checkout.external(idempotent=True)
async def authorize(run: SagaRun[Order]) -> None:
    await steps.run("authorize", run.input.number)


@authorize.compensate
async def void(run: SagaRun[Order]) -> None:
    await steps.run("void", run.input.number)


@checkout.external(idempotent=True, compensate=False)
async def ship(run: SagaRun[Order]) -> None:
    if not await steps.run("ship", run.input.number):
        raise RejectedError("the carrier rejected the shipment", code="shipment-rejected", is_stored=True)


@checkout.external(idempotent=True, compensate=False)
async def confirm(run: SagaRun[Order]) -> None:
    await steps.run("confirm", run.input.number)


sagas = service.coordinator(checkout)


# All steps are external, so this command is the only handler whose transactions can be shared.
@service.command(group_commit=bool(os.environ.get(GROUP_COMMIT)))
async def start_checkout(tx: Transaction, order: Order) -> Started:
    saga_id = tx.new_id("checkout")
    sagas.start(tx, checkout, saga_id, order)
    return Started(saga_id)


# The other engines authenticate no request, and the benchmark compares the same work.
@service.app.post("/orders", dependencies=[Security(anonymous)])
async def place_order(order: Order, key: IdempotencyKey) -> str:
    started = await start_checkout(order, key=key)
    status = await sagas.wait(started.saga_id, WAIT_TIMEOUT_SECONDS)
    return STATUS_BY_SAGA_STATE[status.state]
