"""The data types for inspecting, retrying and skipping a service's dead letters (failed broker messages).

A deferred message has been consumed but not yet applied. A dead letter is a deferred message that is no longer retried
automatically and needs an operator. See docs/patterns.md.
"""

from dataclasses import dataclass
from datetime import datetime

from dockyard.errors import InvalidRequestError

DEAD_LETTERED, DEFERRED = "dead-lettered", "deferred"


@dataclass(frozen=True, slots=True)
class DeferredMessage:
    """A broker message that a consumer has received but not yet applied, as listed for operators.

    Attributes:
        subject: The ordering key. Messages with the same subject are applied in order.
        state: "dead-lettered" if the message needs an operator. "deferred" if it will be retried or is queued behind
            another message.
        error: The error of the last failed attempt.
        failures: The number of failed attempts.
        since: The time at which the message was deferred.
    """

    message_id: str
    consumer_group: str
    subject: str
    type: str
    event_id: str
    state: str
    error: str
    failures: int
    since: datetime
    age_seconds: float


@dataclass(frozen=True, slots=True)
class DeadLetterAuditEntry:
    """An audit log entry that records an operator's retry or skip of a dead letter."""

    action_id: str
    action_type: str
    message_id: str
    consumer_group: str
    subject: str
    type: str
    operator: str
    justification: str
    evidence: str
    at: datetime


@dataclass(frozen=True, slots=True)
class OperatorAuditInfo:
    """The operator's name, justification and evidence for the audit log when a dead letter is retried or skipped.

    The evidence shows that skipping the message loses nothing. A retry needs none.
    """

    operator: str
    justification: str
    evidence: str = ""


def validate_state(state: str) -> str:
    """Validate the `state` filter of a request to list unapplied broker messages, and return it unchanged.

    Raises:
        InvalidRequestError: If the filter is not "dead-lettered", "deferred" or empty.
    """
    if state not in {"", DEAD_LETTERED, DEFERRED}:
        raise InvalidRequestError(f"state must be {DEAD_LETTERED}, {DEFERRED} or empty, not {state[:40]!r}")
    return state
