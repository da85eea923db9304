"""The database transactions before (begin) and after (finish) a batch of calls to an outside system."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from msgspec import structs

from dockyard.context.inputs import copy_input
from dockyard.context.unit_of_work import UnitOfWork
from dockyard.errors import (
    DockyardError,
    InvalidRequestError,
    PendingError,
    RejectedError,
    UnknownContractError,
)
from dockyard.handlers.invocations import invoke_handlers
from dockyard.handlers.signatures import name_of
from dockyard.idempotency.barrier import BarrierKey, BarrierVerdict, FirstAttemptVerdict, Operation
from dockyard.idempotency.postgres_barrier import PostgresBarrier
from dockyard.idempotency.results import (
    CANCELLED_IN_DOUBT,
    NO_EFFECT,
    Outcome,
    PendingAnswer,
    StoredResult,
    from_outcome,
    is_unanswered,
    known_result,
    to_stored,
)
from dockyard.jobs.queue import JobQueue
from dockyard.participant.action_command import ActionCommand, outcome_listeners
from dockyard.participant.external import call_table
from dockyard.participant.external.call_table import StepRecords, UnfinishedCall
from dockyard.participant.external.functions import DeclaredFunctions, Hook, decode_argument
from dockyard.participant.external.pending import mark_pending
from dockyard.participant.external.plan import (
    CallKind,
    NoCall,
    RepeatCall,
    StartCall,
    WaitFor,
    decide,
)
from dockyard.participant.holds import HOLD_NOT_FOUND, add_holds, delete_holds
from dockyard.redaction import note_payloads
from dockyard.transaction import Transaction

# What an outside system has answered.
Answer = StoredResult | PendingError

DROPPED = StoredResult(
    code="call-had-no-effect", message="the outside call was never processed, and has been dropped"
)


@dataclass(frozen=True, slots=True)
class Waiting:
    """The state of a command that can continue only after `blocker`, a command of the same step, has finished.

    Attributes:
        blocker: The command to finish first.
        is_pending: True if the blocker is a pending action.
        cancellation: The call that asks the outside system to cancel the blocker. It has no row of its own.
        is_parked: True if the blocker or its cancellation is parked.
        should_drop: True if the blocker is an action to drop. It may be the waiting command itself.
    """

    blocker: ActionCommand
    is_pending: bool = False
    cancellation: UnfinishedCall | None = None
    is_parked: bool = False
    should_drop: bool = False


@dataclass(frozen=True, slots=True)
class AttemptRunning:
    """The state of a command whose call has an attempt that may still be running, in this or another process."""


@dataclass(frozen=True, slots=True, eq=False)
class CompletedCall:
    """A call that has returned, with the result to store for its command, or the answer that it is pending."""

    call: UnfinishedCall
    result: Answer

    @property
    def hold(self) -> StoredResult | None:
        """The result if the call is a try that has succeeded, and otherwise None."""
        if (
            self.call.kind is CallKind.TRY
            and isinstance(self.result, StoredResult)
            and not self.result.code
        ):
            return self.result
        return None


# What a command needs after `begin`: nothing more, a call, another command's result, or the end of an attempt.
Progress = Outcome | UnfinishedCall | Waiting | AttemptRunning


class CallRecorder:
    """The writer of one external action's intents and results, which also runs its `before` and `after` hooks."""

    def __init__(self, functions: DeclaredFunctions) -> None:
        self._functions = functions
        self._codec = functions.action.result_codec

    async def begin(
        self, unit: UnitOfWork, commands: Sequence[ActionCommand], *, will_call: bool
    ) -> list[Progress]:
        """Pass commands through the barrier, and record the calls that they need.

        Args:
            unit: The transaction, which must commit before any call is made.
            commands: At most one for each step.
            will_call: True if the caller makes the returned calls itself, so that later attempts are retries.
        """
        barrier = unit.context.safeguards.get(PostgresBarrier)(unit.connection)
        claimed = await barrier.claim([command.claim_request for command in commands])
        verdicts = dict(zip(commands, claimed, strict=True))

        steps = await _lock_open_steps(unit, verdicts)
        progress = {
            command: await self._plan(unit, command, verdict, steps[command.step_key])
            for command, verdict in verdicts.items()
        }

        new_calls = [
            call
            for command, call in progress.items()
            if isinstance(call, UnfinishedCall)
            and command.operation not in steps[command.step_key].state.started
        ]
        errors = await self._run_before_hooks(unit, new_calls)
        progress |= {command: _to_outcome(error) for command, error in errors.items()}
        await barrier.store_later_reads(
            (command.claim_request, verdict) for command, verdict in verdicts.items()
        )

        changed = {
            command: item
            for command, item in progress.items()
            if is_unanswered(verdicts[command])
            and steps[command.step_key].results.get(command.operation) is None
        }
        await self._save_progress(unit, changed, steps, will_call=will_call)
        return [progress[command] for command in commands]

    async def finish(self, unit: UnitOfWork, completed: Sequence[CompletedCall]) -> list[Answer]:
        """Store the answers of calls. A command that another process has finished meanwhile keeps its result.

        Raises:
            DockyardError: If a hook refuses. The caller must roll back.
        """
        answers = {item.call.command: item.result for item in completed}
        results = {
            command: answer
            for command, answer in answers.items()
            if isinstance(answer, StoredResult)
        }
        pending = [command for command in answers if command not in results]

        # Lock first: a statement that waited for the lock would miss the commands that began during its wait.
        await call_table.lock_steps(unit.connection, list(answers))
        unfinished = await self._end_calls(unit, results)
        unfinished |= await call_table.lock_unfinished(unit.connection, pending)

        # Another process has finished the other commands.
        finished = [command for command in answers if command.key not in unfinished]
        answers |= await _load_results(unit, finished)

        new = [item for item in completed if item.call.command.key in unfinished]
        answers |= await self._apply_answers(unit, new, pending, unfinished)
        return list(answers.values())

    async def drop(self, unit: UnitOfWork, actions: Sequence[ActionCommand]) -> list[None]:
        """Reject those of the actions that are still unprocessed, which blocks their keys and runs their hooks."""
        await call_table.lock_steps(unit.connection, actions)
        steps = await call_table.load_steps(unit.connection, actions)

        calls: list[UnfinishedCall] = []
        for records in steps.values():
            calls += [call for call in records.calls.values() if call.is_unprocessed]

        rejection = structs.replace(DROPPED, finished_at=unit.context.clock.now())
        await self.finish(unit, [CompletedCall(call, rejection) for call in calls])
        return [None] * len(actions)

    async def vote(self, unit: UnitOfWork, command: ActionCommand) -> tuple[Outcome, bool]:
        """Record the confirm of a held action in the transaction that two-phase commit will prepare.

        Once that transaction commits, recovery completes the confirm even if the coordinator never sends it.
        """
        await call_table.lock_steps(unit.connection, [command])
        steps = await call_table.load_steps(unit.connection, [command])
        records = steps[command.step_key]

        state = records.state
        result = records.results.get(Operation.DO)
        if result is None or state.is_undo_requested:
            return CANCELLED_IN_DOUBT, False
        if not state.is_held or state.started:
            return result, False

        confirm = replace(command, operation=Operation.CONFIRM, request=None)
        call = UnfinishedCall(confirm, CallKind.CONFIRM, result.packed)
        refusals = await self._run_before_hooks(unit, [call])
        _raise_first(refusals)

        await call_table.save_calls(
            unit.connection,
            [call],
            self._functions.max_attempt_seconds,
            unit.context.settings.recovery_min_age_seconds,
        )
        return result, True

    async def _apply_answers(
        self,
        unit: UnitOfWork,
        completed: Sequence[CompletedCall],
        pending: Sequence[ActionCommand],
        earlier_answers: Mapping[BarrierKey, PendingAnswer | None],
    ) -> dict[ActionCommand, Answer]:
        """Run the hooks of new answers, record their waits and holds, and publish them. Return them as stored."""
        was_pending = {key for key, answer in earlier_answers.items() if answer}
        refusals = await self._run_after_hooks(unit, completed, was_pending)
        _raise_first(refusals)

        answers: dict[ActionCommand, Answer] = {}
        to_publish: dict[ActionCommand, Answer] = {}
        for item in completed:
            command = item.call.command
            answer = item.result
            if isinstance(answer, PendingError):
                answer = await mark_pending(unit.connection, item.call, answer)
            answers[command] = answer

            is_still_pending = isinstance(item.result, PendingError) and command.key in was_pending
            if not is_still_pending:
                to_publish[command] = answer

        newly_pending = [command for command in pending if command.key not in was_pending]
        await call_table.release_waiting(unit.connection, newly_pending)

        holds = [(item.call.command, item.hold) for item in completed if item.hold is not None]
        await add_holds(unit.context, unit.connection, holds)
        await self._notify(unit, to_publish)
        return answers

    async def _plan(
        self,
        unit: UnitOfWork,
        command: ActionCommand,
        verdict: BarrierVerdict,
        records: StepRecords,
    ) -> Progress:
        # The records are newer than the verdict, which was made before the step was locked.
        known = known_result(verdict) or records.results.get(command.operation)
        if known is not None:
            return known

        has_action = Operation.DO in records.results or records.calls
        if command.operation is Operation.UNDO and not has_action:
            return await self._plan_after_purge(unit, command)

        # A cancel by a key that the outside system has forgotten would succeed, and leave the hold in place.
        can_cancel_in_doubt = CallKind.CANCEL_IN_DOUBT in self._functions.by_kind and all(
            self._functions.key_seconds_left(call) > 0 for call in records.calls.values()
        )
        decision = decide(
            command.operation, command.mode, records.state, can_cancel_in_doubt=can_cancel_in_doubt
        )

        action_result = records.results.get(Operation.DO)
        match decision:
            case RepeatCall():
                call = records.calls[command.operation]
                call.command.trace_context = command.trace_context
                call.command.saga_run = command.saga_run
                is_in_flight = call.attempt_age_seconds < self._functions.max_attempt_seconds
                must_wait = is_in_flight and not self._functions.concurrent_attempts
                return AttemptRunning() if must_wait else call
            case StartCall(kind=CallKind.EXECUTE | CallKind.TRY as kind):
                return _plan_action(command, kind)
            case StartCall(kind=CallKind.CANCEL_IN_DOUBT as kind):
                # The cancel uses the try's key, so it has the same age.
                tried = records.calls[Operation.DO]
                return UnfinishedCall(
                    command, kind, tried.argument, key_age_seconds=tried.key_age_seconds
                )
            case StartCall(kind=kind):
                assert action_result is not None, (
                    "only an action that has succeeded is confirmed or compensated"
                )
                return UnfinishedCall(command, kind, action_result.packed)
            case WaitFor(operation=operation, cancel_first=cancel_first):
                blocker = records.calls[operation]
                is_retry = command.operation in records.calls
                blocker.command.trace_context = command.trace_context
                cancellation = UnfinishedCall(
                    command,
                    CallKind.CANCEL_PENDING,
                    blocker.argument,
                    is_retry,
                    reference=blocker.reference,
                )
                is_own_call_parked = is_retry and records.calls[command.operation].is_parked
                is_parked = blocker.is_parked or is_own_call_parked
                return Waiting(
                    blocker.command,
                    blocker.is_pending,
                    cancellation if cancel_first else None,
                    is_parked,
                )
            case NoCall.DROP_ACTION:
                return Waiting(records.calls[Operation.DO].command, should_drop=True)
            case NoCall.HOLD_NOT_FOUND:
                return HOLD_NOT_FOUND
            case NoCall.ALREADY_FINAL:
                return action_result or NO_EFFECT
            case NoCall.NO_EFFECT:
                return NO_EFFECT

    async def _plan_after_purge(self, unit: UnitOfWork, command: ActionCommand) -> Progress:
        find = self._functions.find_purged_result
        timeout_seconds = self._functions.options.timeout_seconds
        name = f"the find function of {command.action.name}"
        invocation = command.build_invocation(unit, name, find, timeout_seconds)

        (found,) = await invoke_handlers(unit, [invocation])
        if isinstance(found, DockyardError) or found.payload is None:
            return found
        return UnfinishedCall(command, CallKind.COMPENSATE, found.packed)

    async def _save_progress(
        self,
        unit: UnitOfWork,
        progress: dict[ActionCommand, Progress],
        steps: dict[tuple[str, str], StepRecords],
        *,
        will_call: bool,
    ) -> None:
        """Write what `begin` has decided for commands that had no result."""
        calls: list[UnfinishedCall] = []
        ended: dict[ActionCommand, StoredResult] = {}
        immediate: dict[ActionCommand, StoredResult] = {}
        failed: list[ActionCommand] = []
        for command, item in progress.items():
            stored_calls = steps[command.step_key].calls
            is_stored = command.operation in stored_calls
            if isinstance(item, UnfinishedCall):
                calls.append(item)
                if item.kind is CallKind.CANCEL_IN_DOUBT and Operation.DO in stored_calls:
                    ended[stored_calls[Operation.DO].command] = CANCELLED_IN_DOUBT
            elif isinstance(item, Waiting) and not is_stored:
                calls.append(UnfinishedCall(command))
            elif isinstance(item, StoredResult) and is_stored:
                ended[command] = item
            elif isinstance(item, StoredResult):
                immediate[command] = item
            elif not is_stored:
                failed.append(command)

        barrier = unit.context.safeguards.get(PostgresBarrier)(unit.connection)
        encoded = [(command.key, result.encode()) for command, result in immediate.items()]
        await barrier.store_results(encoded)
        await barrier.release([command.key for command in failed])

        now = unit.context.clock.now()
        dated = {command: structs.replace(item, finished_at=now) for command, item in ended.items()}
        await self._end_calls(unit, dated)
        await self._notify(unit, ended)

        attempt_seconds = self._functions.max_attempt_seconds
        delay_seconds = unit.context.settings.recovery_min_age_seconds if will_call else 0.0
        await call_table.save_calls(
            unit.connection, calls, attempt_seconds, delay_seconds, begins_attempt=will_call
        )

        released = [
            call.command for call in calls if call.kind in {CallKind.CONFIRM, CallKind.CANCEL}
        ]
        await delete_holds(unit.connection, released)

    async def _end_calls(
        self, unit: UnitOfWork, results: Mapping[ActionCommand, StoredResult]
    ) -> dict[BarrierKey, PendingAnswer | None]:
        """Replace calls with their results, as `call_table.end_calls`, and wake the jobs behind a pending action."""
        ended = await call_table.end_calls(unit.connection, results)

        decided = []
        for command, result in results.items():
            if pending := ended.get(command.key):
                with_pending = structs.replace(result, pending=pending)
                decided.append((command.key, with_pending.encode()))

        if decided:
            barrier = unit.context.safeguards.get(PostgresBarrier)(unit.connection)
            await barrier.store_results(decided)
            unit.after_commit(unit.context.get(JobQueue).wake)
        return ended

    async def _notify(self, unit: UnitOfWork, answers: Mapping[ActionCommand, Answer]) -> None:
        """Publish the events that have waited for these answers."""
        if answers:
            outcomes = [
                (command.key, from_outcome(answer, self._codec))
                for command, answer in answers.items()
            ]
            for listener in unit.context.get(outcome_listeners):
                await listener(unit, outcomes)

    async def _run_before_hooks(
        self, unit: UnitOfWork, calls: Sequence[UnfinishedCall]
    ) -> dict[ActionCommand, DockyardError]:
        """Run the `before` hooks of new calls, and return the refusals by command."""
        hooks: dict[ActionCommand, tuple[Hook[Any], Any]] = {}
        errors: dict[ActionCommand, DockyardError] = {}
        for call in calls:
            assert call.kind is not None, "a waiting command has no call"
            try:
                if hook := self._functions.hooks(call.kind).before_hook:
                    argument = decode_argument(call.command, call.kind, call.argument)
                    hooks[call.command] = hook, argument
            except (InvalidRequestError, UnknownContractError) as error:
                errors[call.command] = error

        # The step of a new action has no rows yet.
        refusals = await self._run_hooks(
            unit, hooks, has_rows=lambda command: command.operation is not Operation.DO
        )
        return errors | refusals

    async def _run_after_hooks(
        self,
        unit: UnitOfWork,
        completed: Sequence[CompletedCall],
        was_pending: Collection[BarrierKey],
    ) -> dict[ActionCommand, DockyardError]:
        """Run the `after` and `on_pending` hooks of calls that have returned, and return the refusals by command."""
        hooks: dict[ActionCommand, tuple[Hook[Any], Any]] = {}
        for item in completed:
            command = item.call.command
            kind = item.call.kind
            assert kind is not None, "a waiting command has no call"
            if isinstance(item.result, PendingError):
                if self._functions.on_pending and command.key not in was_pending:
                    hooks[command] = self._functions.on_pending, copy_input(item.result)
            elif hook := self._functions.hooks(kind).after_hook:
                if command.operation is Operation.DO:
                    hooks[command] = hook, from_outcome(item.result, self._codec)
                else:
                    hooks[command] = hook, decode_argument(command, kind, item.call.argument)

        return await self._run_hooks(unit, hooks, has_rows=lambda _: True)

    async def _run_hooks(
        self,
        unit: UnitOfWork,
        hooks: Mapping[ActionCommand, tuple[Hook[Any], Any]],
        has_rows: Callable[[ActionCommand], bool],
    ) -> dict[ActionCommand, DockyardError]:
        """Call each command's hook with its argument, and return the refusals by command."""

        async def run(hook: Hook[Any], argument: Any, tx: Transaction) -> None:
            await hook(tx, argument)

        async def load(part: slice) -> object:
            commands = [command for command in list(hooks)[part] if has_rows(command)]
            return await self._functions.load(unit, commands)

        invocations = [
            command.build_invocation(
                unit,
                name_of(hook),
                partial(run, hook, argument),
                self._functions.options.timeout_seconds,
            )
            for command, (hook, argument) in hooks.items()
        ]

        unit.payloads += hooks.items()
        values = await invoke_handlers(unit, invocations, load)

        refusals = {}
        for command, error in zip(hooks, values, strict=True):
            if error is not None:
                note_payloads(error, command, hooks[command])
                refusals[command] = error
        return refusals


