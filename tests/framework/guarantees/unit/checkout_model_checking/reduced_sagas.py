"""The production saga definitions, reduced to two participants and few attempts for model checking."""

from dataclasses import replace

import order.checkout.coordinator  # noqa: F401  (it adds a hook to CHECKOUT, which must precede compilation)
from dockyard.jobs.retry_rule import RetryPolicy
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.declaration.definition import RemoteActivity, SagaPlan, Step, StepKind
from order.checkout.cancellation import CANCELLATION
from order.checkout.orchestrated import CHECKOUT
from tests.framework.guarantees.unit.checkout_model_checking.network_model import PARTICIPANTS


def _is_modelled(step: Step) -> bool:
    """One participant that calls a provider and one that does not are enough. The others behave like shipping."""
    return not isinstance(step.do, RemoteActivity) or step.do.action.participant in PARTICIPANTS


def reduce_saga(saga: SagaPlan, attempts: int = 1, pivot_attempts: int = 2) -> SagaPlan:
    """Return a smaller copy of a saga for model checking, with two participants and fewer attempts."""
    step_retry, pivot_retry = (
        RetryPolicy(max_attempts=attempts),
        RetryPolicy(max_attempts=pivot_attempts),
    )
    return SagaPlan(
        saga.name,
        tuple(
            replace(
                step,
                retry=pivot_retry if step.kind is StepKind.PIVOT else step_retry,
                undo_retry=step_retry,
            )
            for step in saga.steps
            if _is_modelled(step)
        ),
    )


def with_two_attempts(saga: SagaPlan) -> SagaPlan:
    """Return a saga reduced for model checking, with two attempts per step."""
    return reduce_saga(saga, attempts=2)


def with_one_attempt(saga: SagaPlan) -> SagaPlan:
    """Return a saga reduced for model checking, with one attempt per step."""
    return reduce_saga(saga, pivot_attempts=1)


ORCHESTRATED, TCC, TWO_PHASE = (
    reduce_saga(compile_saga(saga).plan)
    for saga in (CHECKOUT, CHECKOUT.as_tcc(parallel=True), CHECKOUT.as_two_phase())
)
CANCELLING = reduce_saga(compile_saga(CANCELLATION).plan)
