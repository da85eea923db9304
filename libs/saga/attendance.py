"""Tells a participant that is away from one that fails this transaction alone.

Silence tells nothing by itself: others may have been answered meanwhile. So a try without an answer is held against its
transaction only when the same step of another one was answered since it began.
"""

from libs.kernel.errors import DockyardError, Refused, Unavailable
from libs.saga.entries import FaultKind

# What an error is called when no word of the participant's own came back.
SILENCE = frozenset({"timeout", "grpc-deadline-exceeded", "grpc-unavailable", "grpc-cancelled", "stream-lost"})


class Attendance:
    """When each call was last answered, by anybody and for whichever transaction."""

    def __init__(self) -> None:
        self._answered: dict[str, float] = {}

    def answered(self, call: str, now: float) -> None:
        """`now` is of a clock that never goes back."""
        self._answered[call] = now

    def fault(self, call: str, error: DockyardError, began: float) -> FaultKind:
        """What a try of this call leaves that began then and ended in this error."""
        if isinstance(error, Unavailable):
            return FaultKind.UNAVAILABLE
        if error.code in SILENCE:
            others_were_answered = self._answered.get(call, began) > began
            return FaultKind.IN_DOUBT if others_were_answered else FaultKind.NO_RESPONSE
        # Whoever says when to come back is still at it, or waits for somebody else.
        return (
            FaultKind.NO_RESPONSE
            if error.retry_after_seconds and not isinstance(error, Refused)
            else FaultKind.IN_DOUBT
        )
