"""Tests that no kind of handler stores an error with the value of a marked field that it has received (G16)."""

import logging
from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated

import pytest
from sqlalchemy import Column, MetaData, Table, Text, text

from dockyard import (
    Action,
    Aggregate,
    ConflictError,
    InDoubtError,
    NotFoundError,
    PendingError,
    Personal,
    RejectedError,
    RetryPolicy,
    Saga,
    Service,
    Topic,
)
from dockyard.choreography import Choreography, ChoreographyStep
from dockyard.redaction import PLACEHOLDER
from dockyard.telemetry.logs import _JsonFormatter
from tests.support.running_service import run_service
from tests.support.server_processes import NAMESPACE
from tests.support.stored_text import tables_with
from tests.support.waiting import until

EMAIL = "ada@example.org"
# These have the payloads themselves, which an erasure overwrites or waits for.
PAYLOAD_COLUMNS = {"data", "input", "argument", "value"}
SEED_SQL = ["CREATE TABLE people (id text PRIMARY KEY)"]
PEOPLE = Table("people", MetaData(), Column("id", Text, primary_key=True))


@dataclass(frozen=True)
class Signup:
    person_id: str
    email: Annotated[str | None, Personal(subject="person_id")]


@dataclass(frozen=True)
class Answer:
    pass


class Subscriber(Aggregate, events=[Signup]):
    def apply(self, event) -> None:
        pass


SIGNUP = Signup("p1", EMAIL)
CHECK = Action("club", "check", request=Signup)
SIGNUPS = Topic("signups", events=[Signup], publishers=["club"], subscribers=["club"])
ERRORS = {
    "rejection": lambda email: RejectedError(
        f"{email} is blocked", code=f"bad-{email}", details={"email": email}
    ),
    "refusal": lambda email: NotFoundError(f"{email!r} is unknown", code=f"no-{email}"),
    "doubt": lambda email: InDoubtError(f"no answer for {email}", code=f"lost-{email}"),
    "bug": KeyError,
}


@pytest.fixture
def service():
    service = Service("club")
    service.erasure()
    return service


@pytest.fixture
async def url(make_database):
    return await make_database("club", seed_sql=SEED_SQL)


@pytest.fixture(autouse=True)
def check_telemetry(spans, caplog):
    caplog.set_level(logging.INFO, "dockyard")
    yield
    lines = map(_JsonFormatter("club").format, caplog.get_records("call"))
    assert not [line for line in lines if EMAIL in line]
    assert not [span.name for span in spans.get_finished_spans() if EMAIL in span.to_json()]


async def check_stored(running, table):
    """Wait for a redacted error in a table, and check that only payloads have the address."""

    async def is_stored():
        return f"dockyard.{table}" in await tables_with(running.url, PLACEHOLDER)

    await until(is_stored, interval_seconds=0.1)
    for name in await tables_with(running.url, EMAIL):
        query = f"SELECT cell.* FROM {name} AS row, jsonb_each_text(to_jsonb(row)) AS cell"  # noqa: S608
        columns = {
            column
            for column, value in await running.rows(query)
            if value and (EMAIL in value or EMAIL.encode().hex() in value)
        }
        assert columns <= PAYLOAD_COLUMNS, name


async def start(service, sagas, saga):
    async with service.transaction() as tx:
        saga_id = tx.new_id("signup")
        sagas.start(tx, saga, saga_id, SIGNUP)
    return saga_id


@pytest.mark.parametrize("group_commit", [False, True])
async def test_only_the_stored_errors_of_a_command_are_redacted(service, url, group_commit):
    @service.command(group_commit=group_commit)
    async def join(tx, requests: list[Signup]) -> None:
        (request,) = requests
        if request.person_id == "taken":
            raise ConflictError(f"{request.email} is taken")
        raise ERRORS["rejection"](request.email)

    async with run_service(service, url) as running:
        for _attempt in ("first", "retry"):
            with pytest.raises(RejectedError) as rejected:
                await join([SIGNUP], key="key")
            assert rejected.value.message == f"{PLACEHOLDER} is blocked"
            assert rejected.value.code == f"bad-{PLACEHOLDER}"
            assert rejected.value.details == {"email": PLACEHOLDER}

        with pytest.raises(ConflictError, match=EMAIL):
            await join([Signup("taken", EMAIL)], key="other")
        await check_stored(running, "barrier")


