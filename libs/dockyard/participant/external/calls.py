"""The execution of an external action's commands: begin, call the outside system, and finish."""

import dataclasses
import math
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

import tenacity
from msgspec.structs import replace

from dockyard.batching.single_flight import SingleFlight
from dockyard.context.framework_context import FrameworkContext
from dockyard.db.errors import DEADLOCK, sqlstate
from dockyard.errors import (
    HandlerTimeoutError,
    InDoubtError,
    LockTimeoutError,
    ManualActionRequiredError,
    NotRepeatableError,
    OverloadedError,
    PendingError,
    RejectedError,
    UnavailableError,
    VersionConflictError,
)
from dockyard.execution_mode import ExecutionMode
from dockyard.handlers.executor import CONFLICT_BACKOFF, Executor
from dockyard.handlers.signatures import name_of
from dockyard.handlers.watchdog import Invocation, run_handler
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.results import Outcome, StoredResult, encode_result, to_stored
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.external.call_table import UnfinishedCall, record_failure
from dockyard.participant.external.failures import (
    reporting_in_doubt,
    watching_requests,
)
from dockyard.participant.external.functions import (
    DeclaredFunctions,
    decode_argument,
    identify_call,
)
from dockyard.participant.external.pending import check_pending
from dockyard.participant.external.plan import KINDS_WITH_OWN_KEY, CallKind
from dockyard.participant.external.sibling_tasks import call_with_siblings_checked
from dockyard.participant.external.transactions import (
    Answer,
    AttemptRunning,
    CallRecorder,
    CompletedCall,
    Progress,
    Waiting,
)
from dockyard.participant.two_phase import TwoPhaseResource
from dockyard.process.failpoints import failpoint
from dockyard.redaction import note_payloads, redact
from dockyard.request.metadata import (
    Priority,
    collect_failed_attempts,
    current_request,
    use_request_metadata,
)
from dockyard.resilience.failure_classification import CALL_FAILED, throttled_error
from dockyard.telemetry.tracing import use_context

# Responses arrive one by one. While other calls are in flight, a group waits up to this long for more results, so that
# they share one commit.
FINISH_LINGER_SECONDS = 0.008
# How long the transaction that stores an answer is repeated while other transactions come first.
MAX_FINISH_SECONDS = 60.0
# A function that ignores its deadline is cancelled this much later. One that obeys it raises a more precise error.
CANCEL_DELAY_SECONDS = 1.0
# How often a command looks whether the attempt that it waits for has ended.
IN_FLIGHT_POLL_SECONDS = 0.5

# How one attempt has ended: with a result or a rejection, with `PendingError`, with
# `NotProcessedError` if it certainly had no effect, or with another error, which leaves it in doubt.
AttemptOutcome = StoredResult | Exception


