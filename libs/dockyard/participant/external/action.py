"""Actions that call an outside system, as declared with `Service.external_action`."""

from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from typing import Any

from dockyard.commands.command_handler import PrefetchFunction
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.errors import PendingError, RejectedError, StartupError
from dockyard.handlers.executor import HandlerOptions
from dockyard.handlers.signatures import check_handler
from dockyard.idempotency.results import from_outcome, to_result
from dockyard.jobs.queue import JobQueue
from dockyard.participant.action import Action, ActionLabels
from dockyard.participant.action_command import ActionCommand, Pending
from dockyard.participant.external.call_table import KIND_PREFIX, UnfinishedCall
from dockyard.participant.external.calls import ExternalExecutor, call_failpoints
from dockyard.participant.external.functions import (
    DeclaredFunctions,
    ExternalCall,
    ExternalFunction,
    Hook,
)
from dockyard.participant.external.pending import WAKE_KIND, declare_wakes, request_poll
from dockyard.participant.external.plan import CallKind
from dockyard.participant.external.recovery import declare_recovery
from dockyard.participant.external.resolution import CallResolver
from dockyard.participant.external.transactions import AttemptRunning, Waiting
from dockyard.participant.registered_actions import RegisteredAction
from dockyard.process.failpoints import declare_failpoints
from dockyard.transaction import Transaction

type CallFunction[RequestT, ResultT] = Callable[[ExternalCall, RequestT], Awaitable[ResultT]]

CALL_TIMEOUT_SECONDS = 8.0


