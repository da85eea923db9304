"""The rule that a response cannot start inside the block of `service.transaction()`. See G13.

By default, FastAPI ends a dependency with `yield` after it has sent the response. If that dependency
had a transaction open, a client would get 200 for a write whose commit can still fail.

A block in a task that runs beside the response, such as the producer of a stream, is allowed.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from fastapi.applications import FastAPI
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from dockyard.auth.declarations import iter_endpoints
from dockyard.db.transaction_guard import (
    TransactionGuard,
    forbid_inside_transaction,
    is_inside_handler,
)

END_THE_BLOCK = (
    "its commit could still fail, so end the block of `service.transaction()` first;"
    ' if a dependency yields it, write `Depends(..., scope="function")`'
)
# By the type of an ASGI message that starts a response: what it does, and the remedy.
RESPONSE_STARTS = {
    "http.response.start": ("start the response", END_THE_BLOCK),
    "websocket.http.response.start": ("start the response", END_THE_BLOCK),
    "websocket.accept": (
        "accept a WebSocket",
        "nothing would commit until it closes, so open `service.transaction()` for each message",
    ),
}

# The open blocks of one request, each with the task that has entered it.
_OpenBlocks = dict[TransactionGuard, "asyncio.Task[Any] | None"]

_open_blocks: ContextVar[_OpenBlocks | None] = ContextVar("open blocks", default=None)


def forbid_early_responses(app: FastAPI) -> None:
    """Apply the rule to the routes of an application, and of the applications that are mounted in it.

    The check must run in the route's own task, which has the transaction. So it goes around each
    router, inside all middleware: `@app.middleware("http")` sends the response from another task.
    """
    if not isinstance(app.router.middleware_stack, _EarlyResponseMiddleware):
        app.router.middleware_stack = _EarlyResponseMiddleware(app.router.middleware_stack)

    for endpoint in iter_endpoints(app):
        mounted = endpoint.mounted_app
        # By convention, middleware such as `CORSMiddleware(app)` keeps its application in `app`.
        while hasattr(mounted, "app") and not isinstance(mounted, FastAPI):
            mounted = mounted.app
        if isinstance(mounted, FastAPI):
            forbid_early_responses(mounted)


@contextmanager
def tracking_block(guard: TransactionGuard) -> Iterator[None]:
    """Note that the current request, if there is one, has the block of a transaction open."""
    blocks = _open_blocks.get()
    if blocks is None:
        blocks = {}

    blocks[guard] = asyncio.current_task()
    try:
        yield
    finally:
        del blocks[guard]


@dataclass
class _EarlyResponseMiddleware:
    app: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        blocks: _OpenBlocks = {}

        async def check_and_send(message: Message) -> None:
            if message["type"] in RESPONSE_STARTS:
                _forbid_open_blocks(blocks, *RESPONSE_STARTS[message["type"]])
            await send(message)

        token = _open_blocks.set(blocks)
        try:
            await self.app(scope, receive, check_and_send)
        finally:
            _open_blocks.reset(token)


def _forbid_open_blocks(blocks: _OpenBlocks, attempt: str, remedy: str) -> None:
    # A handler has no response of its own, but may call an application in this process.
    if not is_inside_handler():
        forbid_inside_transaction(attempt, remedy)

    # A dependency's block outlasts its task if a route class runs the route with `asyncio.wait_for`.
    for guard, task in blocks.items():
        if task is not None and task.done():
            guard.forbid(attempt, remedy)
