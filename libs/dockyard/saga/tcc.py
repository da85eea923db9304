"""Try-confirm-cancel (TCC): reserve at all participants in parallel, then confirm or cancel them all.

TCC is defined as a saga and runs on the saga executor: the tries are one group of compensatable steps, the decision is
the pivot, and the confirms are retriable steps. Participants implement the reservations, called holds. When a hold
expires, its participant asks the coordinator for the outcome (`dockyard.participant.hold_resolver`).

See docs/coordination.md, and Pardon and Pautasso, "Atomic Distributed Transactions: a RESTful Design", 2014.
"""

from collections.abc import Sequence

from dockyard.participant.barrier import ExecutionMode
from dockyard.saga.definition import CommandFactory, RetryPolicy, SagaPlan, Step, StepKind
from dockyard.saga.remote_action import RemoteAction


def build_tcc_saga(
    name: str,
    first_step: Step,
    actions: Sequence[RemoteAction],
    decision: CommandFactory,
    *,
    try_retry: RetryPolicy,
    completion_retry: RetryPolicy,
) -> SagaPlan:
    """Build the saga definition that runs the given actions as a try-confirm-cancel (TCC) transaction.

    Args:
        name: The name of the saga.
        first_step: Runs before the tries, and is compensated last.
        actions: The actions to hold in parallel, and then to confirm or cancel.
        decision: Builds the pivot command, which records the decision to confirm.
        try_retry: The retry policy of each try. When it is exhausted, all holds are cancelled.
        completion_retry: The retry policy of the decision, confirms and cancels. When it is exhausted, the saga is
            parked.

    Raises:
        InvalidSagaDefinitionError: If the resulting definition is invalid.
    """
    mode = ExecutionMode.RESERVE
    tries = [
        Step(
            f"hold-{action.resource}",
            action.do(mode),
            action.undo(mode),
            retry=try_retry,
            undo_retry=completion_retry,
            group="try",
            do_verb="try",
            undo_verb="cancel",
        )
        for action in actions
    ]
    confirms = [
        Step(
            f"confirm-{action.resource}",
            action.confirm(mode),
            kind=StepKind.RETRIABLE,
            retry=completion_retry,
            group="confirm",
        )
        for action in actions
    ]
    pivot = Step("decide-confirm", do=decision, kind=StepKind.PIVOT, retry=completion_retry)
    return SagaPlan(name, steps=(first_step, *tries, pivot, *confirms))
