"""Orders for the tests of the plain saga and of TCC, which share a coordinator."""

from tests.repository.examples.plain.system import Process
from tests.support.waiting import until


async def place(
    order: Process, order_id: str, card: str = "visa", quantity: int = 1, sku: str = "lamp"
) -> None:
    body = {"sku": sku, "quantity": quantity, "card": card}
    response = await order.request_until_answered("PUT", f"/orders/{order_id}", json=body)
    assert response.status_code == 202


async def expire_claims(order: Process) -> None:
    """Make every running saga due, as if ten seconds had passed."""
    await order.database.rows("UPDATE sagas SET due_at = now() WHERE due_at > now()")


async def finish(order: Process, order_id: str) -> str:
    """Wait for a saga's final status, without waiting for any claim to expire."""

    async def read_status() -> str:
        (status,) = await order.database.column("SELECT status FROM sagas WHERE id = $1", order_id)
        return str(status)

    async def has_ended() -> bool:
        await expire_claims(order)
        return await read_status() != "running"

    await until(has_ended, interval_seconds=0.05)
    return await read_status()


async def read_log(order: Process, order_id: str) -> list[str]:
    sql = """
        SELECT concat(step, ' ', phase, ': ', outcome) FROM saga_log WHERE saga_id = $1 ORDER BY logged_at
    """
    return await order.database.column(sql, order_id)
