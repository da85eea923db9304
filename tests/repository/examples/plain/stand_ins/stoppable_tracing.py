"""The order service of `tracing.py`, with a route that stops it as a deployment does."""

import signal

from tracing import app


@app.post("/stop")
async def stop() -> None:
    signal.raise_signal(signal.SIGTERM)
