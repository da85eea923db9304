"""A model of a rejection, which takes two transactions, while duplicates and compensations of its command arrive."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

import pytest

from dockyard import ExecutionMode
from dockyard.idempotency.barrier import FirstAttemptVerdict, Operation
from dockyard.idempotency.results import known_result
from tests.framework.guarantees.unit.checkout_model_checking.model_checker import (
    InvariantViolationError,
    explore,
)
from tests.framework.guarantees.unit.checkout_model_checking.participant_model import (
    DONE,
    NO_RESPONSE,
    REJECTED,
    REJECTION,
    ParticipantBehaviour,
    ParticipantState,
    claim_key,
    deliver,
    store_result,
)

SENT, ROLLED_BACK = "sent", "rolled back"
COMMANDS = (Operation.DO, Operation.DO, Operation.DO, Operation.UNDO, Operation.UNDO)
BEHAVIOUR = ParticipantBehaviour()


class Race(NamedTuple):
    """The participant's database, and how far each of `COMMANDS` has come, which ends with its response."""

    database: ParticipantState = ParticipantState()
    commands: tuple[str, ...] = (SENT,) * len(COMMANDS)


@dataclass(frozen=True)
class RejectionModel:
    """Each transaction is one transition, because the claim of a key keeps its rivals waiting."""

    bug: str = ""

    def initial_state(self) -> Race:
        return Race()

    def successors(self, node: Race) -> Iterator[tuple[str, Race]]:
        for index, (operation, progress) in enumerate(zip(COMMANDS, node.commands, strict=True)):
            for database, after in self._advance(node.database, operation, progress):
                commands = (*node.commands[:index], after, *node.commands[index + 1 :])
                yield f"{operation} {index}: {after}", Race(database, commands)

    def _advance(
        self, database: ParticipantState, operation: Operation, progress: str
    ) -> Iterator[tuple[ParticipantState, str]]:
        verdict, claimed = claim_key(database, operation, BEHAVIOUR)
        if progress == SENT and known_result(verdict) is not None:
            yield from deliver(database, operation, ExecutionMode.IMMEDIATE, BEHAVIOUR)
        elif progress == SENT:  # The handler succeeds or rejects.
            outcomes = deliver(database, operation, ExecutionMode.IMMEDIATE, BEHAVIOUR)
            yield from (outcome for outcome in outcomes if outcome[1] == DONE)
            yield database, ROLLED_BACK
        elif progress == ROLLED_BACK:
            yield (
                database,
                REJECTED if self.bug == "responds before the commit" else NO_RESPONSE,
            )  # A crash.
            if self.bug == "ignores the second verdict":
                verdict = FirstAttemptVerdict()
            yield store_result(
                database, claimed, verdict, operation, known_result(verdict) or REJECTION
            )

    def find_violation(self, node: Race) -> str:
        database = node.database
        actions, compensations = (
            {
                after
                for operation, after in zip(COMMANDS, node.commands, strict=True)
                if operation is wanted
            }
            for wanted in (Operation.DO, Operation.UNDO)
        )
        if REJECTED in actions and (DONE in actions or database.applied_count):
            return "a rejected action has taken effect"
        if REJECTED in compensations and (DONE in compensations or database.compensated_count):
            return "a rejected compensation has taken effect"
        if DONE in compensations and database.is_live:
            return "an action is in effect after its compensation"
        return (
            "an effect happened twice"
            if max(database.applied_count, database.compensated_count) > 1
            else ""
        )

    def outcome(self, node: Race) -> str:
        if {SENT, ROLLED_BACK} & set(node.commands):
            return ""
        return (
            f"applied {node.database.applied_count}, compensated {node.database.compensated_count}"
        )

    def describe(self, node: Race) -> str:
        return repr(node)


def test_all_duplicates_agree_and_a_rejection_has_no_effect() -> None:
    ends = explore(RejectionModel()).ends
    assert set(ends) == {
        "applied 0, compensated 0",
        "applied 1, compensated 0",
        "applied 1, compensated 1",
    }


@pytest.mark.parametrize("bug", ["responds before the commit", "ignores the second verdict"])
def test_the_model_finds_a_rejection_that_was_not_stored_first(bug: str) -> None:
    with pytest.raises(InvariantViolationError, match="a rejected action has taken effect"):
        explore(RejectionModel(bug))
