"""The admin route that checks an operator's action on a dead letter.

The rules are partly in the action's SQL statements, so a dry run executes those and rolls them back.
"""

from collections.abc import Callable
from contextlib import suppress

from fastapi import APIRouter
from pydantic import Field

from dockyard.admin.repair_rules import DryRunRollbackError
from dockyard.auth.routes import OPERATORS
from dockyard.context.framework_context import FrameworkContext
from dockyard.context.unit_of_work import UnitOfWork, open_unit
from dockyard.http.json_bodies import RequestBody, ResponseBody, StrictJsonRoute
from dockyard.messaging.dead_letters import (
    MessageActionType,
    MessageId,
    RetryDeadLetterIn,
    SkipDeadLetterIn,
    retry_dead_letter,
    skip_dead_letter,
)
from dockyard.participant.external.resolution import CallResolver, NoEffectIn

ASSUMED_INPUT = {"justification": "dry run", "evidence": "assumed"}


class MessageDryRunIn(RequestBody):
    """A request to check an action on a dead letter without applying it."""

    action: MessageActionType = Field(description="The action to check.", examples=["retry"])


class MessageDryRunOut(ResponseBody):
    """A response body that names an action that would be accepted."""

    action: MessageActionType


def message_dry_run_router(get_context: Callable[[], FrameworkContext]) -> APIRouter:
    """Create the admin route `/v1/messages/{message_id}/dry-run`."""
    routes = APIRouter(prefix="/v1/messages", tags=["messages"], route_class=StrictJsonRoute)

    # Not a parameter of the actions: a replica of an earlier release would ignore it, and apply the action.
    @routes.post("/{message_id}/dry-run", dependencies=OPERATORS)
    async def check_message_action(
        message_id: MessageId, body: MessageDryRunIn
    ) -> MessageDryRunOut:
        """Check an action by its own rules, and change nothing. Returns the action's 404 or 409 if it would be refused.

        It runs none of the service's handlers, and assumes that the result of a call will fit.
        """
        with suppress(DryRunRollbackError):
            async with open_unit(get_context()) as unit:
                await _begin_action(unit, body.action, int(message_id))
                raise DryRunRollbackError

        return MessageDryRunOut(action=body.action)

    return routes


async def _begin_action(unit: UnitOfWork, action: MessageActionType, message_id: int) -> None:
    match action:
        case "retry":
            await retry_dead_letter(unit.connection, message_id, RetryDeadLetterIn(**ASSUMED_INPUT))
        case "skip":
            await skip_dead_letter(unit.connection, message_id, SkipDeadLetterIn(**ASSUMED_INPUT))
        case "took-effect" | "no-effect":
            resolver = unit.context.get(CallResolver)
            body = NoEffectIn(**ASSUMED_INPUT)
            await resolver.accept(unit, message_id, body, took_effect=action == "took-effect")
