"""The payment service of `idempotency.py`, behind a network that fails for certain cards.

- `lost`: the charge commits, and the client gets 504.
- `late`: the first charge gets 504 and waits for `POST /release`. A retry is declined.
- `stuck`: the first charge commits, and its response waits for `POST /release`. A retry gets 504.
"""

import asyncio
from collections.abc import Awaitable, Callable

from fastapi import Request, Response

from idempotency import Charge, Json, app, charge_card

__all__ = ["app"]

delayed: dict[str, Charge] = {}
stuck_keys: set[str] = set()
released = asyncio.Event()


@app.middleware("http")
async def disturb(request: Request, serve: Callable[[Request], Awaitable[Response]]) -> Response:
    if request.url.path != "/charges":
        return await serve(request)

    key = request.headers["Idempotency-Key"]
    charge = Charge.model_validate_json(await request.body())
    if charge.card == "late":
        status = 409 if key in delayed else 504
        delayed[key] = charge
        return Response(status_code=status)

    response = await serve(request)
    if charge.card == "lost" or key in stuck_keys:
        return Response(status_code=504)

    if charge.card == "stuck":
        stuck_keys.add(key)
        await released.wait()
    return response


@app.post("/release")
async def release() -> list[Json]:
    released.set()
    return [await charge_card(charge, key) for key, charge in delayed.items()]
