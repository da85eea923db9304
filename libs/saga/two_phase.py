"""The two-phase commit (2PC) coordinator: prepare each participant in turn, decide, then commit or roll back all.

2PC is defined as a saga, so the saga executor runs it, recovers it after a crash and applies its timeouts. The
`PivotDecided` entry and the pivot's commit are the decision log; a transaction without them is presumed aborted.
The participant's side is in `libs.participant.prepared`.

Prepares run one at a time and always in the same order. Each keeps its locks until the decision, so two transactions
that prepared in different orders could deadlock across databases, where PostgreSQL cannot detect it.
"""

from collections.abc import Sequence

from libs.participant.barrier import ExecutionMode
from libs.saga.definition import Kind, MakeCommand, Retry, Saga, Step
from libs.saga.effect import Effect

# Each keeps locks for as long as it runs: beyond what the databases can work on at once, more of them only wait for
# each other, and whoever waits for a lock keeps others (the thrashing of Gray and Reuter, "Transaction Processing",
# 1993). Those behind wait with nothing locked.
AT_ONCE_MAX = 12


def two_phase(
    name: str, opening: Step, effects: Sequence[Effect], decision: MakeCommand, *, vote: Retry, outcome: Retry
) -> Saga:
    """The transaction over these effects, whose rows are locked in this order; `opening` goes first and is undone last.

    A prepare is tried as often as `vote` allows before the answer is taken to be no; the outcome is repeated as often
    as `outcome` allows before an operator is asked. `AT_ONCE_MAX` run at once. Raises BadSaga.
    """
    prepare = ExecutionMode.PREPARE
    prepares = [
        Step(
            f"prepare-{one.subject}",
            one.do(prepare),
            one.undo(prepare),
            retry=vote,
            undo_retry=outcome,
            undo_verb="roll back",
        )
        for one in effects
    ]
    commits = [
        Step(f"commit-{one.subject}", one.confirm(prepare), kind=Kind.RETRIABLE, retry=outcome, group="commit")
        for one in effects
    ]
    pivot = Step("decide-commit", do=decision, kind=Kind.PIVOT, retry=outcome)
    return Saga(name, steps=(opening, *prepares, pivot, *commits), at_once_max=AT_ONCE_MAX)
