"""`dockyard.testing.simulate`. tests/framework/saga/test_simulation.py compares it with a real coordinator."""

import operator
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest
from sqlalchemy import text

from dockyard import (
    Action,
    Aggregate,
    ExternalCall,
    InDoubtError,
    PendingError,
    RejectedError,
    RetryPolicy,
    Saga,
    SagaRun,
    Service,
    Topic,
    Transaction,
    UnavailableError,
)
from dockyard.saga import PendingStep
from dockyard.testing import SimulatedSaga, simulate
from dockyard.testing.deadlines import advance_deadlines
from dockyard.timers.scheduler import check_due_time
from examples.how_to import external_step

START = datetime(2030, 1, 1, tzinfo=UTC)
DAY = timedelta(days=1)
DOWN = UnavailableError("the service is down")


@dataclass(frozen=True)
class Application:
    amount: int = 50_000
    guarantors: tuple[str, ...] = ("ada", "bob", "cy")


@dataclass(frozen=True)
class Note:
    text: str


@dataclass(frozen=True)
class Review:
    is_approved: bool


class Ledger(Aggregate, events=[Note]):
    notes: tuple[str, ...] = ()

    def apply(self, event: Note) -> None:
        self.notes += (event.text,)


RESERVE = Action("funds", "reserve", request=Note, result=Note)
CHECK = Action("risk", "check", request=Note)
NOTES = Topic("notes", events=[Note], publishers=["loans"], subscribers=["mail"])
RESERVED = Note("reserved")


@Service("loans").command()
async def remind(tx: Transaction, note: Note) -> None: ...


async def announce(tx: Transaction, run: SagaRun[Application], pending: PendingStep) -> None:
    tx.publish(NOTES, Note(pending.details["url"]))


loan = Saga(
    "loan", input=Application, retry=RetryPolicy(3, first_delay_seconds=10, max_delay_seconds=60)
)
funds = loan.step(RESERVE, lambda run: Note(str(run.input.amount)), on_pending=announce)
checks = loan.for_each(
    CHECK,
    lambda run: map(Note, run.input.guarantors),
    key=lambda note: note.text,
    max_items=3,
    max_parallel=1,
)
approval = loan.wait(
    "approval",
    signal=Review,
    timeout=timedelta(hours=12),
    when=lambda run: run.input.amount > 10_000,
)


@loan.pivot
async def pay_out(tx: Transaction, run: SagaRun[Application]) -> None:
    tx.schedule(remind, run[funds], after=30 * DAY, key=run.id)
    tx.publish(NOTES, Note("paid"))
    if (review := run.get(approval)) and not review.is_approved:
        raise RejectedError("the reviewer declined", code="declined")


@loan.on_failure
async def close(tx: Transaction, run: SagaRun[Application]) -> None:
    tx.publish(NOTES, Note(run.failure.code))


def start(results: dict[Any, Any] | None = None, **options: Any) -> SimulatedSaga:
    return simulate(
        loan, Application(), results={funds: RESERVED, **(results or {})}, now=START, **options
    )


@pytest.mark.parametrize("saga", [loan, loan.as_tcc(hold_timeout=DAY)], ids=["saga", "tcc"])
def test_approved_saga_completes_with_the_writes_of_its_pivot(saga: Saga[Application]) -> None:
    run = simulate(saga, Application(), results={funds: RESERVED}, now=START, saga_id="loan_1")
    assert (run.waiting_for, run.pending[0].until) == ([approval], START + DAY / 2)
    run.advance(DAY / 4)

    run.signal(approval, Review(is_approved=True))

    assert (run.state, run.completed, run.compensated) == (
        "completed",
        [funds, checks, approval, pay_out],
        [],
    )
    assert (run[funds], run[checks]) == (RESERVED, {"ada": None, "bob": None, "cy": None})
    assert (run.requests(funds), run.published) == ([Note("50000")], [Note("paid")])
    (timer,) = run.timers
    assert (timer.command, timer.request, timer.due_at, timer.key) == (
        remind,
        RESERVED,
        START + 30.25 * DAY,
        "loan_1",
    )


def test_rejecting_pivot_loses_its_writes_and_compensates() -> None:
    run = start()
    run.signal(approval, Review(is_approved=False))
    assert (run.compensated, run.published, run.timers) == ([checks, funds], [Note("declined")], [])
    assert run.compensated[0] != funds


def test_list_scripts_successive_attempts_whose_delays_move_the_clock() -> None:
    run = start({funds: [DOWN, InDoubtError("no response"), RESERVED]})
    assert (run.state, len(run.requests(funds)), run.now) == (
        "waiting",
        3,
        START + timedelta(seconds=10 + 20),
    )


@pytest.mark.parametrize(
    ("error", "compensated"), [(DOWN, []), (InDoubtError("no response"), [funds])]
)
def test_exhausted_step_is_compensated_only_if_it_may_have_run(
    error: Exception, compensated: list[Any]
) -> None:
    run = start({funds: error})
    assert (run.state, run.compensated) == ("compensated", compensated)


