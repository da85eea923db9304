"""A test hook that adds a plain OpenTelemetry span and an httpx call to a participant's command handler.

Python imports this module at start-up if its directory is on `PYTHONPATH`.
"""

import os
from typing import Any

import httpx
from opentelemetry import trace
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor

from dockyard.participant.idempotent_batch_handler import IdempotentBatchHandler

HTTPXClientInstrumentor().instrument()
_execute = IdempotentBatchHandler.execute_no_wait


async def execute_with_a_span(self: Any, commands: Any) -> Any:
    with trace.get_tracer("application").start_as_current_span("check the address"):
        async with httpx.AsyncClient(trust_env=False, timeout=60) as client:
            await client.get(f"http://127.0.0.1:{os.environ['DOCKYARD_SHIPPING_HTTP_PORT']}/v1/carriers")
    return await _execute(self, commands)


IdempotentBatchHandler.execute_no_wait = execute_with_a_span  # type: ignore[method-assign]
