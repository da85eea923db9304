"""The execution modes of an action."""

from enum import StrEnum
from typing import NamedTuple


class ExecutionMode(StrEnum):
    """The ways in which a service can apply its part of a distributed transaction: at once, reserved or prepared.

    Attributes:
        IMMEDIATE: The action takes effect at once, as in a saga.
        RESERVE: The action creates a hold that is later confirmed or cancelled (TCC).
        PREPARE: The action stays in a prepared transaction until commit or rollback (two-phase commit).
    """

    IMMEDIATE = "immediate"
    RESERVE = "reserve"
    PREPARE = "prepare"


class UndoWords(NamedTuple):
    """The words that timelines, traces and the console use for undoing a step in one mode."""

    noun: str
    participle: str
    progressive: str


UNDO_WORDS = {
    ExecutionMode.IMMEDIATE: UndoWords("compensation", "compensated", "compensating"),
    ExecutionMode.RESERVE: UndoWords("cancellation", "cancelled", "cancelling"),
    ExecutionMode.PREPARE: UndoWords("rollback", "rolled back", "rolling back"),
}
