"""The final step of a checkout saga, which commits the order's decision together with the saga's log."""

from collections.abc import Collection, Sequence

from dockyard.saga.local_step_commit import LocalStepCommit
from dockyard.saga.log import LogAppendRequest, LogConflictError
from order.coordination.local_participant import LocalOrderParticipant
from order.handlers import OrderWriteResult, execute_commands
from order.ports import UnitOfWorkFactory


class SagaFinalStepCommitter:
    """Committer of the last step of sagas, which writes the orders' outcomes and ends the sagas in one transaction.

    A saga whose order command fails or changes nothing is not ended here. The saga executor runs its remaining steps
    one by one.
    """

    participant = "order"

    def __init__(self, uow_factory: UnitOfWorkFactory, local_participant: LocalOrderParticipant) -> None:
        self._uow_factory = uow_factory
        self._local_participant = local_participant

    async def commit(
        self, commits: Sequence[LocalStepCommit], appends: Sequence[LogAppendRequest]
    ) -> Collection[str] | None:
        pending = [
            (commit.log_append, change)
            for commit in commits
            if (change := self._local_participant.to_order_command(commit.command, commit.context, commit.traceparent))
            is not None
        ]
        try:
            async with self._uow_factory.open() as uow:
                outcomes = await execute_commands(uow, [change for _, change in pending])
                committed = [
                    log_append
                    for (log_append, _), outcome in zip(pending, outcomes, strict=True)
                    if isinstance(outcome, OrderWriteResult) and outcome.changed
                ]
                await uow.sagas.append_log([*committed, *appends])
        except LogConflictError:
            return None
        return [log_append.saga_id for log_append in committed]