def test_saga_outlasts_an_outage_for_its_outage_wait() -> None:
    saga = Saga("patient", input=Application, outage_wait_seconds=600)
    step = saga.step(CHECK, lambda run: RESERVED)
    assert simulate(saga, Application(), results={step: [*100 * [DOWN], None]}).state == "completed"
    assert simulate(saga, Application(), results={step: DOWN}).state == "compensated"


def test_each_item_has_its_own_script() -> None:
    scripts = {"ada": [DOWN, None], "bob": [DOWN, RejectedError("no income")]}
    run = start({checks: lambda note: scripts[note.text]})
    assert [note.text for note in run.requests(checks)] == ["ada", "ada", "bob", "bob"]
    assert run.compensated_requests(checks) == [Note("ada")]


def test_failing_compensation_parks_the_saga() -> None:
    run = start(compensations={funds: InDoubtError("broken")})
    run.advance(DAY)
    assert (run.state, run.compensated) == ("parked", [checks])
    assert "compensation of reserve failed 60 times" in str(run.parked_reason)


@pytest.mark.parametrize(
    ("later", "outcome"), [([], ["/confirm", "wait-timed-out"]), ([RESERVED], ["/confirm"])]
)
def test_pending_action_is_polled_until_its_first_deadline(
    later: list[Note], outcome: list[str]
) -> None:
    pending = PendingError("the bank decides", timeout=DAY, details={"url": "/confirm"})
    run = start({funds: [pending, pending, pending, *later]})
    run.advance(DAY / 2)
    assert (run.waiting_for, len(run.requests(funds))) == ([funds], 2)
    run.advance(DAY / 2)
    assert [note.text for note in run.published] == outcome


def test_pending_external_step_needs_a_poll() -> None:
    results = {"debit": [PendingError("the bank decides", timeout=DAY, reference="7"), RESERVED]}
    with pytest.raises(pytest.fail.Exception, match="debit is pending, but cannot be polled"):
        simulate(declare_debit(has_poll=False), Application(), results=results)

    run = simulate(declare_debit(has_poll=True), Application(), results=results)
    run.advance(DAY)
    assert run.state == "completed"


def declare_debit(*, has_poll: bool) -> Saga[Application]:
    saga = Saga("debit", input=Application)

    async def debit(call: ExternalCall, run: SagaRun[Application]) -> Note:
        raise AssertionError("a simulation must not call an outside system")

    step = saga.external(pivot=True)(debit)
    if has_poll:
        step.poll(debit)
    return saga


def test_pending_items_count_towards_max_parallel() -> None:
    run = start({checks: PendingError("a person checks it", timeout=DAY)})
    assert (run.state, run.requests(checks)) == ("waiting", [Note("ada")])


def test_local_steps_run_with_aggregates_and_external_steps_do_not() -> None:
    saga = Saga("local", input=Application)

    @saga.local()
    async def enter(tx: Transaction, run: SagaRun[Application]) -> Note:
        (await tx.load(Ledger, "main")).record(Note("entered"))
        return Note("line 1")

    @enter.compensate
    async def strike(tx: Transaction, run: SagaRun[Application], line: Note) -> None:
        (await tx.load(Ledger, "main")).record(Note(f"struck {line.text}"))

    @saga.external(compensate=False)
    async def mail(call: ExternalCall, run: SagaRun[Application]) -> None:
        raise AssertionError("a simulation must not call an outside system")

    @saga.pivot
    async def refuse(tx: Transaction, run: SagaRun[Application]) -> None:
        (await tx.load(Ledger, "main")).record(Note("rolled back"))
        raise RejectedError("no")

    run = simulate(saga, Application(), aggregates=[Ledger.replay("main", [Note("opened")])])

    assert (run.completed, run.load(Ledger, "main").notes) == (
        [enter, mail],
        ("opened", "entered", "struck line 1"),
    )
    with pytest.raises(pytest.fail.Exception, match=r"pass `aggregates=\[Ledger.replay\('main'"):
        simulate(saga, Application())


def test_external_step_is_scripted_with_the_run_and_its_rejection_is_final() -> None:
    issue, activate = external_step.issue_card, external_step.activate_card
    results = {
        issue: lambda run: external_step.Card(id=run.input.holder_id),
        activate: [InDoubtError("timeout"), RejectedError("no")],
    }

    run = simulate(
        external_step.opening, external_step.Application(holder_id="ada", limit=1), results=results
    )

    assert (run.state, run.compensated, run[issue].id) == ("compensated", [issue], "ada")


