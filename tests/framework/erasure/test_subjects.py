"""Tests that personal data is not stored under a subject that no erasure would name (G16)."""

from dataclasses import dataclass
from datetime import timedelta
from typing import Annotated

import pytest

from dockyard import Action, Personal, RejectedError, Saga, Service, Topic
from dockyard.erasure import ErasureRequest, erase_action
from tests.support.running_service import run_service
from tests.support.stored_text import tables_with

EMAIL = "ada@example.org"
TOMORROW = timedelta(days=1)


@dataclass(frozen=True)
class ByField:
    person_id: str | None
    email: Annotated[str | None, Personal(subject="person_id")]


@dataclass(frozen=True)
class ByKey:
    email: Annotated[str | None, Personal()]


@dataclass(frozen=True)
class Nothing:
    pass


SIGNUPS = Topic("signups", events=[ByField, ByKey], publishers=["club"], subscribers=["mail"])
WELCOME = Action("club", "welcome", request=ByField)
SIGNUP = Saga("signup", input=ByField)
SIGNUP.wait("answer", signal=Nothing, timeout=TOMORROW)


class Club:
    """A service whose command `run` calls `self.work` with its transaction."""

    def __init__(self) -> None:
        self.service = service = Service("club")
        self.welcomed = []
        self.work = None
        service.publishes(SIGNUPS)
        service.erasure()
        self.sagas = service.coordinator(SIGNUP)

        @service.command()
        async def run(tx, request: Nothing) -> None:
            self.work(tx)

        @service.command()
        async def remind_by_field(tx, request: ByField) -> None:
            pass

        @service.command()
        async def remind_by_key(tx, request: ByKey) -> None:
            pass

        @service.external_action(WELCOME, key_lifetime=None)
        async def welcome(call, request) -> None:
            self.welcomed.append(request)

        self.run = run
        self.remind = {ByField: remind_by_field, ByKey: remind_by_key}

    async def store(self, place, payload, key=None) -> None:
        def work(tx) -> None:
            match place:
                case "message":
                    tx.publish(SIGNUPS, payload, key=key)
                case "timer":
                    tx.schedule(self.remind[type(payload)], payload, after=TOMORROW, key=key)
                case "saga":
                    self.sagas.start(tx, SIGNUP, tx.new_id("signup"), payload)

        self.work = work
        await self.run(Nothing(), key=f"{place}-{id(work)}")


@pytest.fixture
def club():
    return Club()


@pytest.fixture
async def running(club, make_database):
    url = await make_database("club", seed_sql=["SELECT 1"])
    async with run_service(club.service, url) as running:
        yield running


@pytest.mark.parametrize("place", ["message", "timer", "saga"])
async def test_an_empty_subject_is_refused(club, running, place):
    for subject in ("", None):
        with pytest.raises(TypeError, match="`person_id` must not be empty"):
            await club.store(place, ByField(subject, EMAIL), key="ada")
    assert not await tables_with(running.url, EMAIL)

    await club.store(place, ByField("", None))


@pytest.mark.parametrize("place", ["message", "timer"])
async def test_a_generated_key_is_no_subject(club, running, place):
    with pytest.raises(TypeError, match="pass the person's id as `key`"):
        await club.store(place, ByKey(EMAIL))
    assert not await tables_with(running.url, EMAIL)

    await club.store(place, ByKey(None))


@pytest.mark.parametrize(("payload", "key"), [(ByKey(EMAIL), "ada"), (ByField("ada", EMAIL), None)])
async def test_both_remedies_let_an_erasure_find_a_timer(club, running, payload, key):
    await club.store("timer", payload, key)
    assert await tables_with(running.url, EMAIL)

    await running.execute(erase_action("club"), "erasure-1", ErasureRequest("ada"))
    assert not await tables_with(running.url, EMAIL)


async def test_an_external_action_rejects_an_empty_subject(club, running):
    with pytest.raises(RejectedError, match="`person_id` must not be empty") as rejected:
        await running.execute(WELCOME, "signup-1", ByField("", EMAIL))

    assert rejected.value.is_stored
    assert not club.welcomed
    assert not await tables_with(running.url, EMAIL)
