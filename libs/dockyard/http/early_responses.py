"""The rule that a response cannot start inside the block of `service.transaction()`. See G13.

By default, FastAPI ends a dependency with `yield` after it has sent the response. If that dependency
had a transaction open, a client would get 200 for a write whose commit can still fail.
"""

from dataclasses import dataclass

from fastapi import FastAPI
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from dockyard.db.transaction_guard import forbid_inside_transaction, is_inside_handler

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


def forbid_early_responses(app: FastAPI) -> None:
    """Apply the rule to an application's routes.

    The check must run in the route's own task, which has the transaction. So it goes around the
    router, inside all middleware: `@app.middleware("http")` sends the response from another task.
    """
    if not isinstance(app.router.middleware_stack, _EarlyResponseMiddleware):
        app.router.middleware_stack = _EarlyResponseMiddleware(app.router.middleware_stack)


@dataclass
class _EarlyResponseMiddleware:
    app: ASGIApp

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        async def check_and_send(message: Message) -> None:
            # A handler has no response of its own, but may call an application in this process.
            if message["type"] in RESPONSE_STARTS and not is_inside_handler():
                forbid_inside_transaction(*RESPONSE_STARTS[message["type"]])
            await send(message)

        await self.app(scope, receive, check_and_send)