def test_function_that_uses_sql_fails_the_test_until_it_has_a_script() -> None:
    saga = Saga("sql", input=Application)

    @saga.pivot
    async def store(tx: Transaction, run: SagaRun[Application]) -> None:
        try:
            await tx.session.execute(text("SELECT 1"))
        except Exception as error:
            raise RejectedError("swallowed") from error

    with pytest.raises(pytest.fail.Exception, match=r"store uses the database.*results=\{store: "):
        simulate(saga, Application())
    assert simulate(saga, Application(), results={store: None}).state == "completed"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"results": {}}, "the step reserve has no script, and must return a Note"),
        ({"results": {funds: RejectedError}}, "RejectedError is a class: pass an instance"),
        ({"results": {funds: "yes"}}, "the script of reserve raised TypeError: expected Note"),
        ({"results": {funds: lambda note: note.missing}}, "raised AttributeError"),
        (
            {"results": {funds: PendingError("without details", timeout=DAY)}},
            "announce raised KeyError",
        ),
        (
            {"results": {funds: RESERVED}, "compensations": {funds: DOWN}},
            "reserve is still retried",
        ),
    ],
)
def test_mistake_fails_the_test_instead_of_compensating(
    options: dict[str, Any], message: str
) -> None:
    with pytest.raises(pytest.fail.Exception, match=message):
        simulate(loan, Application(), **options).advance(DAY)


def test_bug_in_an_item_list_fails_the_test() -> None:
    with pytest.raises(pytest.fail.Exception, match="two items have the same key 'ada'"):
        simulate(loan, Application(guarantors=("ada", "ada")), results={funds: RESERVED})


def test_step_that_awaits_a_command_fails_the_test_even_if_it_catches_the_error() -> None:
    saga = Saga("credits", input=Application)

    @Service("credits").command()
    async def credit(tx: Transaction, request: Note) -> None: ...

    @saga.pivot
    async def grant(tx: Transaction, run: SagaRun[Application]) -> None:
        with suppress(RuntimeError):
            await credit(Note("bonus"), key=None)

    with pytest.raises(pytest.fail.Exception, match=r"await credit\.function\(tx, request\)"):
        simulate(saga, Application())


def test_script_that_would_never_be_used_is_refused() -> None:
    with pytest.raises(
        ValueError,
        match=r"`results` .* 'approval'; choose from: reserve, check, pay-out, \w+ \(the f",
    ):
        start({approval: Review(is_approved=True)})


async def look_up(value: object) -> bool:
    return False


def check_all(key: Any, when: Any = None) -> SimulatedSaga:
    saga = Saga("checks", input=Application)
    saga.step(CHECK, lambda run: Note("first"), name="first", when=when)
    saga.for_each(CHECK, lambda run: map(Note, run.input.guarantors), key=key, max_items=3)
    return simulate(saga, Application())


@pytest.mark.parametrize("key", [str, repr, operator.attrgetter("text")])
def test_built_in_may_be_an_item_key(key: Any) -> None:
    assert check_all(key).state == "completed"


@pytest.mark.parametrize(
    "function",
    [lambda value: look_up(value), lambda value: (False for _ in "a")],  # noqa: PLW0108
)
@pytest.mark.parametrize("option", ["when", "key"])
def test_lazy_condition_or_key_is_refused(option: str, function: Any) -> None:
    with pytest.raises(pytest.fail.Exception, match=f"`{option}` must return a plain value"):
        check_all(**{"key": str, option: function})


@pytest.mark.parametrize(
    ("call", "value", "remedy"),
    [
        (
            lambda wait: start({}).signal(wait, Review(is_approved=True)),
            "approval",
            "the step that `saga.wait",
        ),
        (lambda wait: start({}).signal(wait, RESERVED), funds, "the step that `saga.wait"),
        (check_all, "text", "such as `lambda request"),
        (lambda value: start({}).advance(value), 3, "`duration` must be a timedelta"),
        (
            lambda value: advance_deadlines({}, value, 1).send(None),
            3,
            "`duration` must be a timedelta",
        ),
        (lambda value: PendingError("later", timeout=value), 3, "`timeout` must be a timedelta"),
        (lambda value: loan.as_tcc(hold_timeout=value), 5, "`hold_timeout` must be a timedelta"),
        (
            lambda value: check_due_time(remind, value, None, START),
            0,
            "`after` must be a timedelta",
        ),
        (
            lambda value: check_due_time(remind, None, value, START),
            START.date(),
            "`at` with a time zone",
        ),
    ],
)
def test_wrong_argument_is_refused_with_the_remedy(
    call: Callable[[Any], object], value: object, remedy: str
) -> None:
    with pytest.raises((TypeError, ValueError), match=remedy):
        call(value)


@pytest.mark.parametrize(
    ("is_tcc", "failures", "state"),
    [
        (False, [UnavailableError("down")] * 250, "completed"),
        (False, [UnavailableError("down")] * 350, "compensated"),
        (False, [UnavailableError("wait", retry_after_seconds=400)], "completed"),
        (True, [UnavailableError("wait", retry_after_seconds=6)], "completed"),
        (True, [UnavailableError("wait", retry_after_seconds=12)], "compensated"),
    ],
)
def test_each_step_has_its_own_time_limit_until_a_hold_would_expire(
    is_tcc: bool, failures: Any, state: str
) -> None:
    saga, action = (
        Saga("patient", input=Application),
        Action("bank", "reserve", request=Application),
    )
    results = {
        saga.step(action, lambda run: run.input, name=name): [*failures, None] for name in "abc"
    }
    assert (
        simulate(saga.as_tcc() if is_tcc else saga, Application(), results=results).state == state
    )
