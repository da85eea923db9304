"""The requests for each target of a repair: its dry run, the action, and the outcome that follows.

An action that a service has accepted is only `queued`. It is `done` once the service shows its effect.
"""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal, NamedTuple
from urllib.parse import quote

import httpx

from dockyard.errors import DockyardError, IdempotencyKeyReusedError, InDoubtError, NotFoundError
from dockyard_cli.admin_api import explain_missing_route, is_refusal, transaction_path
from dockyard_cli.api_client import ApiResponseError
from dockyard_cli.bulk_admin_actions import CONCURRENCY, PAGE_SIZE
from dockyard_cli.console.admin_client import AdminClient, Responses, status_of
from dockyard_cli.console.repair_actions import Confirmation, Selection

MESSAGES_PATH = "/v1/messages"
# The refusals that other input may resolve, such as a corrected signal or `force`.
CORRECTABLE_STATUSES = (httpx.codes.CONFLICT, httpx.codes.UNPROCESSABLE_ENTITY)
# The outcomes in the admin API after which nothing is left to wait for.
FINAL_OUTCOMES = {
    "closed-completed": "closed as completed",
    "closed-rejected": "closed as failed",
    "accepted": "the signal was accepted",
    "kept": "the signal is kept until the saga reaches its wait",
    "duplicate": "the saga already had this signal, so nothing has changed",
}
# The effect of each action on a dead letter that has left the queue.
MESSAGE_EFFECTS = {
    "retry": "it has left the queue",
    "skip": "it was discarded",
    "took-effect": "it is recorded that the call took effect",
    "no-effect": "it is recorded that the call had no effect",
}
QUEUED = "the service has accepted the action, and the outcome is not known yet"


class Target(NamedTuple):
    """A transaction or a dead letter, and the service that has it."""

    service: str
    id: str

    def __str__(self) -> str:
        return f"{self.service}:{self.id}"


@dataclass(frozen=True, slots=True)
class DryRun:
    """Whether an action would be accepted for a target, the reason, and the target's current state."""

    target: Target
    verdict: Literal["allowed", "needs force", "refused", "not checked"]
    text: str = ""
    state: str = ""


@dataclass(frozen=True, slots=True)
class RepairOutcome:
    """The latest known outcome of an operator's action on one target.

    Attributes:
        is_final: False if the outcome can still change, so the page keeps polling.
        is_correctable: True if the action was refused, but might be accepted with other input.
    """

    target: Target
    status: Literal["queued", "done", "failed", "unknown"]
    text: str
    is_final: bool = True
    is_correctable: bool = False


async def run_dry(admin: AdminClient, selection: Selection) -> list[DryRun]:
    """Check an action for each target, and change nothing."""
    if selection.kind == "transaction":
        return await _for_each(selection.targets, partial(_check_transaction, admin, selection))

    listed = await admin.get_all(MESSAGES_PATH, state="dead-lettered", page_size=PAGE_SIZE)
    return await _for_each(selection.targets, partial(_check_message, admin, selection, listed))


async def send_action(
    admin: AdminClient, confirmation: Confirmation, body: Mapping[str, Any]
) -> list[RepairOutcome]:
    """Send an action to each target. An error affects only that target's outcome."""
    return await _for_each(confirmation.targets, partial(_send, admin, confirmation, body))


async def find_outcomes(admin: AdminClient, selection: Selection) -> list[RepairOutcome]:
    """Ask what has become of the targets of an accepted action."""
    find = _find_transaction_outcome if selection.kind == "transaction" else _find_message_outcome

    async def ask(target: Target) -> RepairOutcome:
        try:
            return await find(admin, selection.action, target)
        except DockyardError as error:
            reason = _explain(error, target)
            text = f"the action was accepted, but its outcome cannot be read: {reason}"
            return RepairOutcome(target, "unknown", text, is_final=False)

    return await _for_each(selection.targets, ask)


def _parse(targets: Sequence[str]) -> list[Target]:
    parts = (target.partition(":") for target in dict.fromkeys(targets))
    return [Target(service, key) for service, _, key in parts]


async def _for_each[T](
    targets: Sequence[str], function: Callable[[Target], Awaitable[T]]
) -> list[T]:
    """Call a function for each target, a few at a time."""
    slots = asyncio.Semaphore(CONCURRENCY)

    async def run(target: Target) -> T:
        async with slots:
            return await function(target)

    return await asyncio.gather(*map(run, _parse(targets)))


async def _check_transaction(admin: AdminClient, selection: Selection, target: Target) -> DryRun:
    """Ask the coordinator, which has the action's rules."""
    path = f"{transaction_path(target.id)}/dry-run"

    async def find_refusal(*, force: bool) -> str:
        try:
            await admin.check(target.service, path, {"action": selection.action, "force": force})
        except ApiResponseError as error:
            if not is_refusal(error):
                raise
            return error.message
        return ""

    state = ""
    try:
        state = _describe_state(await _get_transaction(admin, target))
        refusal = await find_refusal(force=False)
        if refusal and selection.get_action().can_force and not await find_refusal(force=True):
            return DryRun(target, "needs force", refusal, state)
    except DockyardError as error:
        return _to_dry_run(error, target, state)

    return DryRun(target, "refused" if refusal else "allowed", refusal, state)