def _raise_first(refusals: Mapping[ActionCommand, DockyardError]) -> None:
    if refusals:
        raise next(iter(refusals.values()))


async def _load_results(
    unit: UnitOfWork, commands: Sequence[ActionCommand]
) -> dict[ActionCommand, StoredResult]:
    steps = await call_table.load_steps(unit.connection, commands)
    return {
        command: steps[command.step_key].results.get(command.operation) or NO_EFFECT
        for command in commands
    }


def _plan_action(command: ActionCommand, kind: CallKind) -> Progress:
    """Return an action's first call, which stores its request, or a rejection if no erasure would find that."""
    codec = command.action.request_codec
    request = codec.pack(command.request)

    try:
        name = f"the request of {command.action.name}"
        codec.check_subjects(command.request, command.transaction_id, name)
    except TypeError as error:
        return to_stored(InvalidRequestError(str(error)))
    return UnfinishedCall(command, kind, request)


def _to_outcome(refusal: DockyardError) -> Outcome:
    return to_stored(refusal) if isinstance(refusal, RejectedError) else refusal


async def _lock_open_steps(
    unit: UnitOfWork, verdicts: dict[ActionCommand, BarrierVerdict]
) -> dict[tuple[str, str], StepRecords]:
    """Lock and load the steps whose records decide what a command does. The others get empty records."""
    open_commands = [
        command
        for command, verdict in verdicts.items()
        if known_result(verdict) is None
        and not (command.operation is Operation.DO and isinstance(verdict, FirstAttemptVerdict))
    ]
    await call_table.lock_steps(unit.connection, open_commands)
    loaded = await call_table.load_steps(unit.connection, open_commands)

    empty = {command.step_key: StepRecords() for command in verdicts}
    return empty | loaded
