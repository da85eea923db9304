"""The rules that compare an orchestrated with a choreographed saga.

docs/explanation/coordination.md lists the differences.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from tests.framework.guarantees.once_only.behaviours import MAX_ATTEMPTS, Expectation
from tests.framework.guarantees.once_only.cases import PLACES, Case, End, list_cases
from tests.framework.guarantees.once_only.checker import (
    Effect,
    expect_chain_effects,
    name_chain_effects,
)

AWAITS_OPERATOR = "awaits an operator"
# Regular expressions for the sagas' cases that may differ although only one side reaches a limit, with the reasons.
DIFFERENCES = {
    "rejected-.* in orchestrated-undo": "a flow rolls a compensation's rejection back with its event, and retries it",
}


class Pair(NamedTuple):
    """The same behaviour at the same place, in both kinds of saga."""

    saga: Case
    flow: Case

    @property
    def name(self) -> str:
        return self.saga.name.replace("orchestrated-", "")

    @property
    def is_decided_by_chance(self) -> bool:
        """Whether the handler refuses only in its first run, which a timeout or a failing neighbour can discard."""
        behaviour = self.saga.behaviour
        return behaviour.runs == 1 and behaviour.expectation is Expectation.EITHER

    @property
    def is_decided_by_a_limit(self) -> bool:
        """Whether both have retried the handler as often as they may, and at least one has then given up."""
        return all(max(case.runs, case.attempts) >= MAX_ATTEMPTS for case in self) and any(
            case.end is not End.SUCCEEDED for case in self
        )


class Outcome(NamedTuple):
    """The result of a saga or a flow, with its effects in order."""

    state: str
    failure_code: str
    effects: list[str]


def list_pairs(behaviours: Sequence[str]) -> list[Pair]:
    sagas = list_cases(behaviours, [f"orchestrated-{place}" for place in PLACES])
    flows = list_cases(behaviours, [f"choreographed-{place}" for place in PLACES])
    return [Pair(saga, flow) for saga, flow in zip(sagas, flows, strict=True)]


def check_pair(
    pair: Pair, effects: Sequence[Effect], failure_codes: Mapping[str, str]
) -> Iterator[str]:
    """Yield a message unless each of the two is all or nothing, and their outcomes match."""
    saga, flow = (
        _find_outcome(case, effects, failure_codes.get(case.subject, "")) for case in pair
    )

    for case, outcome in zip(pair, (saga, flow), strict=True):
        if not _is_all_or_nothing(outcome):
            yield f"{case.name}: neither all nor nothing: {outcome}"

    if pair.is_decided_by_chance:
        return

    if not (pair.is_decided_by_a_limit or pair.saga.matches(DIFFERENCES)):
        matches = saga == flow
    elif saga.state == flow.state:
        matches = saga.effects == flow.effects  # Each has its own code for giving up.
    else:
        matches = True  # `check_case` says how each may end.

    if not matches:
        yield f"{pair.name}: the saga has {saga} after {pair.saga.runs} runs, the flow {flow} after {pair.flow.runs}"


def _find_outcome(case: Case, effects: Iterable[Effect], failure_code: str) -> Outcome:
    names = name_chain_effects(case.subject, effects)

    if case.end is None:
        return Outcome("unfinished", failure_code, names)
    if case.end in {End.PARKED, End.DEAD_LETTER}:
        return Outcome(AWAITS_OPERATOR, "", names)
    return Outcome("compensated" if failure_code else "completed", failure_code, names)


def _is_all_or_nothing(outcome: Outcome) -> bool:
    """Return whether all steps ran, or the first few ran and were compensated in reverse order."""
    expected = expect_chain_effects(outcome.state, outcome.effects)

    if (
        outcome.state == AWAITS_OPERATOR
    ):  # The work has stopped on its way, and has skipped nothing.
        expected = expected[: len(outcome.effects)]
    return outcome.effects == expected
