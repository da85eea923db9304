"""Try-confirm-cancel (TCC): reserve at all participants in parallel, decide, then confirm or cancel every reservation.

TCC is defined as a saga and runs on the saga executor: the tries are one group of compensatable steps, the decision is
the pivot, and the confirms are retriable steps. Participants implement the reservations, called holds. When a hold
expires, its participant asks the coordinator for the outcome (`libs.participant.inquiry`).

See Pardon and Pautasso, "Atomic Distributed Transactions: a RESTful Design", 2014.
"""

from collections.abc import Sequence

from libs.participant.barrier import ExecutionMode
from libs.saga.definition import Kind, MakeCommand, Retry, Saga, Step
from libs.saga.effect import Effect


def try_confirm_cancel(
    name: str, opening: Step, effects: Sequence[Effect], decision: MakeCommand, *, patience: Retry, outcome: Retry
) -> Saga:
    """The transaction over these effects; `opening` goes first and is undone last.

    A try is repeated as often as `patience` allows before everything is cancelled; confirms and cancels as often as
    `outcome` allows before an operator is asked. Raises BadSaga.
    """
    hold = ExecutionMode.RESERVE
    tries = [
        Step(
            f"hold-{one.subject}",
            one.do(hold),
            one.undo(hold),
            retry=patience,
            undo_retry=outcome,
            group="try",
            do_verb="try",
            undo_verb="cancel",
        )
        for one in effects
    ]
    confirms = [
        Step(f"confirm-{one.subject}", one.confirm(hold), kind=Kind.RETRIABLE, retry=outcome, group="confirm")
        for one in effects
    ]
    pivot = Step("decide-confirm", do=decision, kind=Kind.PIVOT, retry=outcome)
    return Saga(name, steps=(opening, *tries, pivot, *confirms))
