"""Classification of failed saga calls: a participant outage, or a failure specific to one transaction.

A missing response alone does not distinguish the two. It therefore counts as a failure of the transaction only if the
same step of another transaction got a response after the attempt began.
"""

from dockyard.errors import DockyardError, HandlerTimeoutError, RejectedError, UnavailableError
from dockyard.saga.log_entries import FaultKind

# The error codes that mean that no response came from the participant itself.
NO_RESPONSE_CODES = frozenset(
    {"timeout", "grpc-deadline-exceeded", "grpc-unavailable", "grpc-cancelled", "stream-lost"}
)


class FailureClassifier:
    """A classifier that distinguishes a participant outage from a failure of a single transaction.

    It tracks when each call, such as `reserve-room.do`, last got a response for any transaction.
    """

    def __init__(self) -> None:
        self._last_response_at: dict[str, float] = {}

    def record_response(self, call: str, now: float) -> None:
        """Record the time (monotonic seconds) at which a service last responded to a saga call.

        `classify` uses it to tell an outage from a timeout that affects only one transaction.
        """
        self._last_response_at[call] = now

    def classify(self, call: str, error: DockyardError, started_at: float) -> FaultKind:
        """Classify a failed saga call as unavailable (no effect), without a response, or in doubt.

        A timeout counts as in doubt if the same call of another transaction got a response after this attempt began at
        `started_at` (monotonic seconds).
        """
        if error.code == HandlerTimeoutError.default_code:  # The participant is up, and this call has failed.
            return FaultKind.IN_DOUBT
        if isinstance(error, UnavailableError):
            return FaultKind.UNAVAILABLE
        if error.code in NO_RESPONSE_CODES:
            responded_to_others = self._last_response_at.get(call, started_at) > started_at
            return FaultKind.IN_DOUBT if responded_to_others else FaultKind.NO_RESPONSE
        # A retry-after hint means that the participant is still working or is waiting for a dependency.
        return (
            FaultKind.NO_RESPONSE
            if error.retry_after_seconds and not isinstance(error, RejectedError)
            else FaultKind.IN_DOUBT
        )
