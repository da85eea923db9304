"""Tests of crash recovery: in each checkout mode, every service is killed at each of its injected crash points.

After the restart, the order's records must equal those of the same order placed without a crash.
"""

import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import product
from typing import Any

import pytest

import order.checkout.coordinator  # noqa: F401  (it adds a hook to CHECKOUT, which must precede compilation)
from dockyard.messaging.relay import AFTER_PUBLISH, BEFORE_PUBLISH
from dockyard.saga.declaration.builder import compile_saga
from dockyard.saga.log.writer import WAIT_WRITES, saga_failpoints
from order.checkout.parts import CHECKOUT_SAGAS
from order.domain import ORCHESTRATED
from shop.service_names import MESSAGING_SERVICES, PARTICIPANTS
from tests.framework.guarantees.checkout.crash_sweep.three_d_secure_paths import WAIT_CRASHES
from tests.framework.guarantees.checkout.harness import CoordinationHarness
from tests.support.coordination_modes import CHOREOGRAPHED, TCC, TWO_PHASE
from tests.support.platform_client import SERVED_ADDRESS, UNSERVED_ADDRESS
from tests.support.summary_sections import KILLED

PLANS = {coordination: compile_saga(saga).plan for coordination, saga in CHECKOUT_SAGAS.items()}
SCENARIOS = {"confirmed": SERVED_ADDRESS, "rejected": UNSERVED_ADDRESS}
# Reached only while a process takes over an unfinished saga, so they need a second crash.
TAKEOVER_FAILPOINTS = ("saga.before-write:TakenOver", "saga.after-write:TakenOver")
# Reached only by a checkout that waits. See test_three_d_secure_crashes.py.
WAIT_FAILPOINTS = tuple(
    f"saga.{when}-write:{write}" for write in WAIT_WRITES for when in ("before", "after")
)
# The step that shipping rejects for an unserved address, by coordination mode.
REJECTED_STEPS = {
    ORCHESTRATED: "book-shipment",
    TCC: "hold-shipment",
    TWO_PHASE: "prepare-shipment",
}
# Failpoints around each participant's commits and provider calls. With holds, an order reaches each one twice: for the
# hold and for the confirm.
COMMIT_FAILPOINTS = {
    **{name: (f"{name}.commit.before", f"{name}.commit.after") for name in PARTICIPANTS},
    "payment": (
        "payment.commit.before",
        "payment.commit.after",
        "payment.call.before",
        "payment.call.after",
    ),
}
PREPARE_FAILPOINTS = (
    "twophase.before-prepare",
    "twophase.after-prepare",
    "twophase.before-commit",
    "twophase.after-commit",
)


def second_hit(name: str) -> str:
    """Return a failpoint setting that crashes a service at its second commit or provider call, not its first.

    An attempt that was rolled back does not count.
    """
    return f"{name.rpartition('.')[0]}.after,{name}"


ORDER_COMMIT_FAILPOINTS = (
    "order.commit.before",
    "order.commit.after",
    second_hit("order.commit.before"),
    second_hit("order.commit.after"),
)


@dataclass(frozen=True, slots=True)
class CrashScenario:
    """A crash test case: the service to kill, its failpoint, and the order's coordination mode and outcome."""

    coordination: str
    outcome: str
    service: str
    failpoint: str

    @property
    def kind(self) -> str:
        """The failpoint without the name of its service, step or consumer group, such as `saga.after-call:undo`."""
        name = self.failpoint.rpartition(",")[2].removeprefix(f"{self.service}.")
        return re.sub(r"(?<=-call:).*\.|(?<=-commit):.*", "", name)

    def __str__(self) -> str:
        return f"{self.coordination}-{self.outcome}-{self.service}-{self.failpoint}"


def _crash_points() -> Iterator[CrashScenario]:
    for coordination in PLANS:
        for outcome in SCENARIOS:
            yield from (
                CrashScenario(coordination, outcome, "order", name)
                for name in _coordinator_failpoints(coordination, outcome)
            )
        for service, names in COMMIT_FAILPOINTS.items():
            for name in names:
                yield CrashScenario(coordination, "confirmed", service, name)
                # A prepared transaction does not pass the commit failpoints, but payment authorises the card in an
                # ordinary commit first.
                if coordination == TCC or (coordination == TWO_PHASE and service == "payment"):
                    yield CrashScenario(coordination, "confirmed", service, second_hit(name))
    # When shipping rejects, the earlier participants have already acted, so their next commit is the compensation.
    for coordination, service in product(PLANS, PARTICIPANTS[: PARTICIPANTS.index("shipping")]):
        is_first = coordination == TWO_PHASE and service != "payment"
        for name in COMMIT_FAILPOINTS[service][:2]:
            yield CrashScenario(
                coordination, "rejected", service, name if is_first else second_hit(name)
            )
    for service in COMMIT_FAILPOINTS:
        yield from (
            CrashScenario(TWO_PHASE, "confirmed", service, name) for name in PREPARE_FAILPOINTS
        )
    # Every mode publishes the confirmation to shipping in the same way, so one mode is enough.
    yield from (
        CrashScenario(ORCHESTRATED, "confirmed", "order", name)
        for name in (BEFORE_PUBLISH, AFTER_PUBLISH)
    )
    yield from _choreography_crash_points()


