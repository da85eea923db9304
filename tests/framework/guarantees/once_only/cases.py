"""The kinds of handler and hook of the plain system, and the rules for a case: one behaviour in one of them."""

import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from enum import StrEnum

from tests.framework.guarantees.once_only.behaviours import BEHAVIOURS, BUGS, Behaviour, Expectation
from tests.framework.guarantees.once_only.shapes import Order


class End(StrEnum):
    """The outcome of a case. A saga that compensates because its order asks for that has succeeded."""

    SUCCEEDED = "succeeded"
    COMPENSATED = "compensated"
    PARKED = "parked"
    DEAD_LETTER = "dead letter"
    QUARANTINED = "quarantined"
    REFUSED = "refused"
    DROPPED = "dropped"


@dataclass(frozen=True)
class Site:
    """A kind of handler or hook.

    Attributes:
        work: What makes it run: an order, or a kind of background work that `desk` begins.
        step: The beginning of the step in its effect.
        what: The name of its effect.
        failures: How its work may end if it is broken.
        may_give_up: Its saga holds resources, and therefore does not wait for the end of an outage.
        needs_deadline: If it is broken, its flow has a dead letter until the deadline aborts the flow.
    """

    service: str
    work: Order | str
    step: str
    what: str
    failures: tuple[End, ...] = (End.PARKED,)
    has_transaction: bool = True
    may_give_up: bool = False
    needs_deadline: bool = False


def _rejected(shape: str) -> Order:
    return Order(shape=shape, rejected_at="local-0")


def _outside(site: Site) -> Site:
    return replace(site, has_transaction=False)


_UNDONE = (End.COMPENSATED,)
# A rejection compensates. After any other error, the step may have taken effect or must succeed.
_UNDONE_OR_PARKED = (End.COMPENSATED, End.PARKED)
_DEAD = (End.DEAD_LETTER,)

SITES = {
    "command": Site("desk", "command", "", "command", (End.REFUSED,)),
    "timer": Site("desk", "timer", "", "timer", _DEAD),
    "schedule": Site("desk", "schedule", "", "schedule", _DEAD),
    "subscriber": Site("depot", "notices", "", "subscriber", _DEAD),
    "batch-subscriber": Site("depot", "batches", "", "subscriber", _DEAD),
    "external-subscriber": _outside(Site("depot", "deliveries", "", "delivery", _DEAD)),
    "local-step": Site("desk", Order(shape="local"), "local-2", "do", _UNDONE),
    "local-undo": Site("desk", _rejected("local"), "local-2", "undo"),
    "pivot": Site("desk", Order(shape="local"), "local-0", "do", _UNDONE_OR_PARKED),
    "after-pivot": Site("desk", Order(shape="local"), "local-3", "do"),
    "on-failure": Site("desk", _rejected("local"), "", "on_failure"),
    "on-abort": Site("desk", Order(shape="local", aborted_at="local-2"), "", "on_abort", _UNDONE),
    "saga-on-pending": Site(
        "desk", Order(shape="review"), "review", "on_pending of the saga", _UNDONE
    ),
    "action": Site("depot", Order(shape="store"), "store", "do", _UNDONE),
    "action-undo": Site("depot", _rejected("store"), "store", "undo"),
    "item": Site("depot", Order(shape="items"), "items:b", "do", _UNDONE),
    "try": Site("depot", Order(shape="tcc"), "store", "try", _UNDONE, may_give_up=True),
    "confirm": Site("depot", Order(shape="tcc"), "store", "confirm"),
    "cancel": Site("depot", _rejected("tcc"), "store", "cancel"),
    "prepare": Site("depot", Order(shape="twophase"), "store", "do", _UNDONE, may_give_up=True),
    "outside-step-unsent": _outside(Site("desk", Order(shape="outside"), "outside", "do", _UNDONE)),
    "outside-step-sent": _outside(Site("desk", Order(shape="outside"), "outside", "sent do")),
    "outside-step-undo": _outside(Site("desk", _rejected("outside"), "outside", "undo")),
    "call-unsent": _outside(Site("depot", Order(shape="charge"), "charge", "do", _UNDONE)),
    "call-sent": _outside(Site("depot", Order(shape="charge"), "charge", "sent do")),
    "call-undo": _outside(Site("depot", _rejected("charge"), "charge", "undo")),
    "before-call": Site("depot", Order(shape="charge"), "charge", "before call", _UNDONE),
    "after-call": Site("depot", Order(shape="charge"), "charge", "after call"),
    "before-undo": Site("depot", _rejected("charge"), "charge", "before undo"),
    "after-undo": Site("depot", _rejected("charge"), "charge", "after undo"),
    "action-on-pending": Site("depot", Order(shape="review"), "review", "on_pending of the action"),
    "poll": _outside(Site("depot", Order(shape="review"), "review", "poll", ())),
    "flow-step": Site("depot", "completing", "", "do", _UNDONE, needs_deadline=True),
    "flow-on-success": Site("desk", "completing", "", "on_success", (*_UNDONE_OR_PARKED, *_DEAD)),
    "flow-on-abort": Site("desk", "stalling", "", "on_abort", (End.PARKED, *_DEAD)),
    "flow-on-failure": Site("desk", "stalling", "", "on_failure", (End.PARKED, *_DEAD)),
    "projection": Site("desk", "projection", "", "projection", (End.QUARANTINED,)),
}

