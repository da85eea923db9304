"""Types and ports of the admin API, with which operators inspect and repair stuck checkouts and cancellations."""

import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum
from typing import Protocol

from dockyard.errors import InvalidRequestError
from dockyard.saga import timeline
from dockyard.saga.definition import SagaPlan, Step
from dockyard.saga.log import StoredSaga
from dockyard.saga.state_machine import SagaPhase, SagaState, skippable_steps
from order.saga import CANCELLATION, REMOTE_ACTIONS

REJECTED = "rejected"
# The order service itself. Its steps need no evidence, because their state is in this database.
LOCAL_PARTICIPANT = "order"
# The participants whose records are used to check evidence.
REMOTE_PARTICIPANTS = frozenset(effect.participant for effect in REMOTE_ACTIONS)
# Allowed values of the `state` filter. "" selects all unfinished transactions.
STATE_FILTERS = ("", "running", "compensating", "parked")


class AdminActionType(StrEnum):
    RETRY = "retry"
    SKIP = "skip"
    COMPENSATE = "compensate"
    CLOSE = "close"


# The outcome written to the audit log. For `close` it is `order-<status>` instead.
OUTCOME_BY_ACTION = {
    AdminActionType.RETRY: "resumed",
    AdminActionType.SKIP: "skipped",
    AdminActionType.COMPENSATE: "aborted",
}


@dataclass(frozen=True, slots=True)
class AdminActionRequest:
    """An operator's request to retry, skip, compensate or close a checkout or cancellation.

    `key` is the request's idempotency key.
    """

    key: str
    action_type: AdminActionType
    transaction_id: str
    operator: str
    justification: str
    step: str = ""
    evidence: str = ""
    force: bool = False

    @property
    def fingerprint(self) -> bytes:
        """A hash of the request's content, used to detect reuse of an idempotency key. Equal for REST and gRPC."""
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
    """An entry in the audit log of admin actions, which records both executed and rejected requests.

    Attributes:
        outcome: The result of the admin action, or "rejected: <error code>".
        forced: True if the operator used `force` to bypass the safety checks.
        records: The participants' states that were fetched to check the evidence.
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
    """The state of one checkout or cancellation, as the admin API shows it.

    A naive checkout has no coordinator. It counts as running while its calls could still be in flight, and then as
    parked.

    Attributes:
        status: "running", "compensating", "parked" or "ended".
        reason: The reason for parking the transaction, or its outcome if it has ended.
        since: The time of the last progress.
        skippable: The steps that an operator may skip with evidence, starting with the stuck one.
        step: The current step of a saga. Empty for transactions without a coordinator.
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
class SagaActionTarget:
    """A saga as the target of an admin action: its definition, its stored log and its current state."""

    saga: SagaPlan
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
        """The names of the remote steps that an operator may skip with evidence, starting with the stuck one."""
        return tuple(name for name in skippable_steps(self.saga, self.state) if not self.is_local(self.saga.step(name)))

    def is_local(self, step: Step) -> bool:
        """Return True if a saga step's pending action or compensation runs in the order service itself."""
        return self.get_participant(step) == LOCAL_PARTICIPANT

    def get_participant(self, step: Step) -> str:
        """Return the name of the service that executes a saga step's pending action or compensation."""
        make_command = (
            step.compensation if self.state.phase is SagaPhase.PARKED_COMPENSATING and step.compensation else step.do
        )
        return make_command("", self.stored.instance.input, self.state.results).participant


@dataclass(frozen=True, slots=True)
class UncoordinatedActionTarget:
    """A checkout without a saga log, usually choreographed or naive, as the target of an admin action.

    `is_abandoned` is True if the checkout is parked or has made no progress for so long that none is expected.
    """

    order_id: str
    coordination: str
    status: str
    reason: str
    waits_for: str
    started_at: datetime
    last_progress_at: datetime
    is_abandoned: bool


AdminActionTarget = SagaActionTarget | UncoordinatedActionTarget


