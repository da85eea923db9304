"""Tests of a real coordinator and a real participant whose action is pending, connected through gRPC."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

import pytest

from dockyard import Coordinator, RetryPolicy, Saga, SagaRun, Service, Transaction
from dockyard.admin.audit_trail import read_trail
from dockyard.participant.external.action import ExternalActionHandler
from dockyard.participant.retention import start_transaction_purge
from dockyard.saga import PendingStep
from dockyard.testing.deadlines import advance_deadlines
from dockyard_cli.local.ports import free_port
from tests.framework.participant.old_keys import age, old_ids
from tests.framework.participant.parked_calls import repair
from tests.framework.participant.reviews import (
    TIMEOUT,
    ReviewingConsulate,
    create_service,
    declare_apply,
)
from tests.framework.participant.reviews_replica import ADVANCE
from tests.framework.participant.visas import APPLY, SEED_SQL, Application, Visa
from tests.framework.saga.trips import until_joined
from tests.support.running_service import RunningService, describe, run_service, together
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import PEER_SECRET
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

RETRY = RetryPolicy(max_attempts=7, first_delay_seconds=0.01, max_delay_seconds=0.01)


class Booking:
    """A saga that sleeps if the applicant is called `later`, and then applies for a visa.

    Attributes:
        events: What the saga's own functions have seen.
    """

    def __init__(self) -> None:
        self.events: list[str] = []
        self.saga = saga = Saga("book-trip", input=Application, completion_retry=RETRY)
        saga.sleep("delay", timedelta(days=365), when=lambda run: run.input.name == "later")
        visa = saga.step(
            APPLY,
            lambda run: run.input,
            on_pending=self._note,
            timeout_seconds=WAIT_TIMEOUT_SECONDS,
        )

        @saga.pivot
        async def confirm(tx: Transaction, run: SagaRun[Application]) -> None:
            self.events.append(f"visa {run[visa].number}")

        @saga.on_failure
        async def fail(tx: Transaction, run: SagaRun[Application]) -> None:
            self.events.append(run.failure.code)

    async def _note(self, tx: Transaction, run: SagaRun[Application], pending: PendingStep) -> None:
        self.events.append(f"desk {pending.details['desk']}")


@dataclass(frozen=True)
class System:
    trips: RunningService
    visas: RunningService
    sagas: Coordinator
    booking: Booking
    apply: ExternalActionHandler[Application, Visa]
    consulate: ReviewingConsulate

    async def start(self, trip_id: str = "", name: str = "ada", state: str = "waiting") -> str:
        await until_joined(self.trips.context)
        async with self.trips.service.transaction() as tx:
            trip_id = trip_id or tx.new_id("trip")
            self.sagas.start(tx, self.booking.saga, trip_id, Application(name))
        assert (await self.sagas.wait(trip_id, WAIT_TIMEOUT_SECONDS)).state == state
        return trip_id

    async def advance(self, duration: timedelta) -> None:
        await self.visas.rows(ADVANCE, duration)
        await self.trips.rows(
            "UPDATE dockyard.saga_waits SET deadline = deadline - $1::interval", duration
        )
        await self.trips.rows(
            "UPDATE dockyard.sagas SET wake_at = wake_at - $1::interval", duration
        )

    async def finish(self) -> list[str]:
        """Wait until both services have nothing left to do, and return the saga's events."""

        async def is_finished() -> bool:
            unfinished = await self.trips.rows("SELECT FROM dockyard.sagas WHERE status <> 'ended'")
            leftovers = await self.visas.rows(
                "SELECT FROM dockyard.jobs WHERE kind <> 'sweep:holds'"
            )
            return not unfinished and not leftovers

        await until(is_finished)
        return self.booking.events


@pytest.fixture
async def system(make_database: DatabaseFactory) -> AsyncIterator[System]:
    consulate, booking = ReviewingConsulate(), Booking()
    participant, apply = create_service(consulate)
    coordinator: Service[Any] = Service("trips")
    sagas = coordinator.coordinator(booking.saga)
    visas_url, trips_url = (
        await make_database("visas", seed_sql=SEED_SQL),
        await make_database("trips", seed_sql=SEED_SQL),
    )
    options: dict[str, Any] = {
        "background_tasks": True,
        "recovery_interval_seconds": 0.05,
    }
    options["call_park_after_seconds"] = 0
    async with (
        run_service(
            participant,
            visas_url,
            callers=["trips"],
            peer_secrets={"trips": PEER_SECRET},
            **options,
        ) as visas,
        visas.serve_grpc("internal") as visas_address,
        run_service(
            coordinator,
            trips_url,
            peers={"visas": visas_address},
            callers=[],
            peer_secrets={"visas": PEER_SECRET},
            **options,
        ) as trips,
        trips.serve_grpc("internal") as trips_address,
    ):
        visas.context.settings.peers["trips"] = trips_address
        yield System(trips, visas, sagas, booking, apply, consulate)