def _coordinator_failpoints(coordination: str, outcome: str) -> list[str]:
    """Return the order service's crash points that a checkout reaches when it ends as confirmed or as rejected."""
    saga, rejected_step = PLANS[coordination], REJECTED_STEPS[coordination]
    elsewhere = (*TAKEOVER_FAILPOINTS, *WAIT_FAILPOINTS)
    names = [
        name
        for name in saga_failpoints(saga)
        if name not in elsewhere and not name.endswith(":Parked")
    ]
    if outcome == "confirmed":
        forward = [name for name in names if not name.endswith((".undo", ":UndoDecided"))]
        return [*ORDER_COMMIT_FAILPOINTS, *forward]
    compensating = [
        name
        for name in names
        if name.endswith((".undo", ":UndoDecided", ":Ended", f":{rejected_step}.do"))
    ]
    return [
        *ORDER_COMMIT_FAILPOINTS[2:],
        *(name for name in compensating if f":{rejected_step}.undo" not in name),
    ]


def _choreography_crash_points() -> Iterator[CrashScenario]:
    for service in MESSAGING_SERVICES:
        names = [f"consumer.{phase}-commit:{service}-checkouts" for phase in ("before", "after")]
        names += [BEFORE_PUBLISH, AFTER_PUBLISH]
        if service == "payment":
            names += COMMIT_FAILPOINTS["payment"]
        if service == "order":
            names += ORDER_COMMIT_FAILPOINTS[:2]
        for outcome in SCENARIOS:
            if outcome == "rejected" and service == "shipping":
                names = names[:4]
            yield from (CrashScenario(CHOREOGRAPHED, outcome, service, name) for name in names)


def _choose_sample(points: Sequence[CrashScenario]) -> set[CrashScenario]:
    """Return the points that CI runs: one for each mode, one for each service, and one of each kind.

    The last point of a mode or service has the most work to resume or compensate.
    """
    by_mode, by_service = (
        {point.coordination: point for point in points},
        {point.service: point for point in points},
    )
    sample = {*by_mode.values(), *by_service.values()}
    for index, kind in enumerate(
        sorted({point.kind for point in points} - {point.kind for point in sample})
    ):
        candidates = [point for point in points if point.kind == kind]
        # Taking a different position for each kind spreads the sample over the modes and services.
        sample.add(candidates[index % len(candidates)])
    return sample


CRASH_POINTS = list(_crash_points())
SAMPLE_POINTS = _choose_sample(CRASH_POINTS)


def _marks(coordination: str, *, is_sampled: bool) -> list[pytest.MarkDecorator]:
    """Return the markers of a case. In the stage `sweep`, each coordination mode can run in a separate process."""
    return [] if is_sampled else [pytest.mark.sweep, pytest.mark.xdist_group(coordination)]


def normalise_records(coordination: str, outcome: str, records: dict[str, Any]) -> dict[str, Any]:
    """Return an order's database records without the rows that may differ between two correct runs.

    TCC and two-phase commit call all participants at once. If one rejects, another may have held and then released, or
    never have held at all. Both are correct, so released holds are left out.
    """
    if outcome == "confirmed" or coordination not in {TCC, TWO_PHASE}:
        return records
    return records | {
        "stock": [row for row in records["stock"] if row[0] != "restocked"],
        "payment": [row for row in records["payment"] if row[0] != "voided"],
        "charges": [row for rows in records["charges"] for row in rows if row[0] != "voided"],
    }


@pytest.fixture(scope="module")
def baseline(harness: CoordinationHarness) -> Callable[[str, str], dict[str, Any]]:
    """Provide a function that returns an order's records after a crash-free run, by coordination mode and outcome."""

    @cache
    def baseline_records(coordination: str, outcome: str) -> dict[str, Any]:
        order = harness.place_and_wait(
            harness.make_request(coordination, ship_to=SCENARIOS[outcome])
        )
        assert order["status"] == outcome
        return normalise_records(coordination, outcome, harness.settled_records(order["order_id"]))

    return baseline_records