async def _check_message(
    admin: AdminClient, selection: Selection, listed: Responses, target: Target
) -> DryRun:
    """Ask the service, which has the action's rules. `listed` only describes the target."""
    if target.service in listed.errors:
        return DryRun(target, "not checked", listed.errors[target.service])

    state = ""
    for item in listed.bodies.get(target.service, {}).get("messages", ()):
        if item["message_id"] == target.id:
            state = f"{item['kind']} {item['type']} for {item['subject']}: {item['error']}"

    path = f"{_message_path(target.id)}/dry-run"
    try:
        await admin.check(target.service, path, {"action": selection.action})
    except DockyardError as error:
        return _to_dry_run(error, target, state)

    return DryRun(target, "allowed", state=state)


def _to_dry_run(error: DockyardError, target: Target, state: str) -> DryRun:
    if is_refusal(error):
        return DryRun(target, "refused", error.message, state)
    return DryRun(target, "not checked", _explain(error, target), state)


def _explain(error: DockyardError, target: Target) -> str:
    return explain_missing_route(error, target.service) or error.message


async def _get_transaction(admin: AdminClient, target: Target) -> dict[str, Any]:
    detail = await admin.get(target.service, transaction_path(target.id))
    if "transaction" not in detail:
        raise NotFoundError(f"{target.id} is not a transaction")
    return dict(detail["transaction"])


def _describe_state(transaction: Mapping[str, Any]) -> str:
    if transaction["status"] == "waiting":
        types = "".join(
            f"; {name} takes {fields}" for name, fields in transaction["signals"].items()
        )
        return f"waiting for {transaction['waits_for']}{types}"

    step = f" at {transaction['step']}" if transaction["step"] else ""
    reason = transaction["failure"] if transaction["status"] == "ended" else transaction["reason"]
    return f"{transaction['state']}{step}: {reason}".removesuffix(": ")


def _message_path(message_id: str) -> str:
    return f"{MESSAGES_PATH}/{quote(message_id, safe='')}"


async def _send(
    admin: AdminClient, confirmation: Confirmation, body: Mapping[str, Any], target: Target
) -> RepairOutcome:
    action = confirmation.action
    is_message = confirmation.kind == "message"
    path = _message_path(target.id) if is_message else transaction_path(target.id)

    # The id may be too long for an idempotency key, or not valid in a header.
    key = f"{confirmation.key}/{hashlib.sha256(path.encode()).hexdigest()}"
    try:
        result = await admin.post(target.service, f"{path}/{action}", body, key)
    except DockyardError as error:
        return _to_outcome(error, target)

    if is_message and action in {"skip", "took-effect"}:
        return RepairOutcome(target, "done", MESSAGE_EFFECTS[action])
    if not is_message and result["action"]["outcome"] in FINAL_OUTCOMES:
        return RepairOutcome(target, "done", FINAL_OUTCOMES[result["action"]["outcome"]])
    return RepairOutcome(target, "queued", QUEUED, is_final=False)


def _to_outcome(error: DockyardError, target: Target) -> RepairOutcome:
    status = status_of(error) if isinstance(error, ApiResponseError) else 0
    if isinstance(error, InDoubtError) or httpx.codes.is_server_error(status):
        text = f"{error.message}. The log of operator actions shows whether it was accepted"
        return RepairOutcome(target, "unknown", text)

    if error.code == IdempotencyKeyReusedError.default_code:
        text = "this form was already applied with other input, so nothing more has changed"
        return RepairOutcome(target, "failed", text)

    is_correctable = status in CORRECTABLE_STATUSES
    return RepairOutcome(target, "failed", error.message, is_correctable=is_correctable)


async def _find_transaction_outcome(
    admin: AdminClient, action: str, target: Target
) -> RepairOutcome:
    transaction = await _get_transaction(admin, target)
    state = _describe_state(transaction)

    match transaction["status"]:
        case "parked":
            return RepairOutcome(target, "failed", f"it is {state}")
        case "ended":
            return RepairOutcome(target, "done", f"it has ended as {state}")
        case "waiting" if action != "compensate":
            return RepairOutcome(target, "done", f"it has continued, and is {state}")
        case _:
            text = f"it has not finished, and is waiting for {transaction['waits_for']}"
            return RepairOutcome(target, "queued", text, is_final=False)


async def _find_message_outcome(admin: AdminClient, action: str, target: Target) -> RepairOutcome:
    progress = await admin.get(target.service, f"{_message_path(target.id)}/progress")
    error = progress["error"]

    match progress["state"]:
        case "queued":
            return RepairOutcome(target, "queued", QUEUED, is_final=False)
        case "failing":
            text = f"it has failed again, and the service keeps trying: {error}"
            return RepairOutcome(target, "failed", text, is_final=False)
        case "dead-lettered":
            return RepairOutcome(target, "failed", f"it is a dead letter again: {error}")
        case _ if progress["last_action"] != action:
            effect = MESSAGE_EFFECTS[progress["last_action"]]
            text = f"the operator {progress['operator']} has acted on it since, and {effect}"
            return RepairOutcome(target, "unknown", text)
        case _:
            return RepairOutcome(target, "done", MESSAGE_EFFECTS[action])
