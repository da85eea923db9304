"""The search for the steps of another saga that an `undo` step must reverse. See ADR 87.

The other saga's log has its items, and `saga_versions` has the names of the steps that it started with. An `undo` that
cannot be sure to have every key fails, so its saga retries and is then parked.
"""

import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

from sqlalchemy import text

from dockyard.db.database import Database
from dockyard.errors import ConflictError
from dockyard.participant.action import Action
from dockyard.saga.definition import InvalidSagaDefinitionError, OtherSteps, SagaPlan
from dockyard.saga.description import StepDescription, describe_steps
from dockyard.saga.log import StoredSaga
from dockyard.saga.run import transaction_id_of
from dockyard.saga.selection import item_key, step_key
from dockyard.saga.state_machine import SagaState, fold
from dockyard.saga.step_invoker import ActivityAttempt

SELECT_STEPS = text(
    "SELECT steps::text FROM dockyard.saga_versions WHERE (saga, version, steps_hash) = (:saga, :version, :steps_hash)"
)
SELECT_ALL_STEPS = text("SELECT steps::text FROM dockyard.saga_versions ORDER BY saga, version, steps_hash")
IS_CHOREOGRAPHED = text("SELECT true FROM dockyard.tracked_choreographies WHERE transaction_id = :id")


class StepFinder:
    """The participant that lists the keys for an `undo` step."""

    def __init__(self, database: Database, load: Callable[[str], Awaitable[StoredSaga | None]]) -> None:
        self._database = database
        self._load = load

    async def execute(self, wanted: OtherSteps, attempt: ActivityAttempt) -> list[str]:
        """Return the keys of the saga `attempt.saga_id` to undo, latest first. Raises `ConflictError` if in doubt."""
        saga_id = attempt.saga_id
        is_first = saga_id == transaction_id_of(saga_id)
        stored = await self._load(saga_id)
        if stored is None and not is_first:
            raise ConflictError(f"the saga {saga_id} has not started, or its log was purged")
        async with self._database.read() as connection:
            if stored is not None:
                instance = stored.instance
                version = {"saga": instance.saga, "version": instance.version, "steps_hash": instance.steps_hash}
                calls = _calls_of(wanted.action, json.loads(await connection.scalar(SELECT_STEPS, version)))
            elif await connection.scalar(IS_CHOREOGRAPHED, {"id": saga_id}):
                calls = []
            else:
                versions = (await connection.execute(SELECT_ALL_STEPS)).column()
                return _guess_keys(wanted, saga_id, [step for steps in versions for step in json.loads(steps)])
        if stored is not None and (calls or not is_first):
            return _list_keys(wanted, saga_id, calls, fold(stored.entries))
        # A choreography or `Coordinator.call` uses the name of the action.
        if stored is None and wanted.step not in {"", wanted.action.name}:
            raise ConflictError(f"{saga_id} is choreographed, so it has no step {wanted.step}: omit `step`")
        return [wanted.step or wanted.action.name]


def _list_keys(wanted: OtherSteps, saga_id: str, calls: Sequence[StepDescription], state: SagaState) -> list[str]:
    """Return the keys of a saga's steps and items. Undoing a key that was never sent has no effect, and blocks it."""
    if not (steps := [step for step in calls if wanted.step in {"", step["key"]}]):
        names = ", ".join(step["key"] for step in calls) or "none"
        raise ConflictError(f"the saga {saga_id} has no such step; its steps that call {wanted.action.name}: {names}")
    keys = []
    for step in steps:
        name, key = step["name"], step_key(step["key"], saga_id)
        if step.get("selector") != "for_each":
            keys.append(key)
        elif name in state.results:
            keys += [item_key(key, item) for item in state.results[name]]
        elif not (state.outcome or state.undo or state.step_state(name).done):
            raise ConflictError(f"the saga {saga_id} may still start items of {name}: abort it, or let it continue")
    return keys[::-1]


def _guess_keys(wanted: OtherSteps, saga_id: str, stored_steps: Iterable[StepDescription]) -> list[str]:
    """Return every key that a transaction without a log may have used, in any version of any saga."""
    steps = [step for step in _calls_of(wanted.action, stored_steps) if wanted.step in {"", step["key"]}]
    if any(step.get("selector") == "for_each" for step in steps):
        raise ConflictError(
            f"the items of {wanted.action.name} cannot be listed: the saga {saga_id} has not started, or its log was"
            " purged after TRANSACTION_HISTORY_RETENTION_DAYS"
        )
    return list(dict.fromkeys([*(step["key"] for step in reversed(steps)), wanted.step or wanted.action.name]))


def _calls_of(action: Action[Any, Any], steps: Iterable[StepDescription]) -> list[StepDescription]:
    call = action.participant, action.name, "do"
    return [step for step in steps if (step["participant"], step["action"], step["operation"]) == call]


def check_undo_steps(plans: Sequence[SagaPlan], choreographed: Iterable[Action[Any, Any]]) -> None:
    """Raise `InvalidSagaDefinitionError` for an `undo` of a step that none of a coordinator's declarations has."""
    declared = [step for plan in plans for step in describe_steps(plan)]
    plain = {(action.participant, action.name) for action in choreographed}
    for plan in plans:
        for wanted in (step.undoes for step in plan.steps if step.undoes):
            action = wanted.action
            names = {step["key"] for step in _calls_of(action, declared)}
            names |= {action.name} if (action.participant, action.name) in plain else set()
            if not any(wanted.step in {"", name} for name in names):
                raise InvalidSagaDefinitionError(
                    f"saga {plan.name} undoes {wanted.step or action.name}, but no saga or choreography that is passed"
                    f" to `service.coordinator` has such a step; those that call {action.participant}.{action.name}:"
                    f" {', '.join(sorted(names)) or 'none'}"
                )


def undoes_first_saga(plan: SagaPlan) -> bool:
    """Return whether a plan has an `undo` of the transaction's first saga that its own steps cannot satisfy."""
    wanted = [step.undoes for step in plan.steps if step.undoes and step.undoes.saga_id is None]
    return any(not _calls_of(undo.action, describe_steps(plan)) for undo in wanted)