class ExternalActionHandler[RequestT, ResultT](RegisteredAction[RequestT, ResultT]):
    """An action that calls an outside system, which was declared with `Service.external_action`.

    The framework commits the request, calls the function outside any transaction, and commits the result:

    ```python
    consulate = service.http_client("consulate")

    @service.external_action(APPLY_FOR_VISA, service_clients_only=True)
    async def apply(call: ExternalCall, request: VisaRequest) -> Visa:
        headers = {"Idempotency-Key": call.idempotency_key}
        response = await consulate().post("/visas", json=request.model_dump(), headers=headers)
        if response.status_code == 403:
            raise RejectedError("the visa was refused", code="visa-refused")
        return Visa.model_validate(response.raise_for_status().json())

    @apply.compensate
    async def withdraw(call: ExternalCall, visa: Visa) -> None:
        response = await consulate().put(f"/visas/{visa.number}/withdrawal")
        response.raise_for_status()
    ```

    A function is called **at least once**, so the outside system must recognise a repeated call and repeat its answer.
    Raise `RejectedError` only if no attempt can have had an effect; see `ExternalCall.is_retry`. After any other
    exception or a crash the caller gets `InDoubtError`, and the call is repeated until it returns: by the caller's
    retry, or by any replica after `RECOVERY_MIN_AGE_SECONDS`. An action that is in doubt is repeated before it is
    compensated, so a compensation always receives a result. A call that keeps failing is parked as a dead letter, for
    an operator to retry or resolve: after `CALL_PARK_AFTER_SECONDS`, or, in an outage, once its key has expired.
    A call in doubt whose first attempt is older than `key_lifetime` is parked instead of being repeated.
    A compensation drops an action that was certainly never processed (see `service_clients_only`): the `after` hook
    gets a `RejectedError` with the code `call-had-no-effect`, and so does any later attempt.

    By default a call has one attempt at a time, across all replicas. After a crash, the next one therefore begins only
    when the timeout of the interrupted attempt and five more seconds have passed.

    The service needs no tables of its own. To keep records or publish events, use the `before` and `after` hooks, which
    take effect **exactly once**. The hooks of one step never run concurrently. The request is stored
    only until its call has finished.

    If the outside system decides later, raise `PendingError` with its id as `reference`, and declare `poll` and
    `cancel_pending`. The saga then waits. A try, confirm, cancel or compensation cannot be pending.

    TCC and two-phase commit both need `try_`, `confirm` and `cancel`, because an outside system cannot join a prepared
    transaction. In a choreography, the step's event is published when the result is committed.

    Attributes:
        function: The decorated function, which a unit test can call.
    """

    is_external = True
    function: CallFunction[RequestT, ResultT]

    def __init__(  # noqa: PLR0913  (independent keyword-only options)
        self,
        get_context: Callable[[], FrameworkContext],
        action: Action[RequestT, ResultT],
        function: CallFunction[RequestT, ResultT],
        labels: ActionLabels | None,
        timeout_seconds: float,
        options: HandlerOptions,
        *,
        key_lifetime: timedelta | None,
        service_clients_only: bool,
        concurrent_attempts: bool = False,
    ) -> None:
        super().__init__(get_context, action, function, labels, options)

        self._main: ExternalFunction[Any] = ExternalFunction(function)
        self._functions = DeclaredFunctions(
            action,
            {CallKind.EXECUTE: self._main},
            timeout_seconds,
            options,
            self.find_purged_result,
            concurrent_attempts,
            key_lifetime,
            service_clients_only,
        )
        declare_failpoints(*call_failpoints(action.participant))

    def compensate(self, function: CallFunction[ResultT, None]) -> ExternalFunction[ResultT]:
        """Declare `async def function(call, result)`, which reverses the action or a confirmed hold."""
        return self._add(CallKind.COMPENSATE, function)

    def try_(self, function: CallFunction[RequestT, ResultT]) -> CallFunction[RequestT, ResultT]:
        """Declare `async def function(call, request)`, which makes a hold. It shares the action's hooks."""
        self._add(CallKind.TRY, function)
        return function

    def confirm(self, function: CallFunction[ResultT, None]) -> ExternalFunction[ResultT]:
        """Declare `async def function(call, result)`, which makes a hold final."""
        return self._add(CallKind.CONFIRM, function)

    def cancel(self, function: CallFunction[ResultT, None]) -> ExternalFunction[ResultT]:
        """Declare `async def function(call, result)`, which releases a hold that was not confirmed."""
        return self._add(CallKind.CANCEL, function)

    def cancel_in_doubt(self, function: CallFunction[RequestT, None]) -> ExternalFunction[RequestT]:
        """Declare `async def function(call, request)`, which cancels a try whose outcome is unknown.

        This is optional: without it, the try is repeated and then cancelled. Use it only if the outside system can
        cancel by `call.action_key`, and rejects a try that arrives afterwards. The try's `after` hook then never runs.
        A try that is older than `key_lifetime` is parked instead.
        """
        return self._add(CallKind.CANCEL_IN_DOUBT, function)

    def poll(self, function: CallFunction[RequestT, ResultT]) -> CallFunction[RequestT, ResultT]:
        """Declare `async def function(call, request)`, which reads the state of a pending action by `call.reference`.

        It returns the action's result, or raises `RejectedError` or another `PendingError`, and must create nothing. It
        runs after each `refresh`, at the timeout, and by default after 5 seconds and then less often, down to hourly.
        An action with `key_lifetime=None` needs none: its own function is then called again.
        """
        self._add(CallKind.POLL, function)
        return function

    def cancel_pending(
        self, function: CallFunction[RequestT, None]
    ) -> CallFunction[RequestT, None]:
        """Declare `async def function(call, request)`, which asks the outside system to drop a pending action.

        It is called at least once when a pending action must be compensated, gets `call.reference`, and need not report
        whether it was in time. A poll follows: it is rejected if the action was dropped, and otherwise its result is
        compensated. While the action stays pending, both calls are repeated, and finally the compensation is parked.
        It continues when the outside system has decided, which is also what happens without this function.
        """
        self._add(CallKind.CANCEL_PENDING, function)
        return function

    def on_pending(self, hook: Hook[PendingError]) -> Hook[PendingError]:
        """Declare `async def hook(tx, pending)`, which commits once, with the action's first pending answer.

        If the hook raises, the call stays in doubt and is repeated.
        """
        check_handler(hook, "tx", "pending")
        self._functions.on_pending = hook
        return hook

    async def refresh(self, tx: Transaction, transaction_id: str, step: str = "") -> None:
        """Poll a pending action as soon as `tx` commits, for example after a webhook.

        The request survives a crash, and may precede the first pending answer. It does nothing if the call is unknown
        or has finished. It locks the call, so make it before `tx` locks a row that the action's hooks change.

        Args:
            tx: A transaction of this service.
            transaction_id: The `call.transaction_id` of the action.
            step: The `call.step`. By default, all of the action's calls in that distributed transaction are refreshed.
        """
        await request_poll(tx.connection, self.action.name, transaction_id, step)
        tx.after_commit(tx.unit.context.get(JobQueue).wake)

    def before(self, hook: Hook[RequestT]) -> Hook[RequestT]:
        """Declare `async def hook(tx, request)`, which commits before the action or its try phase is first called.

        If the hook raises, nothing is called. `tx.mode` tells the action and the try phase apart.
        """
        return self._main.before(hook)

    def after(self, hook: Hook[ResultT | RejectedError]) -> Hook[ResultT | RejectedError]:
        """Declare `async def hook(tx, outcome)`, which commits with the result or rejection of the action or its try.

        If the hook raises, the call stays unfinished and is repeated.
        """
        return self._main.after(hook)

    def prefetch(
        self, load: PrefetchFunction[tuple[str, str]]
    ) -> PrefetchFunction[tuple[str, str]]:
        """Declare `async def load(tx, steps)`, which loads the rows for the hooks of a whole group with one query.

        `steps` holds the `(tx.id, tx.step)` of each hook. The action's own `before` hook is not included, because its
        step has no rows yet. The returned rows stay in the session, where `session.get` finds them without a query.
        """
        check_handler(load, "tx", "steps")
        self._functions.prefetch = load
        return load

    def start(self, context: FrameworkContext) -> None:
        """Start the action's background work. The service calls this at startup."""
        if self._has_phase(CallKind.CANCEL_PENDING) and self._functions.lacks_poll:
            raise StartupError(
                f"{self.action.name} can be pending, but cannot be polled: declare"
                f" {self._functions.decorator_name(CallKind.POLL)}, which reads the state by `call.reference`"
            )

        super().start(context)
        executor = context.get(self._create_executor)
        context.get(CallResolver).executors[self.action.name] = executor
        declare_recovery(context, executor)
        context.get(declare_wakes)

    @property
    def timeout_seconds(self) -> float:
        """The deadline of one invocation of a function."""
        return self._functions.timeout_seconds

    async def execute(
        self, context: FrameworkContext, command: ActionCommand, deadline_at: float
    ) -> ResultT | None:
        """Execute a command, and wait for the outside system. The framework calls this."""
        outcome = await context.get(self._create_executor).execute(command, deadline_at)
        return to_result(outcome, self.action.result_codec)

    async def execute_in_unit(
        self, unit: UnitOfWork, commands: Sequence[ActionCommand]
    ) -> list[Any]:
        """Record commands in the caller's unit of work, and make their calls after its commit."""
        recorder = unit.context.get(self._create_executor).recorder
        progress = await recorder.begin(unit, commands, will_call=False)

        outcomes: list[Any] = []
        for item in progress:
            if isinstance(item, UnfinishedCall | Waiting | AttemptRunning):
                outcomes.append(Pending())
            else:
                outcomes.append(from_outcome(item, self.action.result_codec))

        unit.after_commit(unit.context.get(JobQueue).wake)
        return outcomes

    async def recover(self) -> None:
        """Do one round of the background work now, for example in a test.

        This repeats the calls that have been in doubt for `RECOVERY_MIN_AGE_SECONDS` and are not in backoff or parked,
        makes the polls that are due, and tells coordinators about the results.
        """
        jobs = self._get_context().get(JobQueue)
        await jobs.run_due(KIND_PREFIX + self.action.name)
        await jobs.run_due(WAKE_KIND)

    def _has_phase(self, phase: str) -> bool:
        return phase in self._functions.by_kind

    def _add[T](self, kind: CallKind, function: CallFunction[T, Any]) -> ExternalFunction[T]:
        declared = ExternalFunction(function)
        self._functions.by_kind[kind] = declared
        return declared

    def _create_executor(self, context: FrameworkContext) -> ExternalExecutor:
        has_hooks = self._functions.has_hooks or self._finder is not None
        return ExternalExecutor(context, self._functions, has_hooks=has_hooks)
