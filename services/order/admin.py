"""What operators see of transactions that have not ended, and what they may want done with them."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Protocol

from libs.kernel.errors import InvalidRequestError
from libs.saga import timeline
from libs.saga.definition import Saga, Step
from libs.saga.log import StoredSaga
from libs.saga.state_machine import SagaPhase, SagaState, skippable_steps
from services.order.saga import CANCELLATION, REMOTE_ACTIONS

REJECTED = "rejected"
# The participant whose records are here: nobody has to prove what it did.
LOCAL_PARTICIPANT = "order"
# Those whose records show what an order has elsewhere.
REMOTE_PARTICIPANTS = frozenset(effect.participant for effect in REMOTE_ACTIONS)
# What a listing may be narrowed to; "" is everything that has not ended.
STATE_FILTERS = ("", "running", "compensating", "parked")


class ActionType(StrEnum):
    RETRY = "retry"
    SKIP = "skip"
    COMPENSATE = "compensate"
    CLOSE = "close"


# What the record says of each verb; of a forced end it says what became of the order.
OUTCOME_BY_ACTION = {ActionType.RETRY: "resumed", ActionType.SKIP: "skipped", ActionType.COMPENSATE: "aborted"}


@dataclass(frozen=True, slots=True)
class AdminActionRequest:
    """What an operator wants done with one transaction, and why. `key` makes a repeat the same request."""

    key: str
    action_type: ActionType
    transaction_id: str
    operator: str
    justification: str
    step: str = ""
    evidence: str = ""
    force: bool = False

    @property
    def fingerprint(self) -> bytes:
        """Tells a repeat from another request under the same key, whichever entrance it comes through."""
        parts = (
            self.action_type,
            self.transaction_id,
            self.operator,
            self.justification,
            self.step,
            self.evidence,
            *["force"] * self.force,
        )
        return hashlib.sha256("\0".join(parts).encode()).digest()


@dataclass(frozen=True, slots=True)
class AdminActionRecord:
    """What an operator did, or tried to: then the outcome says that it was refused, and by which code.

    `records` is what the services' own records said when a proof was checked; `forced`: it was done whatever they said.
    """

    action_id: str
    transaction_id: str
    action_type: str
    step: str
    operator: str
    justification: str
    evidence: str
    outcome: str
    at: datetime
    forced: bool = False
    records: str = ""


@dataclass(frozen=True, slots=True)
class TransactionSummary:
    """One transaction as operators see it.

    `status` is running, compensating, parked or ended; `reason` says why it is parked, or how it ended. `since` is when
    something last happened to it. `skippable` are the steps that may be proven, the one it is stuck at first. `step` is
    the one it is at, where a coordinator knows.

    A naive checkout is pending with no coordinator: it runs while its calls may, and is parked once they are over.
    """

    transaction_id: str
    order_id: str
    coordination: str
    status: str
    phase: str
    reason: str
    waits_for: str
    started_at: datetime
    since: datetime
    age_seconds: float
    skippable: tuple[str, ...] = ()
    customer_id: str = ""
    step: str = ""


@dataclass(frozen=True, slots=True)
class SagaTransaction:
    """A transaction that a coordinator runs, by its definition and its log."""

    saga: Saga
    stored: StoredSaga
    state: SagaState

    @property
    def order_id(self) -> str:
        return str(self.stored.instance.input.order_id)

    @property
    def is_checkout(self) -> bool:
        return self.saga.name != CANCELLATION.name

    @property
    def waits_for(self) -> str:
        return timeline.describe_wait_since(self.saga, self.stored.records)

    @property
    def skippable_steps(self) -> tuple[str, ...]:
        """The steps that may be skipped on a proof, the one it is stuck at first: only what other services do."""
        return tuple(name for name in skippable_steps(self.saga, self.state) if not self.is_local(self.saga.step(name)))

    def is_local(self, step: Step) -> bool:
        """Whether what is left of the step is between the saga and its own order."""
        return self.get_participant(step) == LOCAL_PARTICIPANT

    def get_participant(self, step: Step) -> str:
        """The one to whom what is left of the step is up."""
        make_command = (
            step.compensation if self.state.phase is SagaPhase.PARKED_COMPENSATING and step.compensation else step.do
        )
        return make_command(self.stored.instance.input, self.state.results).participant


@dataclass(frozen=True, slots=True)
class UncoordinatedTransaction:
    """A checkout without a coordinator, by its order and by what was last heard of it.

    `is_abandoned`: nobody will move it any more, as far as one can tell from outside.
    """

    order_id: str
    coordination: str
    status: str
    reason: str
    waits_for: str
    started_at: datetime
    last_progress_at: datetime
    is_abandoned: bool


AdminActionTarget = SagaTransaction | UncoordinatedTransaction


@dataclass(frozen=True, slots=True)
class TransactionPage:
    """One page, and the key to ask for the next one with; empty at the end."""

    transactions: Sequence[TransactionSummary]
    next_after: str


@dataclass(frozen=True, slots=True)
class AdminActionPage:
    actions: Sequence[AdminActionRecord]
    next_before: str


@dataclass(frozen=True, slots=True)
class AdminActionResult:
    """The record of it, and the transaction as it is now."""

    action: AdminActionRecord
    transaction: TransactionSummary


@dataclass(frozen=True, slots=True)
class ParticipantState:
    """What one service's own record says of a transaction: what stands there, in words, and whether for good.

    `unknown` says why it cannot say.
    """

    service: str
    active_effects: tuple[str, ...] = ()
    is_final: bool = False
    unavailable_reason: str = ""

    def __str__(self) -> str:
        if self.unavailable_reason:
            return f"{self.service} cannot say: {self.unavailable_reason}"
        return f"{self.service} has {', '.join(self.active_effects) or 'nothing'}"


@dataclass(frozen=True, slots=True)
class EvidenceClaim:
    """What an operator's proof says: that the effect of these services stands for good, or that nothing does."""

    is_applied: bool
    services: frozenset[str] = REMOTE_PARTICIPANTS

    def is_contradicted_by(self, state: ParticipantState) -> bool:
        if state.service not in self.services:
            return False
        return bool(state.unavailable_reason) or (not state.is_final if self.is_applied else bool(state.active_effects))


class ParticipantStateReader(Protocol):
    async def fetch(self, order_id: str) -> Sequence[ParticipantState]:
        """What each service has of the order; one that does not answer soon says so."""
        ...


class AdminQueries(Protocol):
    """Operators' view of every transaction, whatever its style."""

    async def list_unfinished(self, state: str, limit: int, after: str) -> TransactionPage:
        """Transactions that have not ended, in the order of their ids: oldest first. Raises Invalid."""
        ...

    async def get(self, transaction_id: str) -> TransactionSummary:
        """One transaction, ended or not. Raises NotFound."""
        ...

    async def list_actions(self, transaction_id: str, limit: int, before: str) -> AdminActionPage:
        """What operators did, to one transaction or to any, newest first."""
        ...


class AdminActionService(Protocol):
    async def execute(self, request: AdminActionRequest) -> AdminActionResult:
        """Does it and keeps who and why, in one transaction; a repeat under the same key changes nothing.

        Raises Conflict when the transaction is not where this may be done, or somebody else was faster. Who was refused
        what is kept as well; under the same key it may be asked again.
        """
        ...


def validate_state_filter(state: str) -> str:
    if state not in STATE_FILTERS:
        raise InvalidRequestError(f"state is one of {', '.join(STATE_FILTERS[1:])}, or empty for all, not {state!r}")
    return state
