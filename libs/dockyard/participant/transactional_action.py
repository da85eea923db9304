"""Actions whose whole effect is in the service's database: batching, the idempotency barrier and holds. See ADR 7."""

from abc import abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import Any, Generic, TypeGuard, TypeVar

from sqlalchemy import text

from dockyard.core.context import ServiceContext
from dockyard.core.execution_mode import ExecutionMode
from dockyard.core.unit_of_work import UnitOfWork
from dockyard.db.batch_sql import text_arrays
from dockyard.errors import InDoubtError, RejectedError
from dockyard.participant.action_command import ActionCommand
from dockyard.participant.barrier import BarrierVerdict, FirstAttemptVerdict, InProgressVerdict, Operation
from dockyard.participant.holds import add_holds, delete_holds, lock_holds, step_columns
from dockyard.participant.registered_action import RegisteredAction
from dockyard.participant.results import (
    NO_EFFECT,
    Outcome,
    StoredResult,
    from_outcome,
    known_result,
    record_outcomes,
    to_outcome,
    to_result,
)
from dockyard.participant.runtime import ParticipantRuntime, group_by_action
from dockyard.participant.two_phase import TwoPhaseResource
from dockyard.runtime.batching import Batcher

RequestT = TypeVar("RequestT")
ResultT = TypeVar("ResultT")

SELECT_STEP_RESULTS = text(
    """
    SELECT transaction_id, step, operation, result
      FROM barrier JOIN unnest(:transaction_ids, :steps) AS wanted (transaction_id, step) USING (transaction_id, step)
     WHERE result IS NOT NULL
    """
).bindparams(*text_arrays("transaction_ids", "steps"))


class Phase(StrEnum):
    """The parts of an action that a service implements.

    Attributes:
        ACT: Perform the action. Two-phase commit runs this in a prepared transaction.
        TRY: Reserve what the action needs (TCC).
        CONFIRM: Make a reservation final.
        CANCEL: Release a reservation that was not confirmed.
        COMPENSATE: Reverse an action that was performed or confirmed.
    """

    ACT = "act"
    TRY = "try"
    CONFIRM = "confirm"
    CANCEL = "cancel"
    COMPENSATE = "compensate"


@dataclass(frozen=True, slots=True, eq=False)
class ActionWork(Generic[ResultT]):
    """A command that has passed the barrier and must now take effect.

    Attributes:
        command: The command, with the request for `ACT` and `TRY`.
        phase: What to do.
        result: For the other phases, what `ACT` or `TRY` returned.
    """

    command: ActionCommand
    phase: Phase
    result: ResultT | None = None


