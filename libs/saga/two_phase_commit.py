"""The two-phase commit (2PC) coordinator: prepare each participant in turn, decide, then commit or roll back all.

2PC is defined as a saga, so the saga executor runs it, recovers it after a crash and applies its timeouts. The
`PivotDecided` entry and the pivot's commit are the decision log; a transaction without them is presumed aborted.
The participant's side is in `libs.participant.prepared_transactions`.

Prepares run one at a time and always in the same order. Each keeps its locks until the decision, so two transactions
that prepared in different orders could deadlock across databases, where PostgreSQL cannot detect it.
"""

from collections.abc import Sequence

from libs.participant.barrier import ExecutionMode
from libs.saga.definition import CommandFactory, RetryPolicy, Saga, Step, StepKind
from libs.saga.remote_action import RemoteAction

# Each keeps locks for as long as it runs: beyond what the databases can work on at once, more of them only wait for
# each other, and whoever waits for a lock keeps others (the thrashing of Gray and Reuter, "Transaction Processing",
# 1993). Those behind wait with nothing locked.
CONCURRENCY_MAX = 12


def build_two_phase_saga(
    name: str,
    first_step: Step,
    actions: Sequence[RemoteAction],
    decision: CommandFactory,
    *,
    prepare_retry: RetryPolicy,
    completion_retry: RetryPolicy,
) -> Saga:
    """The transaction over these effects, whose rows are locked in this order; `opening` goes first and is undone last.

    A prepare is tried as often as `vote` allows before the answer is taken to be no; the outcome is repeated as often
    as `outcome` allows before an operator is asked. `CONCURRENCY_MAX` run at once. Raises BadSaga.
    """
    mode = ExecutionMode.PREPARE
    prepares = [
        Step(
            f"prepare-{action.resource}",
            action.do(mode),
            action.undo(mode),
            retry=prepare_retry,
            undo_retry=completion_retry,
            undo_verb="roll back",
        )
        for action in actions
    ]
    commits = [
        Step(
            f"commit-{action.resource}",
            action.confirm(mode),
            kind=StepKind.RETRIABLE,
            retry=completion_retry,
            group="commit",
        )
        for action in actions
    ]
    pivot = Step("decide-commit", do=decision, kind=StepKind.PIVOT, retry=completion_retry)
    return Saga(name, steps=(first_step, *prepares, pivot, *commits), concurrency_max=CONCURRENCY_MAX)
