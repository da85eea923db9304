"""The actions that the Repair page offers, and the forms with which an operator selects and confirms them."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Literal

from pydantic import BaseModel, Field

from dockyard.errors import InvalidRequestError
from dockyard.validation import JUSTIFICATION, KEYWORD
from dockyard_cli.admin_api import parse_object
from dockyard_cli.bulk_admin_actions import PAGE_SIZE
from dockyard_cli.console.form_checks import find_problem
from dockyard_cli.user_input import trim

NOUNS = {"transaction": "transaction", "message": "dead letter"}


@dataclass(frozen=True, slots=True)
class RepairAction:
    """An operator's action, and the fields that the admin API takes for it besides the justification.

    Attributes:
        title: The heading and the button of its form. `{}` stands for the targets, such as "2 dead letters".
        effect: What it does.
        applies_to: Whether it is for outside calls, for other dead letters, or for all targets.
    """

    title: str
    effect: str
    evidence: Literal["", "optional", "required"] = ""
    applies_to: Literal["all", "calls", "others"] = "all"
    can_force: bool = False
    has_signal: bool = False
    has_result: bool = False

    def is_offered_for(self, message_kinds: Iterable[str]) -> bool:
        """Return whether to show the button for a list of these kinds. Only a service refuses an action."""
        listed = {"calls" if kind == "call" else "others" for kind in message_kinds}
        return self.applies_to == "all" or self.applies_to in listed


# By the kind of target and the action's name in the admin API.
ACTIONS: Mapping[str, Mapping[str, RepairAction]] = {
    "transaction": {
        "retry": RepairAction("Retry {}", "Resumes a parked transaction at the step that failed."),
        "skip": RepairAction(
            "Skip {}",
            "Marks the stuck step as done or compensated, without running it.",
            "required",
            can_force=True,
        ),
        "compensate": RepairAction(
            "Compensate {}",
            "Aborts a transaction before its point of no return, and compensates its steps.",
        ),
        "signal": RepairAction(
            "Signal {}", "Sends a signal, such as an approval, to a waiting saga.", has_signal=True
        ),
        "close": RepairAction(
            "Close {}",
            "Ends a parked transaction without its remaining remote steps.",
            "optional",
            can_force=True,
        ),
    },
    "message": {
        "retry": RepairAction(
            "Retry {}", "Queues the handler or the outside call for another attempt."
        ),
        "skip": RepairAction(
            "Skip {}",
            "Discards the dead letter without running it.",
            "required",
            applies_to="others",
        ),
        "took-effect": RepairAction(
            "Record that {} took effect",
            "Records that the outside call took effect.",
            "required",
            applies_to="calls",
            has_result=True,
        ),
        "no-effect": RepairAction(
            "Record that {} had no effect",
            "Records that the outside call had no effect. An action is rejected, and any other call starts again.",
            "required",
            applies_to="calls",
        ),
    },
}


class Selection(BaseModel):
    """An action and its targets, each in the form `service:id`."""

    kind: Literal["transaction", "message"]
    action: str
    targets: list[str] = Field(default=[], max_length=PAGE_SIZE)

    def get_action(self) -> RepairAction:
        """Return the action. Raises `InvalidRequestError` if it is unknown."""
        if self.action not in ACTIONS[self.kind]:
            raise InvalidRequestError(f"the action must be one of {', '.join(ACTIONS[self.kind])}")
        return ACTIONS[self.kind][self.action]

    def describe(self, count: int) -> str:
        """Describe the action on a number of targets, such as "Retry 2 transactions"."""
        action = self.get_action()
        noun = "call" if action.applies_to == "calls" else NOUNS[self.kind]
        return action.title.format(f"{count} {noun}" if count == 1 else f"{count} {noun}s")


class Confirmation(Selection):
    """A reviewed selection with the operator's input, as it was typed. `key` makes it safe to submit twice."""

    key: str = Field(pattern=r"^[A-Za-z0-9_-]{8,40}$")
    justification: str = ""
    evidence: str = ""
    force: bool = False
    step: str = ""
    signal: str = ""
    result: str = ""

    def to_body(self) -> dict[str, Any]:
        """Return the body for the admin API. Raises `InvalidRequestError` with a message for the form."""
        action = self.get_action()
        justification = trim(self.justification)
        evidence = trim(self.evidence)
        step = trim(self.step)

        evidence_rule = JUSTIFICATION if action.evidence == "required" else JUSTIFICATION.optional
        problem = (
            find_problem("the reason", justification, JUSTIFICATION)
            or find_problem("the evidence", evidence, evidence_rule)
            or find_problem("the name of the wait", step, KEYWORD.optional)
        )
        if problem:
            raise InvalidRequestError(problem)

        body: dict[str, Any] = {"justification": justification}
        if action.evidence:
            body["evidence"] = evidence
        if action.can_force:
            body["force"] = self.force
        if action.has_signal:
            body |= {"step": step, "signal": _parse_object(self.signal, "signal")}
        if action.has_result and trim(self.result):
            if len(self.targets) > 1:
                raise InvalidRequestError(
                    "a result belongs to one call: remove it, or select only that call"
                )
            body["result"] = _parse_object(self.result, "result")
        return body


def _parse_object(text: str, name: str) -> dict[str, Any]:
    try:
        return parse_object(text, name)
    except InvalidRequestError:
        raise InvalidRequestError(
            f'the {name} must be a JSON object, such as {{"field": "value"}}'
        ) from None