@dataclass(frozen=True, slots=True)
class TransactionPage:
    """A page of checkout and cancellation summaries for the admin API.

    `next_after` is the cursor of the next page, or "" on the last page.
    """

    transactions: Sequence[TransactionSummary]
    next_after: str


@dataclass(frozen=True, slots=True)
class AdminActionPage:
    actions: Sequence[AdminActionRecord]
    next_before: str


@dataclass(frozen=True, slots=True)
class AdminActionResult:
    """The result of an operator's action: its audit log entry and the new state of the checkout or cancellation."""

    action: AdminActionRecord
    transaction: TransactionSummary


@dataclass(frozen=True, slots=True)
class ParticipantEffectsReport:
    """One participant's report of an order's effects that are still in place, such as a charge or a booking.

    Attributes:
        active_effects: Descriptions of the effects that are applied and not compensated.
        is_final: True if there are active effects and all of them are final.
        unavailable_reason: The reason why the state is unknown, or "" if it is known.
    """

    service: str
    active_effects: tuple[str, ...] = ()
    is_final: bool = False
    unavailable_reason: str = ""

    def __str__(self) -> str:
        if self.unavailable_reason:
            return f"{self.service} could not be checked: {self.unavailable_reason}"
        return f"{self.service} has {', '.join(self.active_effects) or 'nothing'}"


@dataclass(frozen=True, slots=True)
class ExpectedParticipantEffects:
    """The condition that participants' records must meet for an operator's evidence to be accepted.

    If `is_applied`, each of `services` must have a final effect. Otherwise none of them may have an active effect.
    """

    is_applied: bool
    services: frozenset[str] = REMOTE_PARTICIPANTS

    def is_contradicted_by(self, state: ParticipantEffectsReport) -> bool:
        if state.service not in self.services:
            return False
        return bool(state.unavailable_reason) or (not state.is_final if self.is_applied else bool(state.active_effects))


class ParticipantEffectsReader(Protocol):
    async def fetch(self, order_id: str) -> Sequence[ParticipantEffectsReport]:
        """Ask each participant which effects of an order, such as a charge, are still in place.

        A failure or timeout sets the `unavailable_reason` of that participant's report.
        """
        ...


class AdminQueries(Protocol):
    """Interface for the admin API's read-only queries on checkouts, cancellations and the audit log."""

    async def list_unfinished(self, state: str, limit: int, after: str) -> TransactionPage:
        """Return a page of unfinished checkouts and cancellations with ids greater than `after`, oldest first.

        Raises:
            InvalidRequestError: If `state` is not in `STATE_FILTERS` or `after` is malformed.
        """
        ...

    async def get(self, transaction_id: str) -> TransactionSummary:
        """Return the operator's summary of one checkout or cancellation, finished or not, or raise `NotFoundError`."""
        ...

    async def list_actions(self, transaction_id: str, limit: int, before: str) -> AdminActionPage:
        """Return a page of the audit log of operators' actions, newest first.

        `transaction_id` limits the page to one checkout or cancellation; "" selects all.
        """
        ...


class AdminActionService(Protocol):
    async def execute(self, request: AdminActionRequest) -> AdminActionResult:
        """Execute an operator's retry, skip, compensate or close, and audit it in the same database transaction.

        Repeating the request with the same idempotency key changes nothing. A rejected action is audited too, and does
        not use up its key.

        Raises:
            InvalidRequestError: If a field is missing or malformed.
            NotFoundError: If the checkout or cancellation does not exist.
            IdempotencyKeyReusedError: If the key was used with a different request.
            ConflictError: If the transaction's state does not allow the action, or has changed concurrently.
        """
        ...


def validate_state_filter(state: str) -> str:
    if state not in STATE_FILTERS:
        raise InvalidRequestError(
            f"state must be one of {', '.join(STATE_FILTERS[1:])}, or empty for all, not {state!r}"
        )
    return state