_CHAIN = Order(shape="chain")
_REJECTED_CHAIN = Order(shape="chain", rejected_at="store-last")
# The places at which the two kinds of saga are compared. A flow's pivot is its `on_success`.
PLACES = {
    "first": Site("depot", _CHAIN, "store-first", "do", _UNDONE),
    "middle": Site("depot", _CHAIN, "store-middle", "do", _UNDONE),
    "last": Site("depot", _CHAIN, "store-last", "do", _UNDONE),
    "undo": Site("depot", _REJECTED_CHAIN, "store-middle", "undo"),
    "call-unsent": _outside(Site("depot", _CHAIN, "charge", "do", _UNDONE)),
    "call-sent": _outside(Site("depot", _CHAIN, "charge", "sent do")),
    "call-undo": _outside(Site("depot", _REJECTED_CHAIN, "charge", "undo")),
    "pivot": Site("desk", _CHAIN, "local-0", "do", _UNDONE_OR_PARKED),
}


def _choreographed(site: Site) -> Site:
    work = "chained" if site.work == _CHAIN else "chained-rejected"
    if End.COMPENSATED in site.failures:
        return replace(site, work=work, failures=_UNDONE, needs_deadline=True)
    return replace(site, work=work, failures=_DEAD)


COMPARED_SITES = {
    **{f"orchestrated-{place}": site for place, site in PLACES.items()},
    **{f"choreographed-{place}": _choreographed(site) for place, site in PLACES.items()},
}

# Regular expressions for the names of the cases that are left out, with the reasons.
LEFT_OUT = {
    "computes-.* in (?!(command|timer|subscriber|local-step|action|.*-middle)$).*": "each run stops a replica for 1 s",
    "rejected-.* in (.*-sent|poll)": "a function must not reject after its request has taken effect",
    ".*-for-ever in poll": "a poll is repeated until the pending action's timeout",
}


