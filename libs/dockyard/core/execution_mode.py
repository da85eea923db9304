"""The execution modes of an action."""

from enum import StrEnum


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
