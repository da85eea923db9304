"""The admin routes with which an operator states the outcome of a failing call to an outside system. See ADR 12.

Such calls are listed and retried as dead letters, and share their log of actions.
"""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Annotated, NamedTuple

from fastapi import APIRouter
from msgspec.structs import replace
from pydantic import Field, JsonValue
from sqlalchemy import text

from dockyard.auth.routes import OPERATORS
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork, open_unit
from dockyard.errors import (
    ConflictError,
    InvalidRequestError,
    NotFoundError,
    RejectedError,
    UnknownContractError,
)
from dockyard.http.json_bodies import StrictJsonRoute
from dockyard.idempotency.barrier import Operation
from dockyard.idempotency.results import StoredResult, to_stored
from dockyard.jobs.table import RESTART_SQL
from dockyard.messaging.dead_letters import (
    RECORD_CALL_ACTION,
    DeadLetterActionIn,
    DeadLetterAuditEntryOut,
    MessageId,
    record_action,
)
from dockyard.participant.external import call_table
from dockyard.participant.external.call_table import UnfinishedCall
from dockyard.participant.external.calls import ExternalExecutor
from dockyard.participant.external.transactions import CompletedCall
from dockyard.payload_notes import split_note
from dockyard.payloads import check_size, contains_nul
from dockyard.validation import JUSTIFICATION

NO_EFFECT_REJECTION = to_stored(
    RejectedError(
        "an operator found that the outside call had no effect", code="call-had-no-effect"
    )
)

# Marks the job of a call whose saga has ended, and whose step a release has removed.
REMOVED_STEP_ATTRIBUTE = "is_removed_step"

SELECT_STEP = text(
    f"""
    SELECT substr(kind, 6) AS action, attributes->>'subject' AS transaction_id, attributes->>'step' AS step,
           attributes ? '{REMOVED_STEP_ATTRIBUTE}' AS is_removed
      FROM dockyard.jobs WHERE id = :call_id AND kind LIKE 'call:%'
    """  # noqa: S608  # Only a constant is interpolated.
)
# Locks as every attempt does: first the step, then its calls.
LOCK_STEP = text(
    "SELECT FROM dockyard.barrier WHERE (transaction_id, step, operation) = (:id, :step, 'do') FOR UPDATE"
)
LOCK_STARTED_CALL = text(
    f"""
    SELECT {call_table.COLUMNS}
      FROM dockyard.external_calls WHERE (transaction_id, step) = (:id, :step) AND kind IS NOT NULL FOR UPDATE
    """  # noqa: S608  # Only constants are interpolated.
)
DELETE_CALLS = text(
    """
    WITH calls AS (
        DELETE FROM dockyard.external_calls WHERE (transaction_id, step) = (:id, :step) RETURNING job_id, operation
    )
    DELETE FROM dockyard.jobs USING calls WHERE id = job_id RETURNING operation
    """
)
RESTART_CALL = text(
    f"""
    WITH call AS (
        UPDATE dockyard.external_calls
           SET restarts = restarts + 1, attempted = false, first_attempted_at = NULL, failed_at = now()
         WHERE (transaction_id, step) = (:id, :step) AND kind IS NOT NULL RETURNING job_id
    )
    UPDATE dockyard.jobs SET {RESTART_SQL}, due_at = now() FROM call WHERE id = job_id
    """  # noqa: S608  # Only constants are interpolated.
)


class NoEffectIn(DeadLetterActionIn):
    """A request body that states the outcome of an outside call, with evidence from the outside system."""

    evidence: Annotated[
        str,
        JUSTIFICATION,
        Field(
            description="What the outside system's records show.",
            examples=["Its support confirms it, case 4711."],
        ),
    ]


class TookEffectIn(NoEffectIn):
    """A request body that states that an outside call took effect."""

    result: dict[str, JsonValue] | None = Field(
        default=None,
        description="What the function of an action or a try would have returned. Others have no result.",
        examples=[{"number": 7}],
    )


class _LockedCall(NamedTuple):
    """A started call with its executor, and the SQL parameters that select its step."""

    executor: ExternalExecutor
    call: UnfinishedCall
    step: Mapping[str, str]


