"""Tests that a wrong declaration of a topic, publisher or subscriber fails at import time and says what to change."""

from dataclasses import dataclass

import pytest

from dockyard import Service, ServiceSettings, Topic, Transaction


@dataclass
class TripConfirmed:
    trip_id: str


TRIPS = Topic("trips", events=[TripConfirmed], publishers=["trips"], subscribers=["hotels"])


async def ignore(tx: Transaction, event: object) -> None:
    pass


def test_an_undeclared_publisher_is_rejected() -> None:
    with pytest.raises(ValueError, match="'hotels' is not a publisher of topic 'trips'"):
        Service[ServiceSettings]("hotels").publishes(TRIPS)


def test_an_undeclared_subscriber_is_rejected() -> None:
    with pytest.raises(ValueError, match="'flights' is not a subscriber of topic 'trips'"):
        Service[ServiceSettings]("flights").subscribe(TRIPS, TripConfirmed)(ignore)


def test_a_subscription_to_an_undeclared_event_is_rejected() -> None:
    with pytest.raises(ValueError, match="topic 'trips' does not declare str"):
        Service[ServiceSettings]("hotels").subscribe(TRIPS, str)(ignore)


def test_two_declarations_of_one_topic_are_rejected() -> None:
    service = Service[ServiceSettings]("hotels")
    service.subscribe(TRIPS, TripConfirmed)(ignore)
    copy = Topic("trips", events=[TripConfirmed], publishers=["trips"], subscribers=["hotels"])
    with pytest.raises(ValueError, match="declared twice"):
        service.subscribe(copy, TripConfirmed)(ignore)


def test_event_types_must_have_different_names() -> None:
    namesake: type = dataclass(type("TripConfirmed", (), {}))
    with pytest.raises(ValueError, match="same name"):
        Topic("trips", events=[TripConfirmed, namesake], publishers=["trips"], subscribers=[])


def test_a_topic_name_must_not_contain_the_stream_separator() -> None:
    with pytest.raises(ValueError, match="is invalid"):
        Topic("trips:v2", events=[], publishers=["trips"], subscribers=[])
