"""Tests of the code that the how-to guides show, and of the commands that they name."""

import base64
import json
import os
import re
import runpy
import shlex
import subprocess
import sys
from collections.abc import Iterator
from typing import Annotated, Any

import pytest
from fastapi import FastAPI, Header, Request, Response
from standardwebhooks import Webhook

from dockyard import PendingError, RejectedError, Service
from dockyard.idempotency.barrier import Operation
from dockyard.testing.running_system import run_system
from dockyard_cli.cli import load_all_commands
from dockyard_cli.system import System
from examples.how_to import (
    external_step,
    outside_api,
    pending_api,
    published_events,
    stored_events,
    webhooks,
)
from tests.repository.architecture.source_files import ROOT
from tests.support.postgres_servers import server_directory
from tests.support.running_service import rows, run_service
from tests.support.server_processes import NAMESPACE
from tests.support.socket_servers import serve_http
from tests.support.temp_databases import DatabaseFactory
from tests.support.tokens import bearer
from tests.support.travel_copy import TRAVEL, copy_travel
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

GUIDES = ROOT / "docs/how-to"
TRIP = {"hotel_id": "ritz", "flight_id": "LH400", "people": 2, "budget": 1000}


async def framework_database(make_database: DatabaseFactory) -> str:
    return await make_database("guide", seed_sql=["SELECT 1"])


@pytest.mark.sweep
def test_a_saga_in_flight_finishes_on_its_own_version() -> None:
    with server_directory(prefer_memory=True) as directory:
        travel = copy_travel(directory)
        saga = travel / "trips/saga.py"
        with run_system(System.load(travel / "dockyard.toml")) as system:
            trips = system.http("trips")
            system.http("hotels", scopes=["staff:hotels"]).put(
                "/hotels/ritz", json={"price": 100, "rooms": 9}
            )
            system.http("flights", scopes=["staff:flights"]).put(
                "/flights/LH400", json={"price": 200, "seats": 9}
            )
            system.stop("flights")
            old_id = trips.post("/trips", json=TRIP).json()["id"]

            # The mistake that the guide warns of: without `since`, version 2 is deployed without version 1.
            new_code = (ROOT / "examples/how_to/saga_versions.py").read_text()
            saga.write_text(new_code.replace(", since=2", ""))
            system.stop("trips")
            system.restart("flights")
            environ = os.environ | system.platform.environment("trips")
            command = [sys.executable, "-m", "dockyard", "trips"]
            refused = subprocess.run(
                command,
                cwd=travel,
                env=environ,
                capture_output=True,
                text=True,
                check=False,
                timeout=WAIT_TIMEOUT_SECONDS,
            )
            (message,) = re.findall(r"```text\n(.*)\n```", (GUIDES / "releases.md").read_text())
            assert refused.returncode == 3
            assert f"trips cannot start: {message}" in refused.stderr

            saga.write_text(new_code)
            system.restart("trips")
            new_ids = [
                trips.post("/trips", json=TRIP | {"protocol": name}).json()["id"]
                for name in ("saga", "tcc")
            ]
            system.audit()

            assert [
                trips.get(f"/trips/{trip_id}").json()["price"] for trip_id in (old_id, *new_ids)
            ] == [600, 640, 640]


@pytest.mark.parametrize(
    ("status", "changes"), [(200, ["activation"]), (422, ["activation", "closure"])]
)
async def test_an_external_step_closes_a_card_that_cannot_be_activated(
    make_database: DatabaseFactory, status: int, changes: list[str]
) -> None:
    issuer, requested = FastAPI(), []

    @issuer.post("/cards")
    async def issue(idempotency_key: Annotated[str, Header()]) -> dict[str, str]:
        return {"id": "c7"}

    @issuer.put("/cards/c7/{change}")
    async def update(change: str) -> Response:
        requested.append(change)
        return Response(status_code=status if change == "activation" else 200)

    url = await framework_database(make_database)
    async with (
        serve_http(issuer) as client,
        run_service(
            external_step.service,
            url,
            peers={"issuer": str(client.base_url)},
            background_tasks=True,
        ),
    ):
        account = await external_step.open_account(
            external_step.Application(holder_id="ada", limit=9), key="first"
        )
        await external_step.sagas.wait(account.id, WAIT_TIMEOUT_SECONDS)

    assert requested == changes


async def test_an_old_stored_event_is_upcast(make_database: DatabaseFactory) -> None:
    old, service = runpy.run_path(str(TRAVEL / "trips/domain.py")), Service("trips")
    repository = service.repository(stored_events.Trip)
    async with run_service(service, await framework_database(make_database)):
        async with service.transaction() as tx:
            old_trip = old["Trip"]("trip_1")
            old_trip.record(old["Booked"](600))
            tx.add(old_trip)

        trip = await repository.get("trip_1")

    assert (trip.price_cents, trip.currency) == (60_000, "EUR")


