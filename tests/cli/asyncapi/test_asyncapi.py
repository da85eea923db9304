"""Tests of `dockyard asyncapi`. asyncapi_checks.py also gives its output to the official parser."""

import json
from pathlib import Path
from typing import Any

import jsonschema_rs
import pytest

from dockyard import Service, Topic
from dockyard.messaging.topics import stream_for
from dockyard_cli.asyncapi.document import build_document, describe_service
from dockyard_cli.system import SystemFileError
from tests.cli.asyncapi.asyncapi_command import DOCUMENT, run_asyncapi
from tests.cli.asyncapi.sample_events import EVENTS, SAMPLES, Priced, service
from tests.support.travel_copy import copy_travel


def message_names(operation: dict[str, Any]) -> list[str]:
    return [message["$ref"].rpartition("/")[2] for message in operation["messages"]]


def is_valid(event: object, **changes: object) -> bool:
    codec = SAMPLES.codec(type(event))
    payload = DOCUMENT["channels"]["samples"]["messages"][codec.name]["payload"]
    schema = {"allOf": [payload], "components": DOCUMENT["components"]}
    return jsonschema_rs.Draft7Validator(schema).is_valid(
        json.loads(json.dumps(codec.to_json(event) | changes))
    )


@pytest.mark.sweep
def test_the_command_describes_services_that_print_and_register_the_same_metric(
    tmp_path: Path,
) -> None:
    travel = copy_travel(tmp_path)
    for name in ("trips", "hotels", "flights"):
        with (travel / name / "main.py").open("a") as main:
            main.write(
                'import prometheus_client\nprometheus_client.Counter("bookings", "")\nprint("imported")\n'
            )

    result = run_asyncapi(travel)

    assert result.returncode == 0, result.stderr
    document = json.loads(result.stdout)
    operations = {
        key: message_names(operation) for key, operation in document["operations"].items()
    }
    assert operations == {
        "trips.send.trips": ["TripBooked"],
        "flights.receive.trips": ["TripBooked"],
    }
    assert "trip_id" in document["components"]["schemas"]["trips.TripBooked"]["required"]


def test_a_package_without_a_service_is_a_usage_error(tmp_path: Path) -> None:
    (tmp_path / "dockyard.toml").write_text("[services.empty]")
    (tmp_path / "empty").mkdir()
    (tmp_path / "empty/main.py").touch()

    result = run_asyncapi(tmp_path)

    assert (result.returncode, result.stdout) == (2, "")
    assert "empty.main must assign" in json.loads(result.stderr)["error"]["detail"]


TRIPS_MAIN = """
from dataclasses import dataclass
from dockyard import Action, Service, Topic
from dockyard.choreography import Choreography

@dataclass
class Trip:
    trip_id: str

service = Service("trips")
"""


@pytest.mark.parametrize(
    ("declaration", "roles"),
    [
        (
            'service.publishes(Topic("booking", events=[Trip], publishers=["trips", "cars"], subscribers=[]))',
            "publisher",
        ),
        (
            'service.publishes(Topic("booking", events=[Trip], publishers=["trips"], subscribers=["cars"]))',
            "subscriber",
        ),
        (
            'service.track(Choreography("booking", starter="trips", steps=[Action("cars", "car", request=Trip)]))',
            "publisher and subscriber",
        ),
    ],
    ids=["publisher", "subscriber", "choreography"],
)
def test_a_topic_with_an_external_peer_is_a_usage_error(
    tmp_path: Path, declaration: str, roles: str
) -> None:
    peers = 'external_peers = {cars = "https://cars.example"}'
    (tmp_path / "dockyard.toml").write_text(f"[services.trips]\n{peers}")
    (tmp_path / "trips.py").write_text(TRIPS_MAIN + declaration)

    result = run_asyncapi(tmp_path)

    assert (result.returncode, result.stdout) == (2, "")
    detail = json.loads(result.stderr)["error"]["detail"]
    assert detail.startswith(f"topic booking: its {roles} cars is not a service of this system")
    assert "`KafkaBridge`" in detail and "webhooks" in detail


def test_the_document_says_that_its_channels_are_private() -> None:
    assert "private to the services of this system" in DOCUMENT["info"]["description"]


@pytest.mark.parametrize("event", EVENTS, ids=lambda event: type(event).__name__)
def test_an_event_matches_its_schema_unless_a_field_has_another_type(event: object) -> None:
    assert is_valid(event)
    fields = SAMPLES.codec(type(event)).to_json(event)
    assert [name for name in fields if is_valid(event, **{name: [True, True]})] == []


def test_a_protobuf_field_has_its_number_and_type() -> None:
    field = DOCUMENT["components"]["schemas"]["shop.events.v1.OrderPlaced"]["properties"]["lines"]
    assert (field["x-protobuf-number"], field["x-protobuf-type"]) == (
        3,
        "repeated shop.kernel.v1.Line",
    )


def test_a_subscriber_receives_only_the_events_that_it_handles() -> None:
    assert message_names(DOCUMENT["operations"]["sample.receive.samples"]) == ["Priced", "Rented"]
    assert DOCUMENT["channels"]["samples"]["x-subscribers"] == ["sample", "new"]


def test_the_address_of_a_channel_names_its_streams() -> None:
    channel = DOCUMENT["channels"]["samples"]
    partitions = channel["parameters"]["partition"]["enum"]
    addresses = {
        channel["address"].format(namespace="n", publisher="sample", partition=number)
        for number in partitions
    }
    assert addresses == {
        f"n:stream:{stream_for('samples', 'sample', str(key))}" for key in range(100)
    }


def test_services_must_agree_about_a_topic() -> None:
    other = Service("other")
    other.publishes(Topic("samples", events=[Priced], publishers=["other"], subscribers=[]))

    with pytest.raises(SystemFileError, match="declare the topic samples differently"):
        build_document("samples", map(describe_service, [service, other]))
