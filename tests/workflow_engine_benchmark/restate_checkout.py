"""A checkout written as a handler for the Restate workflow engine, to benchmark against Dockyard."""

import restate

from tests.workflow_engine_benchmark.checkout_steps import CheckoutSteps, checkout

steps = CheckoutSteps()
orders = restate.Service("orders")


@orders.handler()
async def place(context: restate.Context, number: int) -> str:
    return await checkout(number, lambda step: context.run_typed(step, steps.do, step=step, number=number))


app = restate.app([orders])
