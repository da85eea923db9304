"""The checker, which compares the effects of the plain system with what its clients were told."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from itertools import dropwhile
from typing import NamedTuple

from tests.framework.guarantees.once_only.shapes import (
    ACTIONS,
    BEHAVIOUR_SHAPES,
    ITEMS,
    Kind,
    Order,
    Shape,
    kind_of,
)

PHASES = {"do", "undo", "try", "confirm", "cancel"}
FLOW_EFFECTS = {"do", "on_abort", "undo", "on_failure", "on_success"}
ANNOUNCEMENT_EFFECTS = {"command", "timer", "subscriber", "projection", "reader", *FLOW_EFFECTS}
# Why a saga may compensate. Any other code is that of a bug.
FAILURE_CODES = {"as-ordered", "aborted", "hold-expired", "unavailable", "in-doubt"}
# The steps of the saga `chain` and of the choreography `chained`.
CHAIN_SHAPE = BEHAVIOUR_SHAPES["chain"]


class Effect(NamedTuple):
    """A row that a handler has appended, or a request that the outside API has applied."""

    at: datetime
    id: str
    step: str
    what: str


class AppliedEntry(NamedTuple):
    """A row that the subscriber of numbered events has appended.

    `predecessors` is how many rows of the key the handler could see. `position` comes from a sequence, so an attempt
    that was rolled back leaves a gap.
    """

    position: int
    key: str
    number: int
    pid: int
    is_batch: bool
    predecessors: int


class StoredSaga(NamedTuple):
    """A saga in the coordinator's database. `decisions` has the value that each commit has left in its row.

    `interrupted` has the steps that were in flight at a takeover, or have failed in doubt without a request to wait.
    """

    id: str
    key: str | None
    outcome: str
    failure_code: str | None
    has_been_pending: list[str]
    decisions: list[str]
    ended_at: datetime | None
    compensating_at: datetime | None
    interrupted: list[str]


@dataclass
class Receipt:
    """The responses that the client of an order has received, and whether a fault has hit `depot` meanwhile.

    If it `is_broken`, the test has made one of its handlers fail, and checks the failure's cause itself.
    """

    order: Order
    saga_id: str = ""
    state: str = ""
    cancellation_state: str = ""
    aborts: list[bool] = field(default_factory=list)
    is_depot_disturbed: bool = False
    is_broken: bool = False


@dataclass
class History:
    """Everything that the checker reads."""

    shapes: Mapping[str, Shape]
    receipts: Sequence[Receipt]
    announcements: Sequence[str]
    effects: Sequence[Effect]
    sagas: Mapping[str, StoredSaga]
    requests: Sequence[tuple[Effect, bool]]


def find_violations(history: History) -> Iterator[str]:
    """Yield a message for each broken rule, in a history whose work has ended."""
    effects: defaultdict[str, list[Effect]] = defaultdict(list)
    for effect in sorted(history.effects):
        effects[effect.id].append(effect)
    for (subject, step, what), count in Counter(effect[1:] for effect in history.effects).items():
        if count > 1:
            yield f"{subject}: {step} {what} took effect {count} times"
    for key, count in Counter(saga.key for saga in history.sagas.values() if saga.key).items():
        if count > 1:
            yield f"the key {key} started {count} sagas"
    for subject in history.announcements:
        if missing := ANNOUNCEMENT_EFFECTS - {effect.what for effect in effects[subject]}:
            yield f"{subject}: {sorted(missing)} never took effect"
    days = [int(effect.what) for effect in effects["schedule"]]
    if days and days != list(range(days[0], days[-1] + 1)):
        yield "the schedule did not run once for each day in turn"
    for receipt in history.receipts:
        shape, own = history.shapes[receipt.order.shape], effects[receipt.saga_id]
        saga, cancellation = (
            history.sagas[receipt.saga_id],
            history.sagas.get(f"{receipt.saga_id}/cancel"),
        )
        problems = [*_check_outcome(receipt, saga, own), *_check_end(saga, cancellation, own)]
        problems += _check_late_calls(
            receipt, saga, [item for item in history.requests if item[0].id == saga.id]
        )
        for step in shape.steps:
            of_step = [effect for effect in own if effect.step.partition(":")[0] == step]
            problems += [
                *_check_step(receipt, shape, step, of_step),
                *_check_hooks(saga, step, of_step),
            ]
        yield from (f"{saga.id}: {problem}; {shape}, {receipt}" for problem in problems)


def check_entries(published: Mapping[str, int], entries: Sequence[AppliedEntry]) -> Iterator[str]:
    """Yield a message for each key whose events did not take effect once, each after the commit of the one before."""
    for key, count in published.items():
        own = sorted(entry for entry in entries if entry.key == key)
        applied = Counter(entry.number for entry in own)
        expected = Counter(range(1, count + 1))

        if missing := expected - applied:
            yield f"{key}: the events {sorted(missing)} never took effect"
        if surplus := applied - expected:
            yield f"{key}: the events {sorted(surplus)} took effect too often"

        misplaced = [entry for entry in own if entry.predecessors != entry.number - 1]
        if misplaced:
            yield f"{key}: {len(misplaced)} events took effect out of order, first {misplaced[0]}"


def check_flows(
    ordered: Mapping[str, str], outcomes: Mapping[str, str], effects: Sequence[Effect]
) -> Iterator[str]:
    """Yield a message for each flow of `chained` that lacks its ordered outcome, or is neither all nor nothing."""
    for flow_id, outcome in ordered.items():
        if outcomes.get(flow_id) != outcome:
            yield f"{flow_id}: the flow is {outcomes.get(flow_id)}, and not {outcome}"

        found = name_chain_effects(flow_id, effects)
        if found != expect_chain_effects(outcome, found):
            yield f"{flow_id}: neither all nor nothing: {outcome} with {found}"


def name_chain_effects(subject: str, effects: Iterable[Effect]) -> list[str]:
    """Return the steps, compensations and `on_failure` of one saga or flow, as in `do charge`."""
    return [
        effect.what if effect.what == "on_failure" else f"{effect.what} {effect.step}"
        for effect in effects
        if effect.id == subject and effect.what in {"do", "undo", "on_failure"}
    ]


def expect_chain_effects(outcome: str, found: Sequence[str]) -> list[str]:
    """Return all steps for a completed chain. Otherwise return as many as it has run, and their compensations."""
    if outcome == "completed":
        return [f"do {step}" for step in CHAIN_SHAPE.steps]

    count = sum(name.startswith("do ") for name in found)
    done = CHAIN_SHAPE.steps_before[:count]
    return [
        *(f"do {step}" for step in done),
        *(f"undo {step}" for step in reversed(done)),
        "on_failure",
    ]


def _check_outcome(receipt: Receipt, saga: StoredSaga, effects: Sequence[Effect]) -> Iterator[str]:
    order, is_completed, seen = (
        receipt.order,
        receipt.state == "completed",
        {effect.what for effect in effects},
    )
    decisions = set(dropwhile(lambda decision: not decision, saga.decisions))
    rules = {
        "the client got another outcome than the stored one": receipt.state == saga.outcome,
        "the command has no effect": order.is_direct or "command" in seen,
        f"the decision has changed: {saga.decisions}": len(decisions) == 1,
    }
    if is_completed:
        rules |= {
            "completed without a decision to commit": "commit" in decisions,
            "completed after an accepted abort": not (any(receipt.aborts) or order.aborted_at),
            "completed after a rejection": not order.rejected_at,
            "completed, but a hook reports a failure": seen.isdisjoint({"on_failure", "on_abort"}),
            "the cancellation did not complete": not order.is_cancelled
            or receipt.cancellation_state == "completed",
        }
    else:
        rules |= {
            f"failed with the code {saga.failure_code}": receipt.is_broken
            or saga.failure_code in FAILURE_CODES,
            "`on_failure` is not the last effect": bool(effects)
            and effects[-1].what == "on_failure",
            "`on_abort` has no effect": saga.failure_code != "aborted" or "on_abort" in seen,
        }
    yield from (message for message, holds in rules.items() if not holds)


def _check_end(
    saga: StoredSaga, cancellation: StoredSaga | None, effects: Sequence[Effect]
) -> Iterator[str]:
    for effect in effects:
        ended_at = (
            cancellation if cancellation and effect.what.endswith("undo") else saga
        ).ended_at
        if ended_at and effect.at > ended_at:
            yield f"{effect.step} {effect.what} took effect after the end"


def _check_late_calls(
    receipt: Receipt, saga: StoredSaga, requests: Sequence[tuple[Effect, bool]]
) -> Iterator[str]:
    """Refuse a step's forward call after the decision to compensate, unless the call was in doubt."""
    in_doubt = {step.removeprefix("hold-").removeprefix("prepare-") for step in saga.interrupted}
    for request, is_throttled in requests:
        may_have_crashed = receipt.is_depot_disturbed and kind_of(request.step) is not Kind.OUTSIDE
        is_late = (
            request.what in {"do", "try"}
            and saga.compensating_at
            and request.at > saga.compensating_at
        )
        if is_late and request.step not in in_doubt and not may_have_crashed:
            yield f"{request.step} was called after the decision to compensate, although it was not in doubt"
        if not is_throttled:
            in_doubt.add(request.step)


