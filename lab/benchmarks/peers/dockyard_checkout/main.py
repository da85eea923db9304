"""The checkout as a Dockyard saga, on the public API. Requests are deduplicated by their `Idempotency-Key` header."""

import os
from dataclasses import dataclass

from fastapi import Security

from dockyard import ExternalCall, IdempotencyKey, RejectedError, Saga, SagaRun, Service, Transaction, anonymous
from lab.benchmarks.peers.checkout_steps import COMMAND, CONFIRMED, DIRECT, FORM, REJECTED, CheckoutSteps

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


async def run_step(name: str, order: Order) -> None:
    if not await steps.run(name, order.number):
        raise RejectedError("the carrier rejected the shipment", code="shipment-rejected")


def add_step(name: str, compensation: str = "") -> None:
    @checkout.external(name=name, compensate=bool(compensation))
    async def step(call: ExternalCall, run: SagaRun[Order]) -> None:
        await run_step(name, run.input)

    if compensation:

        @step.compensate
        async def undo(call: ExternalCall, run: SagaRun[Order], result: None) -> None:
            await run_step(compensation, run.input)


form = os.environ.get(FORM, DIRECT)
add_step("reserve", "release")
add_step("authorize", "void")
add_step("ship")
add_step("confirm")
sagas = service.coordinator(checkout)


@service.command()
async def start_checkout(tx: Transaction, order: Order) -> Started:
    saga_id = tx.new_id("checkout")
    sagas.start(tx, checkout, saga_id, order)
    return Started(saga_id)


# The other engines authenticate no request, and the benchmark compares the same work.
@service.app.post("/orders", dependencies=[Security(anonymous)])
async def place_order(order: Order, key: IdempotencyKey) -> str:
    if form == COMMAND:
        started = await start_checkout(order, key=key)
        status = await sagas.wait(started.saga_id, WAIT_TIMEOUT_SECONDS)
    else:
        status = await sagas.run(checkout, order, key=key, wait_seconds=WAIT_TIMEOUT_SECONDS)
    return STATUS_BY_SAGA_STATE[status.state]