class ExternalExecutor:
    """The executor of one external action in a running service.

    Args:
        context: The running service.
        functions: What the service has declared.
        has_hooks: True if a hook may run in the transaction of an intent or a result. Otherwise these are batched
            without `group_commit`.

    Attributes:
        functions: What the service has declared.
        recorder: Writes the intents and results.
    """

    def __init__(
        self, context: FrameworkContext, functions: DeclaredFunctions, *, has_hooks: bool
    ) -> None:
        self.recorder = CallRecorder(functions)
        self._answered_at: dict[CallKind | None, float] = {}
        self._context = context
        self.functions = functions
        self._calls_in_flight = 0
        self._is_draining = False

        name = functions.action.name
        self._single_flight: SingleFlight[StoredResult] = SingleFlight(name)
        context.on_drain(self._drain)
        self._two_phase = TwoPhaseResource(context, name, self.recorder.vote)

        group_commit = functions.options.group_commit or not has_hooks
        self._begins: Executor[ActionCommand, Progress] = Executor(
            context,
            f"begin {name}",
            partial(self.recorder.begin, will_call=True),
            group_commit=group_commit,
        )
        self._finishes: Executor[CompletedCall, Answer] = Executor(
            context,
            f"finish {name}",
            self.recorder.finish,
            group_commit=group_commit,
            linger=lambda _, waited_seconds: (
                FINISH_LINGER_SECONDS - waited_seconds if self._calls_in_flight else 0.0
            ),
        )
        self._drops = Executor(
            context, f"drop {name}", self.recorder.drop, group_commit=group_commit
        )

    async def execute(self, command: ActionCommand, deadline_at: float) -> Outcome:
        """Execute a command, including its part in two-phase commit."""
        if command.mode is ExecutionMode.PREPARE:
            if command.operation is Operation.DO:
                return await self._prepare(command, deadline_at)
            await self._two_phase.finish(command)

        return await self.run(command, deadline_at)

    async def run(self, command: ActionCommand, deadline_at: float = math.inf) -> StoredResult:
        """Bring a command to its stored result, or join an identical command that is already in flight.

        The shared work includes both transactions. Otherwise a duplicate could find the call unfinished, and repeat it
        after its result has been stored.

        Raises:
            UnavailableError: If this attempt has not begun anything.
            InDoubtError: If the command has begun. Recovery finishes it if the caller does not retry.
            PendingError: If the command is an action that the outside system decides later.
        """
        fingerprint = command.claim_request.fingerprint
        sender = command.coordinator or fingerprint.stored
        # The `before` hook may read any claim, so only requests with equal claims are identical.
        claims = frozendict(fingerprint.claims.digest_all()) if fingerprint.claims else None

        key = (command.key, command.mode, sender, claims)
        return await self._single_flight.run(key, partial(self._run, command, deadline_at))

    async def call_unrecorded(self, call: UnfinishedCall, ends_at: float) -> AttemptOutcome:
        """Call the action's function once, write nothing, and return its answer or its error.

        This is the direct call in the diagram of `dockyard.saga.steps.external`.

        Args:
            call: A call that has no row.
            ends_at: The result of `end_of_new_attempt`.
        """
        try:
            return await self._call(call, math.inf, ends_at)
        except Exception as error:  # noqa: BLE001  # The caller raises or records it.
            return error

    async def record_outcome(
        self, call: UnfinishedCall, outcome: AttemptOutcome, ends_at: float
    ) -> StoredResult:
        """Record an outcome of `call_unrecorded` in the row that the call has got since, if any.

        Returns:
            The stored answer. If another attempt has stored one first, that answer stays.

        Raises:
            Exception: The outcome, if it is pending or an error. The call then stays unfinished.
        """
        async with self._recording_failure(call.command, ends_at):
            if not isinstance(outcome, Answer):
                raise outcome
            return await self._finish(CompletedCall(call, outcome))

    async def drop(self, action: ActionCommand) -> None:
        """Reject an action without calling it, unless an attempt may have had an effect."""
        await self._drops.submit(action, key=action.step_key)

    def has_answered(self, call: UnfinishedCall, since: float) -> bool:
        """Return whether a call's function has worked for any call since a monotonic time."""
        return self._answered_at.get(self._function_for(call), -math.inf) > since

    def end_of_new_attempt(self) -> float:
        """Return the monotonic time by which an attempt that begins now must end, because another may then begin."""
        if self.functions.concurrent_attempts:
            return math.inf

        seconds = self.functions.max_attempt_seconds + self._context.settings.breakpoint_seconds
        return self._context.clock.monotonic() + seconds

    def _function_for(self, call: UnfinishedCall) -> CallKind | None:
        if call.reference and CallKind.POLL in self.functions.by_kind:
            return CallKind.POLL
        return call.kind

    async def _drain(self) -> None:
        self._is_draining = True
        await self._single_flight.drain()

    async def _run(self, command: ActionCommand, deadline_at: float) -> StoredResult:
        with use_context(command.trace_context):
            ends_at = self.end_of_new_attempt()
            progress = await self._begins.submit(
                command,
                key=command.step_key,
                deadline_at=deadline_at,
                caller_seconds=command.caller_seconds,
            )
            if isinstance(progress, Exception):
                raise progress

            with reporting_in_doubt(command.action.name, command.transaction_id):
                # This ends: a compensation waits for at most the action and the confirm, and each finishes only once.
                # The action becomes pending at most once. Every attempt has a deadline, and a failing call is parked.
                while isinstance(progress, Waiting | AttemptRunning):
                    await self._wait(command, progress)
                    # The wait may have used up the caller's time, and a call that is cut short stays in doubt.
                    deadline_at = math.inf
                    ends_at = self.end_of_new_attempt()
                    progress = await self._begins.submit(command, key=command.step_key)

                if isinstance(progress, Exception):
                    raise progress
                if isinstance(progress, UnfinishedCall):
                    return await self._attempt(progress, deadline_at, ends_at)
                return progress

    async def _finish(self, completed: CompletedCall) -> StoredResult:
        """Store a call's answer. Retry if its hook meets a busy row, because losing the answer repeats the call."""
        repeating = tenacity.AsyncRetrying(
            retry=tenacity.retry_if_exception(_is_contention),
            wait=CONFLICT_BACKOFF,
            stop=tenacity.stop_after_delay(MAX_FINISH_SECONDS),
            reraise=True,
        )

        key = completed.call.command.step_key
        answer: Answer = await repeating(self._finishes.submit, completed, key=key)
        if isinstance(answer, PendingError):
            raise answer
        return answer

    async def _wait(self, command: ActionCommand, progress: Waiting | AttemptRunning) -> None:
        """Finish the command that blocks this one, or give an attempt in flight some time."""
        if isinstance(progress, AttemptRunning):
            await self._context.clock.sleep(IN_FLIGHT_POLL_SECONDS)
            if self._is_draining:
                raise UnavailableError(
                    f"an attempt of {command.action.name} is in flight, and this replica is stopping"
                )
        elif progress.should_drop:
            await self.drop(progress.blocker)
        elif progress.is_parked:
            raise _parked_error(command.action.name)
        elif progress.is_pending:
            async with self._recording_failure(command):
                await self._finish_pending(progress)
        else:
            with suppress(PendingError):
                await self.run(progress.blocker)

    async def _attempt(
        self, call: UnfinishedCall, deadline_at: float, ends_at: float
    ) -> StoredResult:
        """Call the outside system, and record the answer or the failure."""
        if call.is_parked:
            raise _parked_error(call.command.action.name)
        if call.throttled_seconds > 0:
            raise throttled_error(call.throttled_seconds)

        kind = self._function_for(call)
        attempt = call if kind is call.kind else dataclasses.replace(call, kind=kind)
        async with self._recording_failure(call.command, ends_at):
            answer = await self._call(attempt, deadline_at, ends_at)
            return await self._finish(CompletedCall(call, answer))

    @asynccontextmanager
    async def _recording_failure(
        self, command: ActionCommand, ends_at: float = -math.inf
    ) -> AsyncIterator[None]:
        """Record an error of the block in the command's row, and raise it again."""
        try:
            yield
        except PendingError:
            raise
        except Exception as error:
            # A process that was frozen past the end of its attempt must not end the attempt of another replica.
            is_current = self._context.clock.monotonic() < ends_at
            with suppress(UnavailableError, InDoubtError):
                async with self._context.database.read() as connection:
                    await record_failure(connection, command.key, error, ends_attempt=is_current)
            raise

    async def _finish_pending(self, waiting: Waiting) -> None:
        """Ask the outside system to cancel a pending action, and poll the action to learn its outcome.

        The action is polled even if the cancellation fails, which it may do because the action has just succeeded.
        """
        problem = f"{waiting.blocker.action.name} is still pending, and this command continues once it has a result"
        failure: Exception = ManualActionRequiredError(problem)

        can_cancel = CallKind.CANCEL_PENDING in self.functions.by_kind
        if waiting.cancellation is not None and not can_cancel:
            decorator = self.functions.decorator_name(CallKind.CANCEL_PENDING)
            failure = ManualActionRequiredError(f"{problem}; to cancel it, declare {decorator}")
        elif waiting.cancellation is not None:
            try:
                await self._call(waiting.cancellation, math.inf, math.inf)
            except Exception as error:  # noqa: BLE001  # It is raised below, unless the action has a result.
                failure = error

        try:
            # Not `run`: a call in flight began before the cancellation.
            await self._run(waiting.blocker, math.inf)
        except PendingError:
            raise failure from None

    async def _prepare(self, command: ActionCommand, deadline_at: float) -> Outcome:
        """Make a hold at the outside system, and then prepare the transaction that starts its confirm."""
        # A rejected step is not compensated, so it must be rejected before the hold is made.
        self._two_phase.check_name(command)
        await self._two_phase.require_support()

        result = await self.run(command, deadline_at)
        if result.code:
            return result

        with reporting_in_doubt(command.action.name, command.transaction_id):
            outcome = await self._two_phase.prepare(command, deadline_at)
            if isinstance(outcome, Exception):
                raise outcome
            return outcome

    async def _call(self, call: UnfinishedCall, deadline_at: float, ends_at: float) -> Answer:
        """Call the outside system, and return the result to store. Only an action or a try can be rejected."""
        before_call, after_call = call_failpoints(self._context.name)
        failpoint(before_call)

        result: Answer
        with collect_failed_attempts() as attempts:
            try:
                result = await self._call_function(call, deadline_at, ends_at)
            except RejectedError as rejection:
                if call.command.operation is not Operation.DO:
                    raise ManualActionRequiredError(
                        rejection.message, code=rejection.code
                    ) from rejection
                result = to_stored(rejection)
            except PendingError as answer:
                check_pending(self.functions, call, answer)
                result = answer

        self._answered_at[call.kind] = self._context.clock.monotonic()
        failpoint(after_call)

        if isinstance(result, PendingError):
            return result

        failed = tuple(replace(item, message=redact(item.message, call)) for item in attempts)
        return replace(result, failed_attempts=failed, finished_at=self._context.clock.now())

    async def _call_function(
        self, call: UnfinishedCall, deadline_at: float, ends_at: float
    ) -> StoredResult:
        """Run a call's function within its time limits."""
        assert call.kind is not None, "a waiting command has no call"
        command = call.command
        function = self.functions.get(call.kind).function
        name = name_of(function)
        settings = self._context.settings
        now = self._context.clock.monotonic()

        timeout_seconds = min(self.functions.timeout_seconds, ends_at - CANCEL_DELAY_SECONDS - now)
        if timeout_seconds <= 0:
            raise InDoubtError(
                f"the time for {name} passed before it could be called; retry the same command"
            )

        key_seconds = self.functions.key_seconds_left(call)
        if key_seconds <= 0:
            raise NotRepeatableError(
                f"the call of {name} is in doubt and older than its `key_lifetime`, so a retry could take effect twice:"
                " look the call up in the outside system, and use `dockyard dead-letters resolve`"
            )

        times_out_at = now + timeout_seconds + settings.breakpoint_seconds
        deadline_at = min(deadline_at, now + key_seconds, times_out_at)
        step_seconds = min(self.functions.timeout_seconds, command.caller_seconds)
        # This deadline protects the key, so it also applies after the command's request has ended.
        metadata = replace(
            current_request(),
            deadline=deadline_at,
            step_timeout_seconds=step_seconds,
            lifetime=None,
        )
        if command.operation is not Operation.DO:
            # A confirm or a compensation bypasses the circuit breaker, also when a job repeats it.
            metadata = replace(metadata, priority=Priority.CRITICAL)

        is_watched = self.functions.service_clients_only and call.kind in KINDS_WITH_OWN_KEY
        self._calls_in_flight += 1
        try:
            with (
                use_request_metadata(metadata),
                watching_requests(
                    name,
                    command.transaction_id,
                    service_clients_only=is_watched,
                    is_in_doubt=call.is_in_doubt,
                ) as requests,
            ):
                requests.can_be_aborted = (
                    is_watched and call.is_unprocessed and bool(command.coordinator)
                )
                argument = decode_argument(command, call.kind, call.argument)

                options = {} if command.saga_run is None else {"saga_run": command.saga_run}
                bound = partial(function, identify_call(call), argument, **options)
                work = partial(
                    call_with_siblings_checked,
                    bound,
                    call,
                    requests,
                    service_clients_only=is_watched,
                )
                invocation = Invocation(name, work, timeout_seconds + CANCEL_DELAY_SECONDS)
                try:
                    value = await run_handler(settings, None, invocation)
                except Exception as error:
                    note_payloads(error, argument, command)
                    raise

                if command.operation is Operation.DO:
                    return encode_result(name, value, command.action.result_codec)
                return call.success
        except (TimeoutError, HandlerTimeoutError) as error:
            raise InDoubtError(
                f"{name} timed out; retry the same command", code=CALL_FAILED
            ) from error
        finally:
            self._calls_in_flight -= 1


def call_failpoints(service: str) -> tuple[str, str]:
    """Return the names of the failpoints before and after a service's calls to outside systems."""
    return f"{service}.call.before", f"{service}.call.after"


def _parked_error(action: str) -> InDoubtError:
    """Return the error for a command whose call is parked. A saga then makes no further attempt."""
    return InDoubtError(
        f"the outside call of {action} is parked for an operator: see `dockyard dead-letters list`",
        code=NotRepeatableError.default_code,
    )


def _is_contention(error: BaseException) -> bool:
    if isinstance(error, VersionConflictError | OverloadedError | LockTimeoutError):
        return True
    return sqlstate(error.__cause__) == DEADLOCK
