"""A minimal hand-written checkout saga to benchmark against: one commit per step, and no crash recovery."""

from tests.workflow_engine_benchmark.checkout_steps import CheckoutSteps, asgi_app, checkout

TABLE = "CREATE TABLE sagas (order_id int PRIMARY KEY, step text NOT NULL) WITH (fillfactor = 60)"
INSERT, UPDATE = "INSERT INTO sagas VALUES ($1, '')", "UPDATE sagas SET step = $2 WHERE order_id = $1"

steps = CheckoutSteps()


async def place(number: int) -> str:
    async def do(step: str) -> None:
        await steps.do(step, number)
        await steps.execute("order", UPDATE, number, step)

    await steps.execute("order", INSERT, number)
    return await checkout(number, do)


app = asgi_app(place)