class TransactionalAction(RegisteredAction[RequestT, ResultT]):
    """An action that takes effect in the database transaction of its idempotency record. Subclasses add `apply`."""

    @abstractmethod
    async def apply(
        self, unit: UnitOfWork, work: Sequence[ActionWork[ResultT]], *, wait_for_locks: bool
    ) -> Sequence[ResultT | Exception | None]:
        """Apply new commands of this action, and return one result or exception for each, in order.

        An item that gets an exception must have left no writes. Only the results of `ACT` and `TRY` are used. Unless
        `wait_for_locks` is set, an item that needs a locked row should get a `LockTimeoutError` at once.
        """

    def start(self, context: ServiceContext) -> None:
        """Add the action to one run, and create the queues that all of the service's actions share."""
        super().start(context)
        context.get(_create_batcher)
        context.get(TwoPhaseResource)

    async def execute(self, runtime: ParticipantRuntime, command: ActionCommand, deadline_at: float) -> ResultT | None:
        """Execute a command in the next batch, or in a prepared transaction."""
        outcome = await self._submit(runtime.context, command, deadline_at)
        return to_result(outcome, self.action.result_codec)

    async def execute_in_unit(
        self, runtime: ParticipantRuntime, unit: UnitOfWork, commands: Sequence[ActionCommand]
    ) -> list[Any]:
        """Execute commands in the caller's unit of work, waiting for locks."""
        outcomes = await self.apply_once(unit, commands)
        return [from_outcome(outcome, self.action.result_codec) for _, outcome in outcomes]

    async def apply_once(
        self, unit: UnitOfWork, commands: Sequence[ActionCommand], *, wait_for_locks: bool = True
    ) -> list[tuple[BarrierVerdict, Outcome]]:
        """Pass commands through the barrier, apply the new ones, and return each verdict and outcome, in order."""
        barrier = unit.context.safeguards.barrier(unit.connection)
        claimed = await barrier.claim([command.claim_request for command in commands])
        verdicts = dict(zip(commands, claimed, strict=True))
        plans = await self._plan(unit, verdicts)
        work = [plan for plan in plans.values() if isinstance(plan, ActionWork)]
        values = await self.apply(unit, work, wait_for_locks=wait_for_locks) if work else []
        outcomes = {command: plan for command, plan in plans.items() if not isinstance(plan, ActionWork)}
        outcomes |= {item.command: self._to_outcome(item, value) for item, value in zip(work, values, strict=True)}
        await record_outcomes(barrier, [(command.key, verdicts[command], outcomes[command]) for command in commands])
        await _update_holds(unit, work, outcomes)
        return [(verdicts[command], outcomes[command]) for command in commands]

    async def _submit(self, context: ServiceContext, command: ActionCommand, deadline_at: float) -> Outcome:
        """Run a command in a batch or a prepared transaction.

        A commit or rollback of two-phase commit joins a batch afterwards, which stores its idempotency record.
        """
        if command.mode is ExecutionMode.PREPARE:
            two_phase = context.get(TwoPhaseResource)
            if command.operation is Operation.DO:
                return await two_phase.prepare(command, partial(self._vote, command), deadline_at)
            await two_phase.finish(command, wait_for_locks=True)
        return await context.get(_create_batcher).submit((self, command), deadline=deadline_at, wait_for_locks=True)

    async def _vote(self, command: ActionCommand, unit: UnitOfWork, wait_for_locks: bool) -> tuple[Outcome, bool]:
        ((verdict, outcome),) = await self.apply_once(unit, [command], wait_for_locks=wait_for_locks)
        return outcome, isinstance(verdict, FirstAttemptVerdict) and _is_success(outcome)

    async def _plan(
        self, unit: UnitOfWork, verdicts: dict[ActionCommand, BarrierVerdict]
    ) -> dict[ActionCommand, ActionWork[ResultT] | Outcome]:
        """Decide for each command which phase to apply, or its outcome if there is nothing to apply."""
        known = {command: known_result(verdict) for command, verdict in verdicts.items()}
        completions = [
            command for command in verdicts if known[command] is None and command.operation is not Operation.DO
        ]
        holds = await lock_holds(unit.connection, completions)
        unheld_confirms = [
            command
            for command in completions
            if command.operation is Operation.CONFIRM and command.step_key not in holds
        ]
        plans: dict[ActionCommand, ActionWork[ResultT] | Outcome] = {}
        confirm_outcomes = await _confirm_without_hold(unit, unheld_confirms)
        for command, verdict in verdicts.items():
            if (outcome := known[command] or confirm_outcomes.get(command)) is not None:
                plans[command] = outcome
            elif command.operation is Operation.DO:
                plans[command] = ActionWork(command, Phase.TRY if command.mode is ExecutionMode.RESERVE else Phase.ACT)
            elif command.step_key in holds:
                phase = Phase.CONFIRM if command.operation is Operation.CONFIRM else Phase.CANCEL
                plans[command] = ActionWork(command, phase, self.action.result_codec.decode(holds[command.step_key]))
            else:
                plans[command] = await self._plan_compensation(unit, command, verdict)
        return plans

    async def _plan_compensation(
        self, unit: UnitOfWork, command: ActionCommand, verdict: BarrierVerdict
    ) -> ActionWork[ResultT] | Outcome:
        assert isinstance(verdict, FirstAttemptVerdict | InProgressVerdict), "other verdicts have a known result"
        if verdict.do_result is not None:
            result = from_outcome(StoredResult.decode(verdict.do_result), self.action.result_codec)
            return ActionWork(command, Phase.COMPENSATE, result)
        (found,) = await unit.run_each([command], partial(self.find_purged_result, unit))
        if isinstance(found, Exception):
            return found
        return NO_EFFECT if found is None else ActionWork(command, Phase.COMPENSATE, found)

    def _to_outcome(self, item: ActionWork[ResultT], value: ResultT | Exception | None) -> Outcome:
        """Convert what `apply` returned. A successful confirm or compensation repeats the action's result."""
        if isinstance(value, RejectedError) and item.phase in (Phase.CONFIRM, Phase.CANCEL):
            # A stored rejection would be replayed to every retry, so the hold could never end.
            return InDoubtError(f"the {item.phase} handler must not reject: {value.message}", code="internal")
        is_own_value = isinstance(value, Exception) or item.phase in (Phase.ACT, Phase.TRY)
        reported: Any = value if is_own_value else item.result
        return to_outcome(reported, self.action.result_codec)


