"""A service whose only command is scheduled."""

import asyncio
from collections import defaultdict
from dataclasses import dataclass, field, replace
from datetime import timedelta

from sqlalchemy import text

from dockyard import RejectedError, Service, Transaction, UnavailableError
from dockyard.auth import current_caller
from dockyard.commands.command_handler import CommandHandler

SEED_SQL = ("CREATE TABLE sent (key text, note text)",)
INSERT_SENT = text("INSERT INTO sent VALUES (:key, :note)")


@dataclass(frozen=True)
class Reminder:
    note: str = ""
    repeats: int = 0


@dataclass
class Replica:
    """One replica. A handler whose note is "gated" sets `entered`, and then waits for `released`."""

    service: Service = field(default_factory=lambda: Service("reminders"))
    entered: asyncio.Event = field(default_factory=asyncio.Event)
    released: asyncio.Event = field(default_factory=asyncio.Event)
    calls: defaultdict[str, int] = field(default_factory=lambda: defaultdict(int))
    is_repaired: bool = False

    def __post_init__(self) -> None:
        self.remind: CommandHandler[Reminder, None] = self.service.command(
            name="remind", timeout_seconds=600
        )(self.send)
        self.hurry: CommandHandler[Reminder, None] = self.service.command(
            name="hurry", timeout_seconds=0.1
        )(self.send)
        self.other: CommandHandler[Reminder, None] = self.service.command(name="other")(self.send)

    async def send(self, tx: Transaction, reminder: Reminder) -> None:
        self.calls[tx.id] += 1
        await tx.connection.execute(INSERT_SENT, {"key": tx.id, "note": reminder.note})
        if reminder.repeats:
            tx.schedule(
                self.remind,
                replace(reminder, repeats=reminder.repeats - 1),
                after=timedelta(),
                key=tx.id,
            )
        match "" if self.is_repaired else reminder.note:
            case "gated":
                self.entered.set()
                await self.released.wait()
            case "rejected":
                raise RejectedError("the address is unknown", code="unknown-address")
            case "unavailable":
                raise UnavailableError("the mail server is down")
            case "broken":
                raise ValueError("a bug \0")
            case "needs a caller":
                current_caller()

    async def schedule(self, key: str, note: str = "", *, repeats: int = 0, days: int = 0) -> None:
        async with self.service.transaction() as tx:
            tx.schedule(self.remind, Reminder(note, repeats), after=timedelta(days=days), key=key)

    async def cancel(self, key: str) -> None:
        async with self.service.transaction() as tx:
            tx.cancel_timer(self.remind, key)
