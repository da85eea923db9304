"""Actions that are implemented with one function per phase, as declared with `Service.action`."""

from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Any, TypeVar

from dockyard.core.context import ServiceContext
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.errors import InvalidRequestError, StartupError
from dockyard.participant.action import Action
from dockyard.participant.audit_trail import ActionLabels
from dockyard.participant.handler_calls import Prefetch, call_handlers, check_result
from dockyard.participant.transactional_action import ActionWork, Phase, TransactionalAction
from dockyard.telemetry.tracing import use_context
from dockyard.transaction import Transaction

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")
T = TypeVar("T")

RequestHandler = Callable[[Transaction, RequestT], Awaitable[ResultT]]
ResultHandler = Callable[[Transaction, ResultT], Awaitable[None]]

REQUEST_PHASES = (Phase.ACT, Phase.TRY)
TCC_PHASES = (Phase.TRY, Phase.CONFIRM, Phase.CANCEL)


class ActionHandler(TransactionalAction[RequestT, ResultT]):
    """An action that was declared with `Service.action`. Its decorators add the compensation and the TCC phases.

    Each function takes effect at most once per transaction and step, whatever is retried, duplicated or reordered. If
    it raises, its writes are discarded. A `RejectedError` is final, and is repeated to every retry. Await the handler
    to run the action from the service's own API.
    """

    def __init__(
        self,
        get_context: Callable[[], ServiceContext],
        action: Action[RequestT, ResultT],
        handler: RequestHandler[RequestT, ResultT],
        labels: ActionLabels | None = None,
    ) -> None:
        super().__init__(get_context, action, labels)
        self._handlers: dict[Phase, Callable[[Transaction, Any], Awaitable[Any]]] = {Phase.ACT: handler}
        self._prefetch: Prefetch[Any] | None = None

    def compensate(self, handler: ResultHandler[ResultT]) -> ResultHandler[ResultT]:
        """Declare the compensation, `async def handler(tx, result)`, which reverses the action or a confirmed hold.

        It receives the action's result, and is called only if the action took effect. Raise `RejectedError` if the
        action can no longer be reversed.
        """
        self._handlers[Phase.COMPENSATE] = handler
        return handler

    def try_(self, handler: RequestHandler[RequestT, ResultT]) -> RequestHandler[RequestT, ResultT]:
        """Declare `async def handler(tx, request)`, the try phase of TCC, which reserves what the action needs.

        Exactly one of `confirm` and `cancel` follows. If the hold times out first, the service asks the coordinator
        which.
        """
        self._handlers[Phase.TRY] = handler
        return handler

    def confirm(self, handler: ResultHandler[ResultT]) -> ResultHandler[ResultT]:
        """Declare `async def handler(tx, result)`, which makes a hold final.

        It must not reject. If it does, the hold stays, and the transaction is parked until an operator retries it.
        """
        self._handlers[Phase.CONFIRM] = handler
        return handler

    def cancel(self, handler: ResultHandler[ResultT]) -> ResultHandler[ResultT]:
        """Declare `async def handler(tx, result)`, which releases a hold. Like `confirm`, it must not reject."""
        self._handlers[Phase.CANCEL] = handler
        return handler

    def prefetch(self, load: Callable[[Transaction, Sequence[RequestT]], Awaitable[T]]) -> Prefetch[T]:
        """Declare a hook, `async def load(tx, requests)`, that loads the rows of a whole batch with one query.

        The hook always runs before the action and `try_`, in the same database transaction, so it may take their row
        locks. The rows that it returns stay in the session, where `session.get` finds them without a query. A handler
        can also get the hook's return value by calling the hook with its own `tx`. In the hook, `tx.id` is empty.
        """
        prefetch = self._prefetch = Prefetch(load)
        return prefetch

    @property
    def missing_compensation(self) -> str | None:
        """The decorator that would declare the action's compensation, or None if it has one."""
        return None if Phase.COMPENSATE in self._handlers else self._decorator_name(Phase.COMPENSATE)

    def start(self, context: ServiceContext) -> None:
        """Start the action for one run. Raises `StartupError` if it has only some of the TCC handlers."""
        missing = [phase for phase in TCC_PHASES if phase not in self._handlers]
        if 0 < len(missing) < len(TCC_PHASES):
            decorators = " and ".join(map(self._decorator_name, missing))
            raise StartupError(f"{self.action.name} has only some of the TCC handlers: add {decorators}")
        super().start(context)

    async def apply(
        self, unit: UnitOfWork, work: Sequence[ActionWork[ResultT]], *, wait_for_locks: bool
    ) -> list[ResultT | Exception | None]:
        """Call the handlers. Cancels and compensations run first, so that new requests can use what they release."""
        completions = [item for item in work if item.phase not in REQUEST_PHASES]
        requests = [item for item in work if item.phase in REQUEST_PHASES]
        call, load = partial(self._call, unit), partial(self._load, unit)
        values = await call_handlers(unit, completions, call, wait_for_locks=wait_for_locks)
        values += await call_handlers(unit, requests, call, load, wait_for_locks=wait_for_locks)
        by_item = dict(zip(completions + requests, values, strict=True))
        return [by_item[item] for item in work]

    async def _load(self, unit: UnitOfWork, work: Sequence[ActionWork[ResultT]]) -> None:
        if self._prefetch is not None:
            await self._prefetch.load(unit, [item.command.request for item in work])

    async def _call(self, unit: UnitOfWork, item: ActionWork[ResultT]) -> ResultT | None:
        handler, command = self._handlers.get(item.phase), item.command
        if handler is None:
            # Not a stored rejection, so that the command succeeds when it is retried after the handler was added.
            raise InvalidRequestError(
                f"{self.action.name} has no {item.phase} handler: declare it with {self._decorator_name(item.phase)}"
            )
        with use_context(command.trace_context):
            tx = Transaction(unit, command.transaction_id, command.step, command.mode)
            if item.phase in REQUEST_PHASES:
                result: ResultT = await handler(tx, command.request)
                return check_result(handler, result, self.action.result_codec)
            await handler(tx, item.result)
        return None

    def _decorator_name(self, phase: Phase) -> str:
        return f"@{self._handlers[Phase.ACT].__name__}.{'try_' if phase is Phase.TRY else phase}"