@pytest.mark.parametrize("is_webhook_lost", [False, True])
async def test_a_decision_completes_the_saga(system: System, is_webhook_lost: bool) -> None:
    trip_id = await system.start()
    system.consulate.statuses[trip_id] = "issued"
    if is_webhook_lost:
        await system.advance(timedelta(minutes=10))
    else:
        async with system.visas.service.transaction() as tx:
            await system.apply.refresh(tx, trip_id)
    assert (await system.finish(), system.consulate.call_names) == (
        ["desk 7", "visa ada"],
        ["apply", "poll"],
    )


async def test_a_coordinator_wakes_for_its_own_action(make_database: DatabaseFactory) -> None:
    consulate, booking = ReviewingConsulate(), Booking()
    service: Service[Any] = Service("visas")
    apply, sagas = declare_apply(service, consulate), service.coordinator(booking.saga)
    url, port = await make_database("visas", seed_sql=SEED_SQL), free_port()
    peer: dict[str, Any] = {
        "peers": {"visas": f"127.0.0.1:{port}"},
        "peer_secrets": {"visas": PEER_SECRET},
    }
    async with (
        run_service(service, url, background_tasks=True, callers=["visas"], **peer) as visas,
        visas.serve_grpc("internal", port),
    ):
        system = System(visas, visas, sagas, booking, apply, consulate)
        consulate.statuses[await system.start()] = "issued"
        await visas.rows(ADVANCE, timedelta(minutes=10))
        assert await system.finish() == ["desk 7", "visa ada"]


async def test_a_decision_that_only_the_timeout_finds_completes_the_saga(system: System) -> None:
    trip_id = await system.start()
    system.consulate.statuses[trip_id] = "issued"
    await system.visas.rows("UPDATE dockyard.jobs SET due_at = now() + interval '1 year'")
    await system.advance(TIMEOUT)
    assert await system.finish() == ["desk 7", "visa ada"]


@pytest.mark.sweep_except("dropped-dropped-wait-timed-out", "issued-withdrawn-changed-mind")
@pytest.mark.parametrize("code", ["wait-timed-out", "changed-mind"])
@pytest.mark.parametrize(
    ("after_cancel", "final"), [("dropped", "dropped"), ("issued", "withdrawn")]
)
async def test_a_timeout_or_an_abort_leaves_no_visa(
    system: System, code: str, after_cancel: str, final: str
) -> None:
    trip_id = await system.start()
    system.consulate.status_after_cancel = after_cancel
    if code == "wait-timed-out":
        await system.advance(TIMEOUT)
    else:
        async with system.trips.service.transaction() as tx:
            assert await system.sagas.abort(tx, trip_id, code, "the traveller cancelled")
    assert (await system.finish(), system.consulate.statuses) == (
        ["desk 7", code],
        {trip_id: final},
    )


@pytest.mark.sweep_except("outside system")
@pytest.mark.parametrize("decider", ["outside system", "operator"])
async def test_a_saga_that_cannot_cancel_is_parked_and_resumes_by_itself(
    system: System, decider: str
) -> None:
    trip_id = await system.start()
    system.consulate.status_after_cancel = "reviewing"
    await system.advance(TIMEOUT)
    await until(lambda: system.trips.rows("SELECT FROM dockyard.sagas WHERE status = 'parked'"))
    if decider == "operator":
        await until(lambda: system.visas.rows("SELECT FROM dockyard.jobs WHERE parked"))
        (await repair(system.visas, "took-effect", result={"number": "7"})).raise_for_status()
    else:
        system.consulate.statuses[trip_id] = "issued"
        await system.advance(timedelta(hours=1))
    assert (await system.finish(), system.consulate.statuses) == (
        ["desk 7", "wait-timed-out"],
        {trip_id: "withdrawn"},
    )


@pytest.mark.sweep
async def test_advancing_both_services_ends_a_sleep_and_then_a_pending_action(
    system: System,
) -> None:
    urls = {"trips": system.trips.url, "visas": system.visas.url}
    trip_id = await system.start(name="later")

    await advance_deadlines(
        urls, timedelta(days=365) + TIMEOUT - timedelta(hours=1), WAIT_TIMEOUT_SECONDS
    )
    assert system.booking.events == ["desk 7"]
    await advance_deadlines(urls, timedelta(hours=1), WAIT_TIMEOUT_SECONDS)

    assert (system.booking.events, system.consulate.statuses) == (
        ["desk 7", "wait-timed-out"],
        {trip_id: "dropped"},
    )


async def test_a_saga_that_sleeps_for_a_year_is_not_purged(system: System) -> None:
    sleeping, ended = old_ids(2)
    system.consulate.statuses = dict.fromkeys((sleeping, ended), "issued")
    await system.start(sleeping, "later")
    await system.start(ended, state="completed")
    await system.trips.rows("UPDATE dockyard.sagas SET updated_at = now() - interval '91 days'")

    async def purge() -> None:
        await age(system.visas)
        await system.visas.context.get(start_transaction_purge).run_once()

    await purge()
    await system.advance(timedelta(days=365))
    assert await system.finish() == ["visa ada", "visa later"]
    (late_duplicate,) = await together(
        system.visas.execute(APPLY, ended, Application(), coordinator="trips")
    )
    assert describe(late_duplicate) == "transaction-expired"

    await purge()  # The saga has only just ended.
    trail = await read_trail(system.visas.context, sleeping)
    assert (trail.purged, len(trail.active_effects)) == (False, 1)
