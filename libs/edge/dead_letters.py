"""Messages that a service has read and not applied yet, as its operators see them, and what they may do."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from libs.kernel.errors import InvalidRequestError
from libs.kernel.field_constraints import validate_field

PARKED, WAITING = "dead-lettered", "deferred"
# They are counted up in 64 bits.
ID_DIGITS_MAX = 18


@dataclass(frozen=True, slots=True)
class DeferredMessage:
    """`state` is parked when it waits for an operator, waiting when it is tried again or waits behind another one."""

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
class MessageAction:
    """What an operator did to a message: to retry it, or to skip it on a proof."""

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
class AuditInfo:
    """Who does it, why, and what shows that nothing is lost by it. Raises Invalid for one that says too little."""

    operator: str
    justification: str
    evidence: str = ""

    def __post_init__(self) -> None:
        validate_field("operator", self.operator)
        validate_field("justification", self.justification)
        if self.evidence:
            validate_field("evidence", self.evidence)


class DeadLetterAdmin(Protocol):
    async def list_messages(self, state: str, limit: int, after: str) -> Sequence[DeferredMessage]:
        """Messages in this state, or in any for "", in the order in which they were set aside."""
        ...

    async def retry(self, message_id: str, audit_info: AuditInfo) -> MessageAction:
        """Lets a parked message try again. Raises NotFound for one that is not parked."""
        ...

    async def skip(self, message_id: str, audit_info: AuditInfo) -> MessageAction:
        """Gives a parked message up for good. Raises NotFound for one that is not parked, Invalid without a proof."""
        ...

    async def list_actions(self, limit: int, before: str) -> Sequence[MessageAction]:
        """What operators did, newest first."""
        ...


def is_numeric_id(text: str) -> bool:
    """Whether it may be the id of a message, or of an action."""
    return text.isascii() and text.isdecimal() and len(text) <= ID_DIGITS_MAX


def validate_state(state: str) -> str:
    """Raises Invalid."""
    if state not in {"", PARKED, WAITING}:
        raise InvalidRequestError(f"state is {PARKED}, {WAITING} or empty, not {state[:40]!r}")
    return state
