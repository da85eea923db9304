"""A stand-in for the service `psp` that shows what the gateway passes on. It runs in that service's container."""

import asyncio
import os
from collections.abc import AsyncIterator
from typing import Any

import uvicorn
from fastapi import FastAPI, Request
from fastapi.responses import StreamingResponse

app = FastAPI()
last_event = asyncio.Event()


@app.get("/readyz")
async def report_ready() -> None:
    pass


@app.post("/echo")
async def echo(request: Request) -> dict[str, Any]:
    client, body = request.client and request.client.host, await request.body()
    return {
        "client": client,
        "url": str(request.url),
        "headers": dict(request.headers),
        "bytes": len(body),
    }


@app.get("/events")
async def stream_events() -> StreamingResponse:
    async def events() -> AsyncIterator[str]:
        yield "data: first\n\n"
        await last_event.wait()
        yield "data: last\n\n"

    return StreamingResponse(events(), media_type="text/event-stream")


@app.post("/events")
async def send_last_event() -> None:
    last_event.set()


@app.post("/crash")
async def crash() -> None:
    os._exit(1)


if __name__ == "__main__":
    uvicorn.run(
        app,
        host=os.environ["DOCKYARD_PSP_HOST"],
        port=int(os.environ["DOCKYARD_PSP_HTTP_PORT"]),
        forwarded_allow_ips=os.environ["DOCKYARD_PSP_FORWARDED_ALLOW_IPS"],
        # No limit on headers, so that only the gateway can reject them.
        http="httptools",
    )
