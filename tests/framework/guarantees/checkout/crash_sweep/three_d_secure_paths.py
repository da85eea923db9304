"""The paths of an order through 3-D Secure, and the crash points on each."""

from collections.abc import Iterator
from typing import NamedTuple

from tests.framework.guarantees.checkout import confirmations as paths
from tests.framework.guarantees.checkout.confirmations import WAITING_MODES, Outcome


class Path(NamedTuple):
    """A path through 3-D Secure, and how many commits and provider calls the payment service makes on it.

    Attributes:
        act: What the customer does once the order waits.
        crashes_first: True if the crash is armed before the order is placed, and not just before the customer acts.
        saga_points: The failpoints of the orchestrated checkout, in which `{}` stands for "before" and "after".
    """

    card: str
    act: str
    outcome: Outcome
    crashes_first: bool
    commits: int
    calls: int
    saga_points: tuple[str, ...]


SUSPEND, WAKE, DECIDE = (
    "saga.{}-write:Suspended",
    "saga.{}-write:WokeUp",
    "saga.{}-write:UndoDecided",
)
CHARGE, UNDO = "saga.{}-call:charge.do", "saga.{}-call:charge.undo"
PATHS = {
    "asked": Path("tok_3ds", "confirm", paths.PAID, True, 2, 1, (CHARGE, SUSPEND)),
    "confirmed": Path("tok_3ds", "confirm", paths.PAID, False, 2, 1, (WAKE, CHARGE)),
    "cancelled": Path("tok_3ds", "cancel", paths.CANCELLED, False, 2, 2, (DECIDE, UNDO)),
    "cancelled-too-late": Path(
        "tok_3ds:race:never", "cancel", paths.CANCELLED_TOO_LATE, False, 4, 3, (UNDO,)
    ),
    # The paths above have the payment service's points.
    "timed-out": Path("tok_3ds:brief:race", "", paths.TOO_LATE, True, 0, 0, (WAKE, DECIDE, UNDO)),
}


def _list_points(mode: str, path: Path) -> Iterator[tuple[str, str]]:
    for when in ("before", "after"):
        for kind, count in (("commit", path.commits), ("call", path.calls)):
            for earlier in range(count):
                yield "payment", f"payment.{kind}.after," * earlier + f"payment.{kind}.{when}"
        if mode == "orchestrated":
            yield from (("order", point.format(when)) for point in path.saga_points)
        elif path.act:
            # The event `PaymentPending` follows `StockDeducted`.
            earlier_event = "consumer.after-commit:order-checkouts," * path.crashes_first
            yield "order", f"{earlier_event}consumer.{when}-commit:order-checkouts"


WAIT_CRASHES = [
    (mode, name, *point)
    for mode in WAITING_MODES
    for name in PATHS
    for point in _list_points(mode, PATHS[name])
]