@pytest.fixture(scope="module")
def crashed_orders() -> dict[str, list[str]]:
    """Provide a shared dict in which tests record the ids of crash-interrupted orders, by coordination mode."""
    return {}


@pytest.mark.parametrize(
    "point",
    [
        pytest.param(point, marks=_marks(point.coordination, is_sampled=point in SAMPLE_POINTS))
        for point in CRASH_POINTS
    ],
    ids=str,
)
def test_order_outcome_is_unchanged_by_a_crash_at_the_failpoint(
    point: CrashScenario,
    harness: CoordinationHarness,
    baseline: Callable[[str, str], dict[str, Any]],
    crashed_orders: dict[str, list[str]],
    record_property: Callable[[str, object], None],
) -> None:
    expected = baseline(point.coordination, point.outcome)
    request = harness.make_request(point.coordination, ship_to=SCENARIOS[point.outcome])
    harness.services[point.service].arm(point.failpoint)
    customer = harness.send_in_background(request)
    try:
        assert harness.services[point.service].wait_killed(), f"{point.failpoint} was not reached"
    finally:
        harness.restart(point.service)
    customer.join()
    order_id = harness.place_and_wait(request)["order_id"]
    assert (
        normalise_records(point.coordination, point.outcome, harness.settled_records(order_id))
        == expected
    )
    harness.check_mode_guarantees(point.coordination, order_id)
    crashed_orders.setdefault(point.coordination, []).append(order_id)
    record_property(
        KILLED, f"{point.coordination:14} {point.outcome:10} {point.service:10} {point.failpoint}"
    )


@pytest.mark.parametrize("failpoint", TAKEOVER_FAILPOINTS)
@pytest.mark.parametrize(
    "coordination",
    [pytest.param(name, marks=_marks(name, is_sampled=name == ORCHESTRATED)) for name in PLANS],
)
def test_order_outcome_is_unchanged_by_a_second_crash_during_takeover(
    coordination: str,
    failpoint: str,
    harness: CoordinationHarness,
    baseline: Callable[[str, str], dict[str, Any]],
    crashed_orders: dict[str, list[str]],
    record_property: Callable[[str, object], None],
) -> None:
    expected = baseline(coordination, "confirmed")
    first = f"saga.after-call:{PLANS[coordination].steps[2].name}.do"
    request = harness.make_request(coordination)
    harness.restart("order", first)
    customer = harness.send_in_background(request)
    assert harness.services["order"].wait_killed(), f"{first} was not reached"
    try:
        harness.start("order", failpoint)
        assert harness.services["order"].wait_killed(), f"{failpoint} was not reached"
    finally:
        harness.restart("order")
    customer.join()
    order_id = harness.place_and_wait(request)["order_id"]
    assert harness.settled_records(order_id) == expected
    harness.check_mode_guarantees(coordination, order_id)
    crashed_orders.setdefault(coordination, []).append(order_id)
    record_property(
        KILLED, f"{coordination:14} {'confirmed':10} {'order':10} {first}, then {failpoint}"
    )


@pytest.mark.parametrize(
    "coordination",
    [
        pytest.param(name, marks=_marks(name, is_sampled=suite == "sample"), id=f"{name}-{suite}")
        for name, suite in product((*PLANS, CHOREOGRAPHED), ("sample", "sweep"))
    ],
)
def test_audit_finds_no_violation_after_the_crashes(
    coordination: str, harness: CoordinationHarness, crashed_orders: dict[str, list[str]]
) -> None:
    """Check that the consistency audit finds no violation in the orders that the crash tests interrupted.

    The test runs after the sampled crashes, and after those of the stage `sweep`.
    """
    harness.audit(crashed_orders.get(coordination, []))


def test_every_checkout_failpoint_is_covered() -> None:
    covered = {(point.coordination, point.failpoint) for point in CRASH_POINTS}
    covered |= {(mode, failpoint) for mode, _, _, failpoint in WAIT_CRASHES}
    for coordination, saga in PLANS.items():
        # No saga is parked here, because the participants recover. A rejected step is not compensated.
        unreached = {f"saga.{phase}-write:Parked" for phase in ("before", "after")} | set(
            TAKEOVER_FAILPOINTS
        )
        unreached |= {
            f"saga.{phase}-call:{REJECTED_STEPS[coordination]}.undo"
            for phase in ("before", "after")
        }
        unreached |= set() if coordination == ORCHESTRATED else set(WAIT_FAILPOINTS)
        missed = {
            name for name in saga_failpoints(saga) if (coordination, name) not in covered
        } - unreached
        assert missed == set(), f"{coordination} is not killed at {sorted(missed)}"
