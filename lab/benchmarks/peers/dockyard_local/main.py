"""The checkout as a Dockyard saga whose steps run in the coordinator's own process, as external steps.

`make costs` counts its work. It is not compared with the other engines.
"""

from dockyard import ExternalCall, RejectedError, Saga, SagaRun, Service
from lab.benchmarks.peers.checkout_steps import LocalSteps
from lab.benchmarks.peers.dockyard_contracts import Order, serve_checkout

service = Service("checkout")
checkout = Saga("checkout", input=Order)
steps = LocalSteps()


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


add_step("reserve", "release")
add_step("authorize", "void")
add_step("ship")
add_step("confirm")
serve_checkout(service, checkout)
