"""Functions that park, list and repair the calls of the visas service."""

from typing import Any

import httpx

from dockyard.participant import ManualActionRequiredError
from tests.framework.participant.visas_replica import Replica
from tests.support.running_service import RunningService

REFUSED = ManualActionRequiredError("403")
ATTEMPTS = 5


async def list_calls(running: RunningService, state: str = "dead-lettered") -> list[dict[str, Any]]:
    return list(
        (await running.admin_http.get("/v1/messages", params={"state": state})).json()["messages"]
    )


async def repair(running: RunningService, action: str, **fields: Any) -> httpx.Response:
    """Apply an operator's action to the only parked call."""
    (call,) = await list_calls(running)
    body = {
        "justification": "ticket 7",
        **({} if action == "retry" else {"evidence": "the statement"}),
        **fields,
    }
    return await running.admin_http.post(f"/v1/messages/{call['message_id']}/{action}", json=body)


async def run_dry(running: RunningService, action: str) -> httpx.Response:
    """Check an operator's action on the only parked call."""
    (call,) = await list_calls(running)
    path = f"/v1/messages/{call['message_id']}/dry-run"
    return await running.admin_http.post(path, json={"action": action})


async def keep_failing(
    visas: Replica, error: Exception, attempts: int = ATTEMPTS, seconds: float = 400
) -> None:
    for _ in range(attempts):
        visas.consulate.errors_before.append(error)
        await visas.advance(seconds)
        await visas.apply.recover()
    visas.consulate.errors_before.clear()
