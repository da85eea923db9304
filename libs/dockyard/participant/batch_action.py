"""Actions with one handler for a whole batch of commands, as declared with `Service.batch_action`. See ADR 7."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar, cast

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.connection import Connection
from dockyard.errors import DockyardError, RejectedError
from dockyard.participant.action import Action
from dockyard.participant.audit_trail import ActionLabels
from dockyard.participant.handler_calls import check_result
from dockyard.participant.transactional_action import ActionWork, Phase, TransactionalAction
from dockyard.transaction import Transaction

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")


class BatchItem(Generic[RequestT, ResultT]):
    """One command in an `ActionBatch`.

    Attributes:
        tx: The command's transaction id, step and mode. Events published through it join the command's own trace.
        phase: What to do: act, try, confirm, cancel or compensate.
        has_request: True in `ACT` and `TRY`, which have a `request`. The other phases have a `result`.
    """

    def __init__(self, unit: UnitOfWork, work: ActionWork[ResultT]) -> None:
        self.tx: Transaction = work.command.transaction(unit)
        self.phase = work.phase
        self.has_request = work.phase in (Phase.ACT, Phase.TRY)
        self._work = work

    @property
    def request(self) -> RequestT:
        """The action's request. Raises `AttributeError` unless the phase is `ACT` or `TRY`."""
        if not self.has_request:
            raise AttributeError(f"the {self.phase} phase has no request; use `result`")
        return cast(RequestT, self._work.command.request)

    @property
    def result(self) -> ResultT:
        """The result to confirm, cancel or compensate. Raises `AttributeError` if the phase is `ACT` or `TRY`."""
        if self.has_request:
            raise AttributeError(f"the {self.phase} phase has no result yet; use `request`")
        return cast(ResultT, self._work.result)


@dataclass(frozen=True, slots=True)
class ActionBatch(Generic[RequestT, ResultT]):
    """The commands of one action that share a database transaction, for a handler of `Service.batch_action`.

    Duplicates and compensations with nothing to undo have already been answered, so every item must take effect or
    fail. The items may be in different phases, which lets the handler take all its row locks in one sorted statement.

    Attributes:
        items: The commands, with at most one for each transaction and step.
        connection: The connection of the database transaction. `connection.session` is its ORM session.
        wait_for_locks: If false, do not wait for a row that another transaction has locked. Return
            `LockTimeoutError.for_row(key)` for the items that need it, which then run in a batch that may wait.
            `dockyard.db.RowLockingQuery` takes this flag and reports those rows.
    """

    items: Sequence[BatchItem[RequestT, ResultT]]
    connection: Connection
    wait_for_locks: bool


BatchFunction = Callable[[ActionBatch[RequestT, ResultT]], Awaitable[Sequence[ResultT | DockyardError | None]]]


class BatchActionHandler(TransactionalAction[RequestT, ResultT]):
    """An action that was declared with `Service.batch_action`. Await it to run it from the service's own API."""

    def __init__(
        self,
        get_context: Callable[[], ServiceContext],
        action: Action[RequestT, ResultT],
        handler: BatchFunction[RequestT, ResultT],
        labels: ActionLabels | None = None,
    ) -> None:
        super().__init__(get_context, action, labels)
        self._handler = handler

    async def apply(
        self, unit: UnitOfWork, work: Sequence[ActionWork[ResultT]], *, wait_for_locks: bool
    ) -> Sequence[ResultT | Exception | None]:
        """Call the handler once. There is no savepoint: if it raises, the whole database transaction fails."""
        name = self._handler.__name__
        items: list[BatchItem[RequestT, ResultT]] = [BatchItem(unit, item) for item in work]
        try:
            outcomes = await self._handler(ActionBatch(items, unit.connection, wait_for_locks))
        except RejectedError as error:
            # The coordinator would not compensate the step, but nothing stored would stop a duplicate from succeeding.
            raise TypeError(f"{name} must return a RejectedError as its item's outcome, not raise it") from error
        if len(outcomes) != len(items):
            raise TypeError(f"{name} must return one outcome for each of {len(items)} items, not {len(outcomes)}")
        for item, outcome in zip(items, outcomes, strict=True):
            if item.has_request and not isinstance(outcome, DockyardError):
                check_result(self._handler, cast(ResultT, outcome), self.action.result_codec)
        return outcomes
