"""A checkout written as a DBOS workflow, to benchmark against Dockyard. DBOS uses the order database."""

from dbos import DBOS, SetWorkflowID

from tests.workflow_engine_benchmark.checkout_steps import CheckoutSteps, asgi_app, checkout, database_urls

steps = CheckoutSteps()


@DBOS.step()
async def do(step: str, number: int) -> None:
    await steps.do(step, number)


@DBOS.workflow()
async def workflow(number: int) -> str:
    return await checkout(number, lambda step: do(step, number))


async def place(number: int) -> str:
    with SetWorkflowID(f"order-{number}"):
        return str(await workflow(number))


DBOS(
    config={
        "name": "orders",
        "system_database_url": database_urls()["order"],
        "log_level": "ERROR",
        "db_engine_kwargs": {"pool_pre_ping": False},
    }
)
DBOS.launch()
app = asgi_app(place)
