"""What the processes of one service tell each other through their database: hints, which may be lost.

Whoever is told looks for himself: what is true stands in the tables. PostgreSQL's NOTIFY locks out every other one for
the length of a commit, so it has transactions of its own, and one carries many words.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable

from sqlalchemy import text

from libs.kernel.errors import UnavailableError
from libs.runtime.clock import Clock, IdGenerator
from libs.runtime.database import Database
from libs.runtime.sql import text_arrays
from libs.telemetry.logs import get_logger

NOTIFY = text("SELECT pg_notify(:channel, words) FROM unnest(:messages) AS message (words)").bindparams(
    *text_arrays("messages")
)
# PostgreSQL's payloads are shorter than 8,000 bytes.
PAYLOAD_LENGTH_MAX = 7_000
# More are not kept while the database is away: a hint that is late is none.
PENDING_TOKENS_MAX = 10_000
RECONNECT_DELAY_SECONDS = 1.0

log = get_logger(__name__)


class NotificationChannel:
    """Words without spaces, such as ids; `run` until cancelled. Each process hears all others."""

    def __init__(
        self, database: Database, channel: str, on_tokens: Callable[[Collection[str]], None], clock: Clock
    ) -> None:
        """`database` needs two connections: one hears all the time."""
        self._database = database
        self._channel = channel
        self._on_tokens = on_tokens
        self._clock = clock
        # What is said begins with who says it.
        self._sender_id = IdGenerator(clock).new("by")
        self._pending_tokens: dict[str, None] = {}
        self._wakeup = asyncio.Event()

    def notify(self, tokens: Iterable[str]) -> None:
        """Soon, and together with what others say meanwhile."""
        self._pending_tokens.update(dict.fromkeys(tokens))
        if self._pending_tokens:
            self._wakeup.set()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(self._listen_forever())
            group.create_task(self._send_forever())

    async def _listen_forever(self) -> None:
        while True:
            try:
                async with self._database.read() as connection:
                    await connection.listen(self._channel, self._on_payload)
            except UnavailableError as error:
                log.info("other processes are not heard", extra={"channel": self._channel, "error": error.message})
            await self._clock.sleep(RECONNECT_DELAY_SECONDS)

    def _on_payload(self, payload: str) -> None:
        sender_id, *tokens = payload.split()
        if sender_id != self._sender_id:
            self._on_tokens(tokens)

    async def _send_forever(self) -> None:
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            payloads, self._pending_tokens = (
                pack_payloads(self._sender_id, list(self._pending_tokens)[-PENDING_TOKENS_MAX:]),
                {},
            )
            try:
                async with self._database.read() as connection:
                    await connection.execute(NOTIFY, {"channel": self._channel, "messages": payloads})
            except UnavailableError as error:
                log.info("other processes are not told", extra={"channel": self._channel, "error": error.message})


def pack_payloads(sender_id: str, tokens: Iterable[str]) -> list[str]:
    """As few as hold them all, each beginning with the name."""
    payloads: list[str] = []
    for token in tokens:
        if payloads and len(payloads[-1]) + len(token) < PAYLOAD_LENGTH_MAX:
            payloads[-1] += f" {token}"
        else:
            payloads.append(f"{sender_id} {token}")
    return payloads