@pytest.mark.parametrize("value", ["card", "Card", "declined", "card-declined", "402"])
async def test_a_value_cannot_change_an_ordinary_code(service, url, value):
    @service.command()
    async def pay(tx, request: Signup) -> None:
        raise RejectedError("no", code="card-declined-402")

    async with run_service(service, url):
        with pytest.raises(RejectedError) as rejected:
            await pay(Signup("p1", value), key="key")
    assert rejected.value.code == "card-declined-402"


def declare_step(service, saga, place, fail):
    async def fail_with_request(_, request: Signup) -> None:
        fail(request.email)

    async def fail_with_input(_, run, *_result) -> None:
        fail(run.input.email)

    async def succeed(*_) -> None:
        pass

    async def reject(tx, run) -> None:
        raise RejectedError("no")

    match place:
        case "local step":
            saga.local(compensate=False)(fail_with_input)
        case "external step":
            saga.external(compensate=False)(fail_with_input)
        case "compensation":
            saga.local()(succeed).compensate(fail_with_input)
            saga.local(compensate=False)(reject)
        case "request function":
            service.action(CHECK)(succeed)
            saga.step(CHECK, lambda run: fail(run.input.email), pivot=True)
        case "condition":
            saga.local(compensate=False, when=lambda run: fail(run.input.email))(succeed)
        case "action":
            service.action(CHECK)(fail_with_request)
            saga.step(CHECK, lambda run: run.input, pivot=True)
        case "external action":
            service.external_action(CHECK, key_lifetime=None)(fail_with_request)
            saga.step(CHECK, lambda run: run.input, pivot=True)


@pytest.mark.parametrize(
    ("place", "error"),
    [
        *(("local step", error) for error in ERRORS),
        *(("action", error) for error in ("rejection", "refusal", "doubt")),
        *(("external action", error) for error in ("rejection", "doubt", "pending")),
        ("external step", "rejection"),
        ("compensation", "bug"),
        ("compensation", "rejection"),
        ("request function", "bug"),
        ("condition", "rejection"),
    ],
)
async def test_a_saga_logs_no_value(service, url, place, error):
    def fail(email):
        if error == "pending":
            raise PendingError(f"{email} must confirm", timeout=timedelta(days=1))
        raise ERRORS[error](email)

    saga = Saga("signup", input=Signup)
    declare_step(service, saga, place, fail)
    sagas = service.coordinator(saga)

    async with run_service(service, url, background_tasks=True) as running:
        await start(service, sagas, saga)
        await check_stored(running, "saga_log")


async def test_a_repeated_external_step_logs_and_stores_no_value(service, url):
    """A repeat runs as a job, which loads the saga's input by itself. `check_telemetry` reads the log."""
    attempts = []

    async def fail(call, run) -> None:
        attempts.append(call)
        raise ERRORS["bug"](run.input.email)

    async def undo(call, run, result) -> None:
        pass

    async def has_repeated():
        return len(attempts) > 2

    saga = Saga("signup", input=Signup, retry=RetryPolicy(1))
    saga.external(key_lifetime=None)(fail).compensate(undo)
    sagas = service.coordinator(saga)

    async with run_service(service, url, background_tasks=True) as running:
        await start(service, sagas, saga)
        await until(has_repeated)
        assert await tables_with(running.url, EMAIL) == {"dockyard.sagas"}


async def test_an_ended_saga_keeps_no_details_of_a_pending_step(service, url):
    """The details stay whole while the step is pending, because a customer may have to open the link."""
    link = f"https://bank.example/confirm?user={EMAIL}"
    saga = Saga("signup", input=Signup)

    @saga.external(key_lifetime=None, compensate=False)
    async def confirm(call, run) -> None:
        timeout = timedelta(days=1)
        raise PendingError("must confirm", timeout=timeout, reference="r1", details={"link": link})

    @confirm.poll
    async def poll(call, run) -> None:
        if "dockyard.saga_log" not in await tables_with(url, link):
            raise PendingError("must confirm", timeout=timedelta(days=1))

    sagas = service.coordinator(saga)

    async with run_service(service, url, background_tasks=True) as running:
        saga_id = await start(service, sagas, saga)

        async def has_completed():
            return (await sagas.wait(saga_id, 0)).state == "completed"

        await until(has_completed, interval_seconds=0.1)
        assert not await tables_with(running.url, EMAIL)


