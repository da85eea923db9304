"""The two-phase commit (2PC) coordinator: prepare each participant, decide, then commit or roll back all.

2PC is defined as a saga, so the saga executor runs it, recovers it after a crash and applies its timeouts. The
`PivotDecided` entry and the pivot's commit are the decision log. A transaction without them is presumed aborted. The
participant's side is in `dockyard.participant.prepared_transactions`.

Prepares run one at a time and always in the same order. Each holds its locks until the decision, so two transactions
that prepared in different orders could deadlock across databases, where PostgreSQL cannot detect it. See
docs/coordination.md and ADR 10.
"""

from collections.abc import Sequence

from dockyard.participant.barrier import ExecutionMode
from dockyard.saga.definition import CommandFactory, RetryPolicy, SagaPlan, Step, StepKind
from dockyard.saga.remote_action import RemoteAction

# The number of 2PC transactions that one process runs at once. Each holds locks while it runs, even while it waits for
# another lock, so more of them only block each other (thrashing: Gray and Reuter, "Transaction Processing", 1993).
# Further transactions wait without holding locks.
CONCURRENCY_MAX = 12


def build_two_phase_saga(
    name: str,
    first_step: Step,
    actions: Sequence[RemoteAction],
    decision: CommandFactory,
    *,
    prepare_retry: RetryPolicy,
    completion_retry: RetryPolicy,
) -> SagaPlan:
    """Build the saga definition that runs the given actions as a two-phase commit transaction.

    At most `CONCURRENCY_MAX` instances run at once in a process.

    Args:
        name: The name of the saga.
        first_step: Runs before the prepares, and is compensated last.
        actions: The actions to prepare, in lock order.
        decision: Builds the pivot command, which records the decision to commit.
        prepare_retry: The retry policy of each prepare. When it is exhausted, the vote counts as no.
        completion_retry: The retry policy of the decision, commits and rollbacks. When it is exhausted, the saga is
            parked.

    Raises:
        InvalidSagaDefinitionError: If the resulting definition is invalid.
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
    return SagaPlan(name, steps=(first_step, *prepares, pivot, *commits), concurrency_max=CONCURRENCY_MAX)
