"""The search for the steps of another saga that an `undo` step must reverse. See ADR 4.

The other saga's log has its items, and `saga_versions` has the names of the steps that it started with. An `undo` that
cannot be sure to have every key fails, so its saga retries and is then parked.
"""

import json
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Any

from sqlalchemy import text

from dockyard.db.connection import Rows
from dockyard.db.database import Database
from dockyard.errors import ConflictError
from dockyard.participant.action import Action
from dockyard.saga.definition import InvalidSagaDefinitionError, OtherSteps, SagaPlan, StepKind
from dockyard.saga.description import StepDescription, describe_steps
from dockyard.saga.log import StoredSaga
from dockyard.saga.log_entries import ConditionDecided
from dockyard.saga.run import transaction_id_of
from dockyard.saga.selection import item_key, step_key
from dockyard.saga.state_machine import fold
from dockyard.saga.step_invoker import ActivityAttempt

SELECT_STEPS = text(
    "SELECT steps::text FROM dockyard.saga_versions WHERE (saga, version, steps_hash) = (:saga, :version, :steps_hash)"
)
SELECT_LATER_STEPS = text(
    """
    SELECT DISTINCT steps::text FROM dockyard.sagas JOIN dockyard.saga_versions USING (saga, version, steps_hash)
     WHERE saga_id > :id || '/' AND saga_id < :id || '0'
    """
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
                steps = json.loads(await connection.scalar(SELECT_STEPS, version))
                if is_first and not _calls_of(wanted.action, steps):
                    later = _parse_all(await connection.execute(SELECT_LATER_STEPS, {"id": saga_id}))
                    _check_nothing_is_missed(wanted, saga_id, steps, later)
                    return [wanted.step or wanted.action.name]  # In case `Coordinator.call` has sent it.
                return _list_keys(wanted, stored, _calls_of(wanted.action, steps))
            if await connection.scalar(IS_CHOREOGRAPHED, {"id": saga_id}):
                if wanted.step not in {"", wanted.action.name}:
                    raise ConflictError(f"{saga_id} is choreographed, so it has no step {wanted.step}: omit `step`")
                return [wanted.action.name]
            return _guess_keys(wanted, saga_id, _parse_all(await connection.execute(SELECT_ALL_STEPS)))


def _parse_all(versions: Rows) -> list[StepDescription]:
    return [step for steps in versions.column() for step in json.loads(steps)]


def _check_nothing_is_missed(
    wanted: OtherSteps, saga_id: str, steps: Iterable[StepDescription], later_steps: Iterable[StepDescription]
) -> None:
    """Refuse to skip an action that the first saga lacks, if a later saga or another action may have its effect."""
    if _calls_of(wanted.action, later_steps):
        raise ConflictError(
            f"the saga {saga_id} does not call {wanted.action.name}, but a later one does: pass `saga_id`"
        )
    calls = (step for step in steps if step["mode"] and step["operation"] == "do")
    effects = (step for step in calls if step["has_compensation"] or step["kind"] == StepKind.PIVOT)
    if kept := [step["key"] for step in effects if (step["participant"], step["action"]) not in wanted.all_undone]:
        raise ConflictError(
            f"the saga {saga_id} does not call {wanted.action.name}, and no `undo` reverses its steps"
            f" {', '.join(kept)}: undo those too, or start another kind of cancellation for it"
        )


def _list_keys(wanted: OtherSteps, stored: StoredSaga, calls: Sequence[StepDescription]) -> list[str]:
    """Return the keys of a saga's steps and items. Undoing a key that was never sent has no effect, and blocks it."""
    saga_id, state = stored.instance.saga_id, fold(stored.entries)
    if not (steps := [step for step in calls if wanted.step in {"", step["key"]}]):
        names = ", ".join(step["key"] for step in calls) or "none"
        raise ConflictError(f"the saga {saga_id} has no such step; its steps that call {wanted.action.name}: {names}")
    not_needed = {entry.step for entry in stored.entries if isinstance(entry, ConditionDecided) and not entry.value}
    keys = []
    for step in (step for step in steps if step["name"] not in not_needed):
        name, key = step["name"], step_key(step["key"], saga_id)
        items = state.results.get(name, ()) if step.get("selector") == "for_each" else None
        must_wait = items is not None and name not in state.results
        if step["kind"] == StepKind.RETRIABLE:  # Blocking a step after the pivot would park its saga.
            must_wait |= not all(state.step_state(sent).done for sent in _expand(name, items))
        if must_wait and not (state.outcome or state.undo or state.step_state(name).done):
            raise ConflictError(f"the saga {saga_id} may still run {name}: abort it, or let it continue")
        keys += _expand(key, items)
    return keys[::-1]


def _expand(key: str, items: Iterable[str] | None) -> list[str]:
    return [key] if items is None else [item_key(key, item) for item in items]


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