@dataclass(frozen=True)
class Unmarked:
    email: str


@pytest.mark.parametrize(
    ("place", "error"), [("local step", "rejection"), ("external step", "rejection")]
)
async def test_a_saga_logs_no_value_of_a_sensitive_field(service, url, place, error):
    def fail(email):
        raise ERRORS[error](email)

    saga = Saga("signup", input=Unmarked, sensitive=["email"])
    declare_step(service, saga, place, fail)
    sagas = service.coordinator(saga)

    async with run_service(service, url, background_tasks=True) as running:
        async with service.transaction() as tx:
            sagas.start(tx, saga, tx.new_id("signup"), Unmarked(EMAIL))
        await check_stored(running, "saga_log")


@pytest.mark.parametrize("error", ["rejection", "refusal"])
async def test_a_choreography_publishes_and_records_no_value(service, url, clean_redis, error):
    check = Action("club", "check", request=Signup, result=Answer)
    flow = Choreography("signup", starter="club", steps=[ChoreographyStep(check)])
    signups = service.track(flow, describe=repr)

    @service.action(check)
    async def fail(tx, request) -> Answer:
        raise ERRORS[error](request.email)

    @fail.compensate
    async def undo(tx, result) -> None:
        pass

    service.join(flow, check)
    settings = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
    async with run_service(service, url, background_tasks=True, **settings) as running:
        async with service.transaction() as tx:
            signups.start(tx, tx.new_id("signup"), SIGNUP)
        await check_stored(running, "choreography_events")


async def raise_in_sql(session, email):
    await session.execute(text("SELECT CAST(CAST(:email AS text) AS int[])"), {"email": email})


@pytest.mark.parametrize("place", ["timer", "subscriber", "filter", "external subscriber"])
async def test_a_job_stores_no_value(service, url, clean_redis, place):
    async def fail(tx, signup: Signup) -> None:
        if place == "external subscriber":
            raise KeyError(signup.email)
        await raise_in_sql(tx.session, signup.email)

    remind = service.command()(fail)
    service.publishes(SIGNUPS)
    if place == "external subscriber":
        service.subscribe_external(SIGNUPS, Signup, name="mail")(fail)
    else:
        when = (lambda signup: {}[signup.email]) if place == "filter" else None
        service.subscribe(SIGNUPS, Signup, when=when)(fail)

    settings = {"redis_url": clean_redis, "redis_namespace": NAMESPACE}
    async with run_service(service, url, background_tasks=True, **settings) as running:
        async with service.transaction() as tx:
            if place == "timer":
                tx.schedule(remind, SIGNUP, after=timedelta(0))
            else:
                tx.publish(SIGNUPS, SIGNUP, key="p1")
        await check_stored(running, "jobs")


async def test_a_projection_stores_no_value(service, url):
    service.repository(Subscriber)

    @service.projection(of=Subscriber, tables=[PEOPLE], quarantine=True)
    async def list_person(session, event) -> None:
        await raise_in_sql(session, event.data.email)

    async with run_service(service, url, background_tasks=True) as running:
        async with service.transaction() as tx:
            tx.add(subscriber := Subscriber("p1"))
            subscriber.record(SIGNUP)
        await check_stored(running, "quarantined_streams")


@pytest.mark.parametrize("source", ["request", "input"])
async def test_an_abort_stores_no_value(service, url, source):
    other = Signup("p2", "grace@example.org")
    saga = Saga("signup", input=Signup)
    saga.wait("answer", signal=Answer, timeout=timedelta(days=1))
    sagas = service.coordinator(saga)

    @service.command()
    async def withdraw(tx, request: Signup) -> None:
        await sagas.abort(tx, saga_id, f"withdrawn-{EMAIL}", f"{EMAIL} has withdrawn")

    async with run_service(service, url, background_tasks=True) as running:
        async with service.transaction() as tx:
            saga_id = tx.new_id("signup")
            sagas.start(tx, saga, saga_id, SIGNUP if source == "input" else other)
        await withdraw(SIGNUP if source == "request" else other, key=None)
        await check_stored(running, "saga_log")
