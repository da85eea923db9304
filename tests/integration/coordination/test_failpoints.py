"""Every style is killed at each of its named places: in the order service, and in every participant.

What an order left behind afterwards is what one of the same kind left that nobody disturbed.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cache
from itertools import product
from typing import Any

import pytest

from libs.messaging.relay import AFTER_PUBLISH, BEFORE_PUBLISH
from libs.saga.executor import failpoints_of
from libs.topology import TALKING
from services.order.domain import ORCHESTRATED, TCC, TWO_PHASE
from services.order.saga import CHECKOUTS
from tests.conftest import KILLED
from tests.e2e.shop import ANTARCTICA, HARBOUR
from tests.integration.coordination.trial import Trial

CHOREOGRAPHED = "choreographed"
SCENARIOS = {"confirmed": HARBOUR, "rejected": ANTARCTICA}
# Reached only by a process that finds another's order unfinished: it is killed in its turn.
TAKEOVERS = ("saga.before-write:TakenOver", "saga.after-write:TakenOver")
# The steps after which nothing of a checkout is refused any more, and the one that is refused to an unserved country.
REFUSED = {ORCHESTRATED: "book-shipment", TCC: "hold-shipment", TWO_PHASE: "prepare-shipment"}
# The service's own commits and calls on the way of one order: the first one has an effect, the next makes it final.
COMMITS = {
    "inventory": ("inventory.commit.before", "inventory.commit.after"),
    "payment": ("payment.commit.before", "payment.commit.after", "payment.call.before", "payment.call.after"),
    "shipping": ("shipping.commit.before", "shipping.commit.after"),
}
PREPARES = ("twophase.before-prepare", "twophase.after-prepare", "twophase.before-commit", "twophase.after-commit")


def second(name: str) -> str:
    """Return the failpoint for the second commit or call. An attempt that was rolled back does not count."""
    return f"{name.rpartition('.')[0]}.after,{name}"


ORDER_COMMITS = (
    "order.commit.before",
    "order.commit.after",
    second("order.commit.before"),
    second("order.commit.after"),
)


@dataclass(frozen=True, slots=True)
class Point:
    """Where which service is killed, on the way of an order that ends how."""

    style: str
    outcome: str
    service: str
    failpoint: str

    def __str__(self) -> str:
        return f"{self.style}-{self.outcome}-{self.service}-{self.failpoint}"


def _points() -> Iterator[Point]:
    for style in CHECKOUTS:
        for outcome in SCENARIOS:
            yield from (Point(style, outcome, "order", name) for name in _coordinators(style, outcome))
        for service, names in COMMITS.items():
            for name in names:
                yield Point(style, "confirmed", service, name)
                # What is prepared is no commit of the service's own, but the card is authorised in one.
                if style == TCC or (style == TWO_PHASE and service == "payment"):
                    yield Point(style, "confirmed", service, second(name))
    # Before shipping refuses, the others have taken, held or prepared: their next commit gives it back.
    for style, service in product(CHECKOUTS, ("inventory", "payment")):
        is_first = (style, service) == (TWO_PHASE, "inventory")
        for name in COMMITS[service][:2]:
            yield Point(style, "rejected", service, name if is_first else second(name))
    for service in COMMITS:
        yield from (Point(TWO_PHASE, "confirmed", service, name) for name in PREPARES)
    # A confirmed order is told to shipping, whoever coordinated it.
    yield from (Point(ORCHESTRATED, "confirmed", "order", name) for name in (BEFORE_PUBLISH, AFTER_PUBLISH))
    yield from _choreographed()


def _coordinators(style: str, outcome: str) -> list[str]:
    """What the run of a checkout passes: going on, all dos; going back, the refused do, and the undos."""
    saga, refused = CHECKOUTS[style], REFUSED[style]
    names = [name for name in failpoints_of(saga) if name not in TAKEOVERS and not name.endswith(":Parked")]
    if outcome == "confirmed":
        going_on = [name for name in names if not name.endswith((".undo", ":UndoDecided"))]
        return [*ORDER_COMMITS, *going_on]
    back = [name for name in names if name.endswith((".undo", ":UndoDecided", ":Ended", f":{refused}.do"))]
    return [*ORDER_COMMITS[2:], *(name for name in back if f":{refused}.undo" not in name)]


def _choreographed() -> Iterator[Point]:
    for service in TALKING:
        names = [f"consumer.{moment}-commit:{service}-checkouts" for moment in ("before", "after")]
        names += [BEFORE_PUBLISH, AFTER_PUBLISH]
        if service == "payment":
            names += COMMITS["payment"]
        if service == "order":
            names += ORDER_COMMITS[:2]
        for outcome in SCENARIOS:
            if outcome == "rejected" and service == "shipping":
                names = names[:4]
            yield from (Point(CHOREOGRAPHED, outcome, service, name) for name in names)


POINTS = list(_points())
# The last for each service and style: there is most to go on with, or to take back.
EVERY_DAY = {(point.style, point.service): point for point in POINTS}.values()
# `make sweep` may run each in a process of its own.
ONE_STYLE = {style: pytest.mark.xdist_group(style) for style in (*CHECKOUTS, CHOREOGRAPHED)}


def _marks(point: Point) -> list[pytest.MarkDecorator]:
    return [ONE_STYLE[point.style], *([] if point in EVERY_DAY else [pytest.mark.sweep])]


def comparable(style: str, outcome: str, left: dict[str, Any]) -> dict[str, Any]:
    """Return an order's records without the differences that are not errors.

    TCC and two-phase commit call all participants at once. If one rejects, another may have held and then released, or
    never have held at all. Both are correct, so released holds are left out.
    """
    if outcome == "confirmed" or style not in {TCC, TWO_PHASE}:
        return left
    return left | {
        "stock": [row for row in left["stock"] if row[0] != "restocked"],
        "payment": [row for row in left["payment"] if row[0] != "voided"],
        "charges": [row for rows in left["charges"] for row in rows if row[0] != "voided"],
    }


@pytest.fixture(scope="module")
def undisturbed(trial: Trial) -> Callable[[str, str], dict[str, Any]]:
    """What an order of this style that ends like this leaves when nobody kills anything."""

    @cache
    def left(style: str, outcome: str) -> dict[str, Any]:
        order = trial.ending(trial.wanted(style, ship_to=SCENARIOS[outcome]))
        assert order["status"] == outcome
        return comparable(style, outcome, trial.at_rest(order["order_id"]))

    return left


@pytest.fixture(scope="module")
def ended() -> dict[str, list[str]]:
    """The orders that were disturbed, by style."""
    return {}


@pytest.mark.parametrize("point", [pytest.param(point, marks=_marks(point)) for point in POINTS], ids=str)
def test_killed_here_the_order_ends_as_if_nothing_had_happened(
    point: Point,
    trial: Trial,
    undisturbed: Callable[[str, str], dict[str, Any]],
    ended: dict[str, list[str]],
    record_property: Callable[[str, object], None],
) -> None:
    expected = undisturbed(point.style, point.outcome)
    wanted = trial.wanted(point.style, ship_to=SCENARIOS[point.outcome])
    trial.services[point.service].arm(point.failpoint)
    customer = trial.in_background(wanted)
    try:
        assert trial.services[point.service].died(), f"{point.failpoint} was not reached"
    finally:
        trial.restart(point.service)
    customer.join()
    order_id = trial.ending(wanted)["order_id"]
    assert comparable(point.style, point.outcome, trial.at_rest(order_id)) == expected
    trial.keeps_its_style(point.style, order_id)
    ended.setdefault(point.style, []).append(order_id)
    record_property(KILLED, f"{point.style:14} {point.outcome:10} {point.service:10} {point.failpoint}")


@pytest.mark.sweep
@pytest.mark.parametrize("failpoint", TAKEOVERS)
@pytest.mark.parametrize("style", [pytest.param(style, marks=ONE_STYLE[style]) for style in CHECKOUTS])
def test_killed_again_while_taking_over_the_order_ends_all_the_same(
    style: str,
    failpoint: str,
    trial: Trial,
    undisturbed: Callable[[str, str], dict[str, Any]],
    ended: dict[str, list[str]],
    record_property: Callable[[str, object], None],
) -> None:
    expected = undisturbed(style, "confirmed")
    first = f"saga.after-call:{CHECKOUTS[style].steps[2].name}.do"
    wanted = trial.wanted(style)
    trial.restart("order", first)
    customer = trial.in_background(wanted)
    assert trial.services["order"].died(), f"{first} was not reached"
    try:
        trial.start("order", failpoint)
        assert trial.services["order"].died(), f"{failpoint} was not reached"
    finally:
        trial.restart("order")
    customer.join()
    order_id = trial.ending(wanted)["order_id"]
    assert trial.at_rest(order_id) == expected
    trial.keeps_its_style(style, order_id)
    ended.setdefault(style, []).append(order_id)
    record_property(KILLED, f"{style:14} {'confirmed':10} {'order':10} {first}, then {failpoint}")


@pytest.mark.parametrize("suite", ["test", pytest.param("sweep", marks=pytest.mark.sweep)])
@pytest.mark.parametrize("style", [pytest.param(style, marks=mark) for style, mark in ONE_STYLE.items()])
def test_the_audit_finds_nothing_wrong_with_any_of_them(
    suite: str, style: str, trial: Trial, ended: dict[str, list[str]]
) -> None:
    """Audit all orders at once, at the end of both `make test` and `make sweep`."""
    trial.audit(ended.get(style, []))


def test_every_named_place_of_every_checkout_is_tried() -> None:
    tried = {(point.style, point.failpoint) for point in POINTS}
    for style, saga in CHECKOUTS.items():
        # Nothing is parked here: the participants are well. What is refused is not undone.
        unreached = {f"saga.{moment}-write:Parked" for moment in ("before", "after")} | set(TAKEOVERS)
        unreached |= {f"saga.{moment}-call:{REFUSED[style]}.undo" for moment in ("before", "after")}
        missed = {name for name in failpoints_of(saga) if (style, name) not in tried} - unreached
        assert missed == set(), f"{style} is not killed at {sorted(missed)}"
