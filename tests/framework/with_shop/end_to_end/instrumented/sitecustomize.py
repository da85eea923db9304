"""A test hook that adds a plain OpenTelemetry span and an httpx call to a participant's command handler.

Python imports this module at start-up if its directory is on `PYTHONPATH`. The call sends the access token in the file
that `TOKEN_FILE` names.
"""

import os
from pathlib import Path
from typing import Any

import httpx
from opentelemetry import trace
from opentelemetry.instrumentation.httpx import HTTPXClientInstrumentor

from dockyard import Service

HTTPXClientInstrumentor().instrument()
_declare_action = Service.action


def read_credentials() -> dict[str, str]:
    return {"Authorization": f"Bearer {Path(os.environ['TOKEN_FILE']).read_text()}"}


def declare_traced_action(service: Service, action: Any, **options: Any) -> Any:
    def decorate(handler: Any) -> Any:
        async def traced(tx: Any, request: Any) -> Any:
            with trace.get_tracer("application").start_as_current_span("check the address"):
                async with httpx.AsyncClient(
                    headers=read_credentials(), trust_env=False, timeout=60
                ) as client:
                    await client.get(
                        f"http://127.0.0.1:{os.environ['DOCKYARD_SHIPPING_HTTP_PORT']}/v1/carriers"
                    )
            return await handler(tx, request)

        return _declare_action(service, action, **options)(traced)

    return decorate


Service.action = declare_traced_action  # type: ignore[method-assign, assignment]