class CallResolver:
    """The operator's resolutions of one service's failing calls.

    Attributes:
        executors: The executor of each external action, by the action's name.
    """

    def __init__(self, context: FrameworkContext) -> None:
        self._context = context
        self.executors: dict[str, ExternalExecutor] = {}

    async def resolve(
        self, call_id: int, body: NoEffectIn, *, took_effect: bool, result: object = None
    ) -> DeadLetterAuditEntryOut:
        """Record a call's outcome, run its `after` hook and log the operator's action, all in one transaction.

        A confirm, cancel or compensation that had no effect is still needed, so it starts again with a new key. The
        call of a removed step has no code left to run, so its outcome is only logged.

        Raises:
            NotFoundError: If no failing call has this id.
            ConflictError: If an attempt is in flight, or a removed step's compensation would have to start again.
            InvalidRequestError: If the result does not fit the call.
        """
        async with open_unit(self._context) as unit:
            entry, locked = await self.accept(unit, call_id, body, took_effect=took_effect)
            if locked is None:
                return entry

            executor, call, step = locked
            if took_effect or call.command.operation is Operation.DO:
                stored = _to_result(call, result) if took_effect else NO_EFFECT_REJECTION
                stored = replace(stored, finished_at=self._context.clock.now())
                await executor.recorder.finish(unit, [CompletedCall(call, stored)])
            else:
                await unit.connection.execute(RESTART_CALL, step)

        return entry

    async def accept(
        self, unit: UnitOfWork, call_id: int, body: NoEffectIn, *, took_effect: bool
    ) -> tuple[DeadLetterAuditEntryOut, _LockedCall | None]:
        """Check a resolution and log it, without running the service's code. A dry run rolls this back.

        Returns:
            The log entry, and the call that is left to finish. A removed step leaves none.
        """
        steps = await unit.connection.execute(SELECT_STEP, {"call_id": call_id})
        found = steps.one_or_none()
        if found is None:
            raise NotFoundError(f"no failing outside call has the id {call_id}")

        step = {"id": found.transaction_id, "step": found.step}
        await unit.connection.execute(LOCK_STEP, step)

        action_type = "took-effect" if took_effect else "no-effect"
        record = partial(
            record_action, unit.connection, RECORD_CALL_ACTION, action_type, call_id, body
        )
        if found.is_removed and found.action not in self.executors:
            entry = await record()
            await _delete_calls_of_removed_step(unit, step, took_effect=took_effect)
            return entry, None

        locked = await self._lock_call(unit, found.action, step)
        return await record(), locked

    async def _lock_call(
        self, unit: UnitOfWork, action: str, step: Mapping[str, str]
    ) -> _LockedCall:
        """Lock and return the started call of a locked step. A failing cancellation has none of its own."""
        executor = self.executors.get(action)
        if executor is None:
            raise UnknownContractError(f"this release has no external action {action}")

        rows = await unit.connection.execute(LOCK_STARTED_CALL, step)
        if not rows:
            raise ConflictError(
                "the call has finished or has not begun, so it has no outcome to state"
            )

        call = call_table.to_call(executor.functions.action, rows[0])
        if call.attempt_age_seconds < executor.functions.max_attempt_seconds:
            raise ConflictError(
                "an attempt of the call is in flight; check the outside system again when it has ended",
                code="call-in-flight",
            )
        return _LockedCall(executor, call, step)


async def _delete_calls_of_removed_step(
    unit: UnitOfWork, step: Mapping[str, str], *, took_effect: bool
) -> None:
    deleted = await unit.connection.execute(DELETE_CALLS, step)
    if not took_effect and Operation.DO not in deleted.column():
        raise ConflictError(
            "this call is still needed, but its step was removed: make it by hand, and state that it took effect"
        )


def _to_result(call: UnfinishedCall, result: object) -> StoredResult:
    if call.command.operation is not Operation.DO:
        if result is not None:
            raise _invalid_result_error(f"a {call.kind} call has no result: leave it out")
        return call.success

    codec = call.command.action.result_codec
    if result is None and codec.type is not type(None):
        raise _invalid_result_error(
            f"the result is missing: give the fields of {codec.name} as a JSON object"
        )
    if contains_nul(result):
        raise _invalid_result_error("the result has a NUL character, which a saga cannot store")

    try:
        decoded = codec.from_json(result)
    except InvalidRequestError as error:
        raise _invalid_result_error(error.message) from error

    data, note = split_note(codec.pack(decoded))
    return StoredResult(check_size(data, "the result"), note=note)


def _invalid_result_error(message: str) -> InvalidRequestError:
    return InvalidRequestError(message, fields={"result": message})


def resolution_router(get_context: Callable[[], FrameworkContext]) -> APIRouter:
    """Create the admin routes under `/v1/messages` that resolve outside calls."""
    routes = APIRouter(
        prefix="/v1/messages",
        tags=["messages"],
        route_class=StrictJsonRoute,
        dependencies=OPERATORS,
    )

    @routes.post("/{message_id}/took-effect")
    async def resolve_call_with_effect(
        message_id: MessageId, body: TookEffectIn
    ) -> DeadLetterAuditEntryOut:
        """State that a failing call to an outside system took effect. The work that waits for it continues."""
        resolver = get_context().get(CallResolver)
        return await resolver.resolve(int(message_id), body, took_effect=True, result=body.result)

    @routes.post("/{message_id}/no-effect")
    async def resolve_call_without_effect(
        message_id: MessageId, body: NoEffectIn
    ) -> DeadLetterAuditEntryOut:
        """State that a failing call to an outside system had no effect, and will have none.

        An action or a try is rejected. A confirm, cancel or compensation starts again with a new idempotency key.
        """
        resolver = get_context().get(CallResolver)
        return await resolver.resolve(int(message_id), body, took_effect=False)

    return routes