def _check_step(
    receipt: Receipt, shape: Shape, step: str, effects: Sequence[Effect]
) -> Iterator[str]:
    """Check the phases of a step, or of each of its items. All holds of a saga must thus end in the same way."""
    phases: defaultdict[str, list[str]] = defaultdict(list)
    for effect in effects:
        if effect.what in PHASES:
            phases[effect.step].append(effect.what)
    count = {Kind.ITEMS: len(ITEMS), Kind.WAIT: 0, Kind.SLEEP: 0}.get(kind_of(step), 1)
    if len(phases) > count or (len(phases) < count and receipt.state == "completed"):
        yield f"{step} has effects for {len(phases)} keys, and not for {count}"
    expected = _expected_phases(receipt, shape, step)
    yield from (
        f"{key} has {found}, and not {expected}"
        for key, found in phases.items()
        if found != expected
    )


def _expected_phases(receipt: Receipt, shape: Shape, step: str) -> list[str]:
    """Return the phases that a step must have if it has any."""
    kind = kind_of(step)
    has_two_phases = shape.mode != "saga" and kind in ACTIONS and step in shape.steps_before
    is_prepared = has_two_phases and shape.mode == "twophase" and kind is not Kind.CHARGE
    if receipt.state == "completed":
        done = ["try", "confirm"] if has_two_phases and not is_prepared else ["do"]
        return [*done, "undo"] if receipt.order.is_cancelled and kind in ACTIONS else done
    if is_prepared or step not in shape.steps_before:
        return []
    if kind is Kind.UNCOMPENSATED:
        return ["do"]
    return ["try", "cancel"] if has_two_phases else ["do", "undo"]


def _check_hooks(saga: StoredSaga, step: str, effects: Sequence[Effect]) -> Iterator[str]:
    seen, required = {effect.what for effect in effects}, set()
    if kind_of(step) is Kind.CHARGE:
        calls = {"call" if phase in {"do", "try"} else phase for phase in seen & PHASES}
        calls |= {what.split()[1] for what in seen - PHASES}
        required = {f"{hook} {call}" for call in calls for hook in ("before", "after")}
    elif kind_of(step) is Kind.REVIEW and "do" in seen:
        required = {
            "on_pending of the action",
            *(["on_pending of the saga"] if step in saga.has_been_pending else []),
        }
    if missing := required - seen:
        yield f"the hooks {sorted(missing)} of {step} have no effect"
