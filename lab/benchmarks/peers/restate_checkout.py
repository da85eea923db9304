"""The checkout as a Restate handler. Restate deduplicates requests by their `Idempotency-Key` header."""

import restate

from lab.benchmarks.peers.checkout_steps import checkout
from lab.benchmarks.peers.steps_client import RemoteSteps

steps = RemoteSteps()
orders = restate.Service("orders")


# Restate retries a step that fails.
@orders.handler()
async def place(context: restate.Context, order: dict[str, int]) -> str:
    return await checkout(
        lambda step: context.run_typed(step, steps.run, step=step, number=order["number"])
    )


app = restate.app([orders])