@dataclass
class Case:
    """One behaviour in one kind of handler, and what the test has seen of it.

    Attributes:
        subject: The id of the work, and of its rows.
        attempts: The failed attempts of its saga's step. One that times out in a queue never runs the handler.
        reason: What an operator or the client is told about the failure.
        dead_letter_reason: What an operator was told before the deadline aborted the flow.
        counted_error: The error of its job, if that has counted several failures. A slow machine could explain one.
        quick_writes: How often another transaction has increased one of its rows.
    """

    behaviour_name: str
    site_name: str
    subject: str = ""
    runs: int = 0
    attempts: int = 0
    has_seen_a_change: bool = False
    counted_error: str = ""
    quick_writes: int = 0
    end: End | None = None
    reason: str = ""
    dead_letter_reason: str = ""

    @property
    def name(self) -> str:
        return f"{self.behaviour_name} in {self.site_name}"

    @property
    def behaviour(self) -> Behaviour:
        return BEHAVIOURS[self.behaviour_name]

    @property
    def site(self) -> Site:
        return SITES.get(self.site_name) or COMPARED_SITES[self.site_name]

    @property
    def has_cause(self) -> bool:
        """Whether the latest run misbehaves."""
        return self.runs <= (self.behaviour.runs or self.behaviour.max_runs)

    @property
    def needs_deadline(self) -> bool:
        """Whether the flow's deadline must end a dead letter. It cannot end that of an outside call in doubt."""
        return self.site.needs_deadline and not self.matches(
            ["in-doubt-.* in choreographed-call-unsent"]
        )

    def matches(self, patterns: Iterable[str]) -> bool:
        return any(re.fullmatch(pattern, self.name) for pattern in patterns)


def list_cases(behaviours: Iterable[str], sites: Collection[str] = SITES) -> list[Case]:
    """Return each of the behaviours in each kind of handler that can have it."""
    cases = [Case(behaviour, site) for behaviour in behaviours for site in sites]
    possible = [
        case for case in cases if case.site.has_transaction or not case.behaviour.needs_transaction
    ]
    return [case for case in possible if not case.matches(LEFT_OUT)]


def check_case(case: Case) -> Iterator[str]:
    """Yield a message for each broken rule on input, progress and cause. `checker` has the rules on effects."""
    if case.has_seen_a_change:
        yield "changed input: a run got the arguments that an earlier run had changed"
    if case.behaviour.rows and case.counted_error:
        yield f"wrong cause: attempts that another transaction has held up were counted ({case.counted_error})"

    if case.end is None:
        yield f"no progress: the work has not ended after {case.runs} runs ({case.reason})"
    elif not case.runs:
        yield f"never ran: the work ended as {case.end} ({case.reason})"
    elif case.runs > case.behaviour.max_runs:
        yield f"no progress: the handler ran more than {case.behaviour.max_runs} times"
    elif case.end not in _list_allowed_ends(case):
        yield f"wrong end: {case.end} after {case.runs} runs ({case.reason})"
    elif case.end not in {End.SUCCEEDED, End.DROPPED} and not _names_its_cause(case):
        yield f"wrong cause: {case.end} with ({case.reason})"


def _list_allowed_ends(case: Case) -> tuple[End, ...]:
    behaviour = case.behaviour
    site = case.site
    failures = (
        (End.DROPPED,) if case.matches(["rejected-.* in (timer|schedule)"]) else site.failures
    )
    if behaviour.expectation is Expectation.FAILS:
        return failures

    # Recovery repeats these calls too, and races with the saga. If the saga uses up its attempts first, it compensates,
    # which succeeds because the cause is then gone.
    if case.matches(["in-doubt-for-long in (.*-sent|after-call|action-on-pending)"]):
        failures = (End.COMPENSATED, *failures)
    if site.needs_deadline and not case.needs_deadline:
        failures = _DEAD

    is_outage = (behaviour.runs or 0) > 1
    if behaviour.expectation is Expectation.EITHER or (is_outage and site.may_give_up):
        return (End.SUCCEEDED, *failures)
    return (End.SUCCEEDED,)


def _names_its_cause(case: Case) -> bool:
    if case.end is End.REFUSED and '"code":"internal"' in case.reason:
        return (
            case.behaviour_name.rpartition("-for-ever")[0] in BUGS
        )  # A client gets no details of a bug.
    return bool(re.search(case.behaviour.cause, case.dead_letter_reason or case.reason))
