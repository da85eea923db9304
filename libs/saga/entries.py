"""The lines of a saga's log: what happened, in the past tense; their names and fields are stored, so they stay."""

from enum import StrEnum
from typing import Any

import msgspec

CANCEL_REQUESTED = "cancel-requested"


class FaultKind(StrEnum):
    """What a failed try leaves: whether it may have had its effect, and whether time alone may heal it.

    UNAVAILABLE: nothing happened, it may be asked again. NO_RESPONSE: it may have happened, nobody was there to say so,
    or it is still being worked on. IN_DOUBT: it may have happened, and who was asked fails this transaction.
    """

    UNAVAILABLE = "unavailable"
    NO_RESPONSE = "no-response"
    IN_DOUBT = "in-doubt"


class BaseEntry(msgspec.Struct, frozen=True, tag_field="type"):
    """Base class of saga log entries. Each subclass sets an explicit `tag`, which is stored as the entry's `type`."""

    @property
    def wire_name(self) -> str:
        """The name under which this entry is stored."""
        return str(self.__struct_config__.tag)


class Started(BaseEntry, frozen=True, tag="Started"):
    pass


class TakenOver(BaseEntry, frozen=True, tag="TakenOver"):
    """Another process carries on here: what was done after the line before is not known. Durable before it does.

    The name makes this line differ from a rival's in the same place, so that only one of them can write on.
    """

    replica: str


class StepDone(BaseEntry, frozen=True, tag="StepDone"):
    step: str
    result: Any = None


class StepRejected(BaseEntry, frozen=True, tag="StepRejected"):
    step: str
    code: str
    message: str


class StepFailed(BaseEntry, frozen=True, tag="StepFailed"):
    """A try of a do that got no answer; it may be tried again.

    `awaits_recovery`: if nobody was there, the saga has time to wait for them, and this does not count as a try.
    """

    step: str
    attempt: int
    kind: FaultKind
    message: str
    awaits_recovery: bool = False


class PivotDecided(BaseEntry, frozen=True, tag="PivotDecided"):
    """From here on the pivot may have been sent. Durable before it is."""

    step: str


class UndoDecided(BaseEntry, frozen=True, tag="UndoDecided"):
    """From here on nothing is done any more, only undone. Durable before the first undo is sent."""

    step: str
    code: str
    message: str


class UndoDone(BaseEntry, frozen=True, tag="UndoDone"):
    step: str
    result: Any = None


class UndoFailed(BaseEntry, frozen=True, tag="UndoFailed"):
    step: str
    attempt: int
    message: str
    kind: FaultKind = FaultKind.IN_DOUBT


class CancelRequested(BaseEntry, frozen=True, tag="CancelRequested"):
    """Somebody wants the saga to go back; the code says who: its customer, or an operator."""

    reason: str
    code: str = CANCEL_REQUESTED


class Parked(BaseEntry, frozen=True, tag="Parked"):
    """Nobody goes on by himself: the reason says which step needs an operator."""

    reason: str


class Resumed(BaseEntry, frozen=True, tag="Resumed"):
    """An operator lets a parked saga try again."""

    operator: str
    justification: str


class Skipped(BaseEntry, frozen=True, tag="Skipped"):
    """An operator proves that a step of a parked saga was done, or undone if it goes back: it counts as that.

    Nothing is sent for it any more, and the saga goes on.
    """

    step: str
    operator: str
    justification: str
    evidence: str


class ForceClosed(BaseEntry, frozen=True, tag="ForceClosed"):
    """An operator ends a parked saga as it stands: nothing more is done, nothing is undone."""

    operator: str
    justification: str


class Ended(BaseEntry, frozen=True, tag="Ended"):
    outcome: str


AnyEntry = (
    Started
    | TakenOver
    | StepDone
    | StepRejected
    | StepFailed
    | PivotDecided
    | UndoDecided
    | UndoDone
    | UndoFailed
    | CancelRequested
    | Parked
    | Resumed
    | Skipped
    | ForceClosed
    | Ended
)