async def test_a_subscriber_handles_old_and_new_events(
    make_database: DatabaseFactory, clean_redis: str
) -> None:
    old, new = runpy.run_path(str(TRAVEL / "contracts.py")), published_events
    trips_url, flights_url = (
        await framework_database(make_database),
        await framework_database(make_database),
    )
    await rows(flights_url, "CREATE TABLE tickets (trip_id text, language text)")
    redis: dict[str, Any] = {
        "redis_url": clean_redis,
        "redis_namespace": NAMESPACE,
        "background_tasks": True,
    }

    async def has_all_tickets() -> bool:
        return await rows(flights_url, "SELECT * FROM tickets ORDER BY 1") == [
            ("a", "en"),
            ("b", "de"),
            ("c", "fr"),
        ]

    old_publisher, new_publisher = Service("trips"), Service("trips")
    old_publisher.publishes(old["TRIPS"])
    new_publisher.publishes(new.TRIPS)
    async with run_service(old_publisher, trips_url, **redis), old_publisher.transaction() as tx:
        tx.publish(old["TRIPS"], old["TripBooked"](trip_id="a"), key="a")
    async with (
        run_service(new_publisher, trips_url, **redis),
        run_service(new.service, flights_url, **redis),
    ):
        async with new_publisher.transaction() as tx:
            tx.publish(new.TRIPS, new.TripBooked(trip_id="b", language="de"), key="b")
            tx.publish(new.TRIPS, new.TripBookedV2(trip_id="c", languages=["fr"]), key="c")
        await until(has_all_tickets)


def test_an_old_subscriber_ignores_a_new_field() -> None:
    old, new = runpy.run_path(str(TRAVEL / "contracts.py")), published_events
    data = new.TRIPS.codec(new.TripBooked).encode(new.TripBooked(trip_id="a", language="de"))
    assert old["TRIPS"].codec(old["TripBooked"]).decode(data).trip_id == "a"


class Consulate:
    """An outside API that grants a visa once for each idempotency key, and then fails to send its first response."""

    def __init__(self) -> None:
        self.numbers: dict[str, int] = {}
        self.withdrawn: list[int] = []
        self.app = FastAPI()
        self.app.post("/visas")(self.apply)
        self.app.put("/visas/{number}/withdrawal")(self.withdraw)

    async def apply(
        self,
        body: outside_api.VisaRequest,
        idempotency_key: Annotated[str, Header()],
        x_api_key: Annotated[str, Header()],
    ) -> Response:
        assert x_api_key == "secret"
        if body.passport == "expired":
            return Response(status_code=422)
        if idempotency_key not in self.numbers:
            self.numbers[idempotency_key] = len(self.numbers) + 1
            return Response(status_code=502)
        return Response(json.dumps({"number": self.numbers[idempotency_key]}))

    async def withdraw(self, number: int) -> None:
        self.withdrawn.append(number)


async def test_an_outside_api_takes_effect_once_and_is_compensated(
    make_database: DatabaseFactory,
) -> None:
    consulate, action, url = (
        Consulate(),
        outside_api.APPLY_FOR_VISA,
        await framework_database(make_database),
    )
    async with serve_http(consulate.app) as client:
        peers = {"consulate": str(client.base_url)}
        async with run_service(
            outside_api.service, url, peers=peers, consulate_api_key="secret"
        ) as visas:
            granted, refused = visas.context.ids.new("trip"), visas.context.ids.new("trip")

            visa = await visas.execute(action, granted, outside_api.VisaRequest(passport="X1"))
            await visas.execute(action, granted, operation=Operation.UNDO)
            with pytest.raises(RejectedError, match="refused the visa"):
                await visas.execute(action, refused, outside_api.VisaRequest(passport="expired"))

    assert (visa.number, len(consulate.numbers), consulate.withdrawn) == (1, 1, [1])


def test_the_test_with_respx_passes() -> None:
    command = [sys.executable, "-m", "pytest", "--quiet", "examples/how_to/visa_tests"]
    environ = os.environ | {"DOCKYARD_VISAS_CONSULATE_API_KEY": "test"}

    done = subprocess.run(
        command, cwd=ROOT, env=environ, capture_output=True, text=True, check=False
    )

    assert done.returncode == 0, done.stdout


