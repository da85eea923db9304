"""Tells a participant that is away from one that fails this transaction alone.

Silence tells nothing by itself: others may have been answered meanwhile. So a try without an answer is held against its
transaction only when the same step of another one was answered since it began.
"""

from libs.kernel.errors import DockyardError, RejectedError, UnavailableError
from libs.saga.entries import FaultKind

# What an error is called when no word of the participant's own came back.
NO_RESPONSE_CODES = frozenset(
    {"timeout", "grpc-deadline-exceeded", "grpc-unavailable", "grpc-cancelled", "stream-lost"}
)


class FailureClassifier:
    """When each call was last answered, by anybody and for whichever transaction."""

    def __init__(self) -> None:
        self._last_response_at: dict[str, float] = {}

    def record_response(self, call: str, now: float) -> None:
        """`now` is of a clock that never goes back."""
        self._last_response_at[call] = now

    def classify(self, call: str, error: DockyardError, started_at: float) -> FaultKind:
        """What a try of this call leaves that began then and ended in this error."""
        if isinstance(error, UnavailableError):
            return FaultKind.UNAVAILABLE
        if error.code in NO_RESPONSE_CODES:
            responded_to_others = self._last_response_at.get(call, started_at) > started_at
            return FaultKind.IN_DOUBT if responded_to_others else FaultKind.NO_RESPONSE
        # Whoever says when to come back is still at it, or waits for somebody else.
        return (
            FaultKind.NO_RESPONSE
            if error.retry_after_seconds and not isinstance(error, RejectedError)
            else FaultKind.IN_DOUBT
        )
