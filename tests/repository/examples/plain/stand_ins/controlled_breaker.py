"""The application of `circuit_breaker.py`, in which only a test ends the breaker's pause."""

import circuit_breaker
from circuit_breaker import app, breaker

NEVER_SECONDS = 3600

circuit_breaker.TIMEOUT_SECONDS = NEVER_SECONDS
breaker.reset_timeout = NEVER_SECONDS


@app.get("/breaker")
async def get_state() -> str:
    return breaker.current_state


@app.delete("/breaker/pause")
async def end_pause() -> None:
    breaker.reset_timeout = 0
