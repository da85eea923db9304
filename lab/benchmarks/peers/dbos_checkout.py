"""The checkout as a DBOS workflow. DBOS deduplicates requests by the workflow id."""

import os

from dbos import DBOS, SetWorkflowID

from lab.benchmarks.peers.checkout_steps import ENGINE_DATABASE, asgi_app, checkout
from lab.benchmarks.peers.steps_client import RemoteSteps

steps = RemoteSteps()


@DBOS.step(retries_allowed=True, max_attempts=10)
async def run_step(step: str, number: int) -> bool:
    return await steps.run(step, number)


@DBOS.workflow()
async def workflow(number: int) -> str:
    return await checkout(lambda step: run_step(step, number))


async def place(number: int) -> str:
    with SetWorkflowID(f"order-{number}"):
        return str(await workflow(number))


DBOS(
    config={
        "name": "orders",
        "system_database_url": os.environ[ENGINE_DATABASE],
        "log_level": "ERROR",
        "db_engine_kwargs": {"pool_pre_ping": False},
    }
)
DBOS.launch()
app = asgi_app(place)