async def test_a_webhook_is_signed_and_keeps_its_id_in_a_retry(
    make_database: DatabaseFactory, clean_redis: str
) -> None:
    secret = f"whsec_{base64.b64encode(bytes(range(24))).decode()}"
    partner = FastAPI()
    verified: list[tuple[str, Any]] = []

    @partner.post("/webhooks")
    async def receive(request: Request) -> Response:
        payload = Webhook(secret).verify(await request.body(), dict(request.headers))
        verified.append((request.headers["webhook-id"], payload))
        return Response(status_code=500 if len(verified) == 1 else 204)

    async def is_retried() -> bool:
        return len(verified) == 2

    url = await framework_database(make_database)
    settings: dict[str, Any] = {
        "redis_url": clean_redis,
        "redis_namespace": NAMESPACE,
        "webhook_secret": secret,
    }
    async with (
        serve_http(partner) as client,
        run_service(
            webhooks.service,
            url,
            background_tasks=True,
            peers={"partner": str(client.base_url)},
            **settings,
        ),
    ):
        await webhooks.lend(webhooks.BookLent(book_id="Éloge"), key="first")
        await until(is_retried)

    assert verified[0] == verified[1]
    assert verified[0][1]["data"] == {"book_id": "Éloge"}


EXTERNAL_SUBSCRIBER = """

@service.subscribe_external(TRIPS, TripBooked, name="log", timeout_seconds=1)
async def write_log(delivery, event):
    with open(Path(__file__).with_name("delivered.txt"), "a") as file:
        print(delivery.id, event.trip_id, file=file)
"""


@pytest.mark.sweep
def test_an_external_subscriber_repeats_a_delivery_after_a_crash() -> None:
    with server_directory(prefer_memory=True) as directory:
        travel = copy_travel(directory)
        main = travel / "flights/main.py"
        main.write_text(main.read_text() + EXTERNAL_SUBSCRIBER)
        with run_system(System.load(travel / "dockyard.toml")) as system:
            system.http("hotels", scopes=["staff:hotels"]).put(
                "/hotels/ritz", json={"price": 100, "rooms": 9}
            )
            system.http("flights", scopes=["staff:flights"]).put(
                "/flights/LH400", json={"price": 200, "seats": 9}
            )
            with system.crash_at("flights", "external-subscriber.after-call:external:trips:log"):
                trip_id = system.http("trips").post("/trips", json=TRIP).json()["id"]
        first, second = main.with_name("delivered.txt").read_text().splitlines()
    assert first == second and first.endswith(trip_id)


class Ministry:
    """An API that reviews each application until the test changes its status."""

    def __init__(self) -> None:
        self.statuses: dict[str, str] = {}
        self.app = FastAPI()
        self.app.post("/permits")(self.apply)
        self.app.get("/permits/{key}")(self.read)
        self.app.put("/permits/{key}/{change}")(self.change)

    async def apply(self, body: pending_api.Notification) -> dict[str, str]:
        """Create an application for every request, as an API does that has forgotten the idempotency key."""
        key = f"{body.reference}-{len(self.statuses)}"
        self.statuses[key] = "in-review"
        return await self.read(key)

    async def read(self, key: str) -> dict[str, str]:
        return {"id": key, "status": self.statuses[key]}

    async def change(self, key: str, change: str) -> None:
        self.statuses[key] = {
            ("in-review", "withdrawal"): "withdrawn",
            ("granted", "surrender"): "surrendered",
        }[self.statuses[key], change]


async def test_a_pending_application_is_completed_by_a_webhook_or_withdrawn(
    make_database: DatabaseFactory,
) -> None:
    ministry, action, url = (
        Ministry(),
        pending_api.APPLY_FOR_PERMIT,
        await framework_database(make_database),
    )
    async with (
        serve_http(ministry.app) as client,
        run_service(pending_api.service, url, peers={"ministry": str(client.base_url)}) as permits,
    ):
        for transaction_id in ("granted", "abandoned"):
            with pytest.raises(PendingError):
                await permits.execute(
                    action, transaction_id, pending_api.PermitRequest(passport="X1")
                )
        ministry.statuses[next(iter(ministry.statuses))] = "granted"
        headers = bearer("ministry", "ministry")
        (
            await permits.http.post(
                "/notifications", json={"reference": "granted"}, headers=headers
            )
        ).raise_for_status()
        await pending_api.apply.recover()
        assert await permits.rows("SELECT transaction_id FROM dockyard.external_calls") == [
            ("abandoned",)
        ]
        for transaction_id in ("granted", "abandoned"):
            await permits.execute(action, transaction_id, operation=Operation.UNDO)

    assert list(ministry.statuses.values()) == ["surrendered", "withdrawn"]


def commands_in_guides() -> Iterator[str]:
    for pattern in ("how-to/*.md", "tutorial/*.md", "reference/*.md", "operate/runbooks.md"):
        for page in (ROOT / "docs").glob(pattern):
            yield from re.findall(r"`dockyard (?!COMMAND)([^`]+)`", page.read_text())


def test_the_commands_in_the_guides_exist_with_their_options() -> None:
    root = load_all_commands()
    for line in commands_in_guides():
        command: Any = root
        words = shlex.split(line)
        while words and hasattr(command, "commands"):
            command = command.commands[words.pop(0)]
        known = {"--help", *(option for parameter in command.params for option in parameter.opts)}
        assert {word for word in words if word.startswith("--")} <= known, line
