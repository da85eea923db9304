"""The report of a running scenario, which the terminal and the playground each display in their own way."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal

from dockyard.clock import SystemClock

Tone = Literal["", "good", "warn", "bad"]


@dataclass(frozen=True, slots=True)
class Event:
    """One line of a scenario's report.

    Attributes:
        seconds: The time since the scenario started.
        bar: A quantity to draw as a bar, whose full length is 1.
        mark: One character that marks the event on a time axis.
        order_id: The order that the event concerns.
        command: A command that the user can run next.
    """

    seconds: float
    text: str
    tone: Tone = ""
    bar: float = 0.0
    mark: str = ""
    order_id: str = ""
    command: str = ""


@dataclass(slots=True)
class Audience:
    """The recorder of one scenario's report. A subclass displays it, or lets a user act.

    Attributes:
        orders: The ids of the orders to show side by side, by coordination mode.
    """

    events: list[Event] = field(default_factory=list)
    orders: dict[str, str] = field(default_factory=dict)
    started_at: float = field(default_factory=lambda: SystemClock().now().timestamp())

    def tell(self, text: str, tone: Tone = "", *, at: float | None = None, **fields: Any) -> None:
        """Report an event that happens now, or that a service recorded at the Unix time `at`. See `Event`."""
        seconds = (at or SystemClock().now().timestamp()) - self.started_at
        self.events.append(Event(max(seconds, 0), text, tone, **fields))
        self.display(self.events[-1])

    def display(self, event: Event) -> None:
        """Display an event as it happens."""

    def compare(self, columns: Mapping[str, Sequence[str]]) -> None:
        """Display lists side by side, under their headings."""

    def finish(self, *, keeps_orders: bool) -> None:
        """Display what needs all events."""

    def is_user_repairing(self) -> bool:
        """Return whether a user still wants to repair the parked order. If not, the scenario does."""
        return False