async def _confirm_without_hold(unit: UnitOfWork, commands: Sequence[ActionCommand]) -> dict[ActionCommand, Outcome]:
    """Return the outcomes of confirms that find no reservation, as after the commit of a prepared transaction."""
    if not commands:
        return {}
    rows = await unit.connection.execute(SELECT_STEP_RESULTS, step_columns(commands))
    results = {(*step_key, operation): StoredResult.decode(result) for *step_key, operation, result in rows}
    successes = {key: result for key, result in results.items() if not result.code}
    not_found = RejectedError("the transaction has no held or prepared action to confirm", code="hold-not-found")

    def decide(command: ActionCommand) -> Outcome:
        performed = successes.get((*command.step_key, Operation.DO))
        if performed is None:
            return to_outcome(not_found, command.action.result_codec)
        return NO_EFFECT if (*command.step_key, Operation.UNDO) in successes else performed

    return {command: decide(command) for command in commands}


async def _update_holds(
    unit: UnitOfWork, work: Sequence[ActionWork[Any]], outcomes: dict[ActionCommand, Outcome]
) -> None:
    """Add the holds of new reservations, and delete those of ended reservations and prepared transactions."""
    succeeded = {command: outcome.payload or b"" for command, outcome in outcomes.items() if _is_success(outcome)}
    applied = [item for item in work if item.command in succeeded]
    new_holds = [(item.command, succeeded[item.command]) for item in applied if item.phase is Phase.TRY]
    await add_holds(unit.context, unit.connection, new_holds)
    ended = {item.command for item in applied if item.phase in (Phase.CONFIRM, Phase.CANCEL)}
    ended |= {
        command
        for command in succeeded
        if command.mode is ExecutionMode.PREPARE and command.operation is not Operation.DO
    }
    await delete_holds(unit.connection, list(ended))


def _is_success(outcome: Outcome) -> TypeGuard[StoredResult]:
    return isinstance(outcome, StoredResult) and not outcome.code


_BatchItem = tuple[TransactionalAction[Any, Any], ActionCommand]


def _create_batcher(context: ServiceContext) -> Batcher[_BatchItem, Outcome]:
    """Create the one queue of all of a service's actions, so that a process's batches never compete for a row.

    These batches do not wait for locks, so a command that releases a lock never queues behind one that waits for it.
    A command that needs a locked row moves to a second queue, which may use a quarter of the pool's connections.
    """

    async def run_batch(batch: Sequence[_BatchItem], *, wait_for_locks: bool) -> list[Outcome]:
        handlers = {command.action.name: handler for handler, command in batch}
        outcomes: dict[ActionCommand, Outcome] = {}
        async with context.unit(wait_for_locks=wait_for_locks) as unit:
            for name, commands in group_by_action([command for _, command in batch]):
                applied = await handlers[name].apply_once(unit, commands, wait_for_locks=wait_for_locks)
                outcomes.update(zip(commands, (outcome for _, outcome in applied), strict=True))
        return [outcomes[command] for _, command in batch]

    batcher: Batcher[_BatchItem, Outcome] = Batcher(
        context.name,
        partial(run_batch, wait_for_locks=False),
        key=lambda item: item[1].step_key,
        blocked_handler=partial(run_batch, wait_for_locks=True),
        blocked_in_flight_max=max(1, context.settings.database_pool_size // 4),
    )
    context.on_drain(batcher.drain)
    return batcher
