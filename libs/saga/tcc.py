"""Try-confirm-cancel (TCC): reserve at all participants in parallel, decide, then confirm or cancel every reservation.

TCC is defined as a saga and runs on the saga executor: the tries are one group of compensatable steps, the decision is
the pivot, and the confirms are retriable steps. Participants implement the reservations, called holds. When a hold
expires, its participant asks the coordinator for the outcome (`libs.participant.hold_resolver`).

See Pardon and Pautasso, "Atomic Distributed Transactions: a RESTful Design", 2014.
"""

from collections.abc import Sequence

from libs.participant.barrier import ExecutionMode
from libs.saga.definition import CommandFactory, RetryPolicy, Saga, Step, StepKind
from libs.saga.remote_action import RemoteAction


def build_tcc_saga(
    name: str,
    first_step: Step,
    actions: Sequence[RemoteAction],
    decision: CommandFactory,
    *,
    try_retry: RetryPolicy,
    completion_retry: RetryPolicy,
) -> Saga:
    """The transaction over these effects; `opening` goes first and is undone last.

    A try is repeated as often as `patience` allows before everything is cancelled; confirms and cancels as often as
    `outcome` allows before an operator is asked. Raises BadSaga.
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
    return Saga(name, steps=(first_step, *tries, pivot, *confirms))
