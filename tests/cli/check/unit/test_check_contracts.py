"""Tests of the rules by which `dockyard check` judges a changed service, and of its snapshot file."""

import json
from collections.abc import Callable
from dataclasses import dataclass, make_dataclass
from functools import cache
from pathlib import Path
from typing import Annotated, Any, Literal

import pytest
from msgspec.structs import replace
from sqlalchemy import MetaData, Table

from dockyard import Action, Aggregate, Personal, Saga, Service, Topic, Transaction, event
from dockyard.eventsourcing.aggregate import find_aggregates
from dockyard_cli.check.compatibility import find_changes
from dockyard_cli.check.contracts import FORMAT, SystemContracts
from dockyard_cli.check.declarations import describe_contracts, describe_topics
from dockyard_cli.check.snapshot_file import (
    SnapshotFileError,
    format_snapshot,
    read_snapshot,
    write_snapshot,
)
from dockyard_cli.system import SystemFileError

Declare = Callable[[Service[Any]], Any]


def trip(*fields: Any, name: str = "Trip") -> type:
    return make_dataclass(name, fields)


TRIP = trip(("type", str), ("nights", int, 1))
WITH_OPTIONAL = trip(("type", str), ("nights", int, 1), ("note", str, ""))
WITH_REQUIRED = trip(("type", str), ("price", int), ("nights", int, 1))
WIDER = trip(("type", str | None), ("nights", int, 1))
NARROWER = trip(("type", Literal["city"]), ("nights", int, 1))
OTHER_DEFAULT = trip(("type", str), ("nights", int, 2))


@cache
def describe(*declarations: Declare) -> SystemContracts:
    """Describe a service with some declarations. One that declares an aggregate returns its class."""
    service = Service("trips")
    aggregates = [
        result for declare in declarations if isinstance(result := declare(service), type)
    ]
    contracts = describe_contracts(service, aggregates, ["trips", "hotels"])
    return SystemContracts(FORMAT, {"trips": contracts}, describe_topics(service))


def find_incompatible(old: Declare, new: Declare) -> str:
    """Return the incompatible changes as text, and check that there is some change."""
    changes = find_changes(describe(old), describe(new))
    assert changes
    return "\n".join(
        f"{change.subject}: {change.message}: {change.remedy}"
        for change in changes
        if change.remedy
    )


def returning(result: type | None) -> Any:
    async def handle(tx: Transaction, request: Any) -> None:
        pass

    handle.__annotations__["return"] = result
    return handle


def action(
    request: type = TRIP, result: Any = TRIP, name: str = "book", phases: tuple[str, ...] = ()
) -> Declare:
    def declare(service: Service[Any]) -> None:
        handler: Any = service.action(Action("trips", name, request=request, result=result))(
            returning(result)
        )
        for phase in phases:
            getattr(handler, phase)(returning(None))

    return declare


def command(result: type = TRIP, name: str = "start") -> Declare:
    return lambda service: service.command(name=name)(returning(result))


def saga(
    saga_input: type = TRIP, result: type = TRIP, step: str = "quote", version: int = 1
) -> Saga[Any]:
    declared: Saga[Any] = Saga("trip", input=saga_input, version=version)
    declared.local(name=step, compensate=False)(returning(result))
    return declared


def coordinator(*sagas: Saga[Any]) -> Declare:
    return lambda service: service.coordinator(*sagas)


def topic(
    *events: type, name: str = "trips", publishers: str = "trips", subscribers: str = "hotels"
) -> Declare:
    declared = Topic(
        name, events=events, publishers=publishers.split(), subscribers=subscribers.split()
    )
    return lambda service: service.publishes(declared)


def aggregate(*events: type, name: str = "Journey") -> Declare:
    class Journey(Aggregate, events=events, name=name):
        pass

    return lambda _: Journey


class Order(Aggregate, events=[TRIP]):
    pass


class Refund(Aggregate, events=[TRIP]):
    pass


def projection(
    of: type[Aggregate] | list[type[Aggregate]], decorator: str = "projection"
) -> Declare:
    def declare(service: Service[Any]) -> None:
        register = getattr(service, decorator)(of=of, tables=[Table("t", MetaData())], name="sales")
        register(returning(None))

    return declare


def versioned(cls: type, version: int, name: str = "Trip") -> type:
    subclass: type = dataclass(type("Renamed", (cls,), {}))
    return event(name, version=version, upcasters=dict.fromkeys(range(1, version), dict))(subclass)


def describe_every_use(cls: type) -> SystemContracts:
    declared = saga(cls, cls)
    declared.step(Action("visas", "apply", request=cls), lambda run: run.input)
    return describe(
        action(cls, cls), command(cls), coordinator(declared), aggregate(cls), topic(cls)
    )


STORED_EVENT = {"trips: aggregate Journey: stored event Trip"}
OTHER_USES = {
    "trips: action book: request",
    "trips: action book: result",
    "trips: command start: result",
    "trips: saga trip v1: input",
    "trips: saga trip v1: result of quote",
    "trips: saga trip v1: request of apply",
    "topic trips: event Trip",
}


@pytest.mark.parametrize(
    ("changed", "incompatible", "remedy"),
    [
        (WITH_OPTIONAL, set(), ""),
        (WITH_REQUIRED, STORED_EVENT | OTHER_USES, "give the field a default"),
        (NARROWER, STORED_EVENT | OTHER_USES, ""),
        (WIDER, OTHER_USES, "before any code writes one"),
        (OTHER_DEFAULT, STORED_EVENT, "add an upcaster"),
    ],
)
def test_every_payload_is_compared(changed: type, incompatible: set[str], remedy: str) -> None:
    changes = find_changes(describe_every_use(TRIP), describe_every_use(changed))

    assert {change.subject for change in changes} == STORED_EVENT | OTHER_USES
    assert {change.subject for change in changes if change.remedy} == incompatible
    assert all(remedy in change.remedy for change in changes if change.remedy)


@pytest.mark.parametrize(
    ("subject", "smaller", "larger"),
    [
        ("action book", lambda _: None, action()),
        ("its compensation", action(), action(phases=("compensate",))),
        ("TCC", action(), action(phases=("try_", "confirm", "cancel"))),
        ("command start", lambda _: None, command()),
        ("saga trip v1", coordinator(saga(version=2)), coordinator(saga(), saga(version=2))),
        ("topic trips", lambda _: None, topic(TRIP)),
        ("event Other", topic(TRIP), topic(TRIP, trip(name="Other"))),
        ("publisher hotels", topic(TRIP), topic(TRIP, publishers="trips hotels")),
        ("subscriber flights", topic(TRIP), topic(TRIP, subscribers="hotels flights")),
        ("aggregate Journey", lambda _: None, aggregate(TRIP)),
        ("projection sales", lambda _: None, projection(Order)),
        ("stored event Other", aggregate(TRIP), aggregate(TRIP, trip(name="Other"))),
        ("version changed from 2 to 1", aggregate(TRIP), aggregate(versioned(WITH_REQUIRED, 2))),
    ],
)
def test_an_addition_is_compatible_and_a_removal_is_not(
    subject: str, smaller: Declare, larger: Declare
) -> None:
    assert find_incompatible(smaller, larger) == ""
    assert subject in find_incompatible(larger, smaller)


def test_changed_steps_need_a_new_version() -> None:
    old = coordinator(saga())

    assert "step quote was removed: declare" in find_incompatible(
        old, coordinator(saga(step="price"))
    )
    assert "saga trip v1: it was removed" in find_incompatible(
        old, coordinator(saga(step="price", version=2))
    )
    assert (
        find_incompatible(old, coordinator(saga(), saga(WITH_REQUIRED, step="price", version=2)))
        == ""
    )


def test_the_result_of_an_external_step_belongs_to_the_saga_version() -> None:
    def external(result: type) -> Declare:
        async def buy(first: Any, second: Any = None) -> None: ...

        buy.__annotations__["return"] = result
        declared: Any = Saga("trip", input=TRIP)
        declared.external(pivot=True)(buy)
        return coordinator(declared)

    assert "saga trip v1: result of buy" in find_incompatible(
        external(TRIP), external(WITH_REQUIRED)
    )


def test_a_stored_event_may_be_renamed_if_it_keeps_its_stored_name() -> None:
    assert find_changes(describe(aggregate(TRIP)), describe(aggregate(versioned(TRIP, 1)))) == []
    assert "`@event(NAME)`" in find_incompatible(
        aggregate(TRIP), aggregate(versioned(TRIP, 1, "Tour"))
    )


@pytest.mark.parametrize("decorator", ["projection", "batch_projection"])
def test_a_projection_that_gains_an_aggregate_needs_a_rebuild(decorator: str) -> None:
    report = find_incompatible(projection(Order, decorator), projection([Order, Refund], decorator))

    assert report.startswith("trips: projection sales: it now reads the aggregate Refund")
    assert "until the new replicas have rebuilt it" in report
    assert "Dockyard 0.1.0, run `dockyard rebuild-projection sales` after the rollout" in report


def test_a_projection_that_loses_an_aggregate_needs_a_rebuild() -> None:
    report = find_incompatible(projection([Order, Refund]), projection(Order))

    assert report.startswith("trips: projection sales: it no longer reads the aggregate Refund")
    assert "`dockyard rebuild-projection sales` after the rollout has finished" in report


def test_only_the_stored_names_of_a_projections_aggregates_are_compared() -> None:
    class Renamed(Aggregate, events=[TRIP], name="Refund"):
        pass

    old = describe(projection([Order, Refund]))
    new = describe(projection([Renamed, Order], "batch_projection"))

    assert find_changes(old, new) == []
    assert '"sales": ["Order", "Refund"]' in format_snapshot(new)


def test_a_removed_service_and_other_partitions_are_incompatible() -> None:
    old = describe(action(), topic(TRIP))
    new = SystemContracts(FORMAT, {}, {"trips": replace(old.topics["trips"], partitions=8)})

    assert [change.subject for change in find_changes(old, new) if change.remedy] == [
        "trips: action book",
        "topic trips",
    ]


def test_an_aggregate_is_found_without_a_repository() -> None:
    class Base(Aggregate):
        pass

    class Journey(Base, events=[TRIP]):
        pass

    assert Journey in [*find_aggregates()] and Base not in [*find_aggregates()]


def test_the_snapshot_is_read_back_and_does_not_depend_on_the_order_of_declarations(
    tmp_path: Path,
) -> None:
    declarations = [
        action(),
        action(name="add"),
        command(),
        coordinator(saga()),
        topic(TRIP),
        aggregate(TRIP),
        projection([Order, Refund]),
    ]
    path = tmp_path / "snapshot.json"
    write_snapshot(path, describe(*declarations))

    assert read_snapshot(path) == describe(*declarations)
    assert path.read_text() == format_snapshot(describe(*reversed(declarations)))
    assert '"nights": {"type": "int", "has_default": true, "default": 1},\n' in path.read_text()


@pytest.mark.parametrize(
    ("encoding", "newline"), [("utf-8-sig", "\n"), ("utf-8", "\r\n"), ("utf-8-sig", "\r\n")]
)
def test_a_snapshot_may_have_a_byte_order_mark_and_windows_line_endings(
    tmp_path: Path, encoding: str, newline: str
) -> None:
    contracts = describe(action(trip(("city", str, "Zürich"))), projection(Order))
    path = tmp_path / "snapshot.json"
    path.write_text(format_snapshot(contracts), encoding=encoding, newline=newline)

    assert read_snapshot(path) == contracts


def test_a_snapshot_may_have_only_the_names_of_projections(tmp_path: Path) -> None:
    def declare_order(_: Service[Any]) -> type:
        return Order

    current = describe(declare_order, projection(Order))
    document = json.loads(format_snapshot(current))
    document["services"]["trips"]["projections"] = ["sales"]
    path = tmp_path / "snapshot.json"
    path.write_text(json.dumps(document))

    accepted = read_snapshot(path)

    assert find_changes(accepted, current) == []
    (removed,) = find_changes(accepted, describe(declare_order))
    assert removed.subject == "trips: projection sales" and removed.remedy
    (gained,) = find_changes(accepted, describe(declare_order, projection([Order, Refund])))
    assert gained.message.startswith("it now reads the aggregate Refund")


@pytest.mark.parametrize(
    "damage",
    [
        lambda _: b"",
        lambda _: b"[]",
        lambda _: b'{"format": 1}',
        lambda text: b"<<<<<<< HEAD\n" + text,
        lambda text: text.replace(b"nights", b"\xff"),
        lambda text: text.replace(b'"name": "Trip"', b'"name": "Lost"'),
    ],
)
def test_a_damaged_snapshot_gets_a_sentence(
    tmp_path: Path, damage: Callable[[bytes], bytes]
) -> None:
    path = tmp_path / "snapshot.json"
    path.write_bytes(damage(format_snapshot(describe(action())).encode()))
    with pytest.raises(SnapshotFileError, match=r"is not a valid snapshot .*restore it"):
        read_snapshot(path)


def test_a_snapshot_of_a_newer_version_is_not_replaced(tmp_path: Path) -> None:
    (tmp_path / "snapshot.json").write_text('{"format": 99}')
    with pytest.raises(SystemFileError, match="upgrade Dockyard") as raised:
        read_snapshot(tmp_path / "snapshot.json")
    assert not isinstance(raised.value, SnapshotFileError)


def test_the_request_that_a_timer_stores_is_compared() -> None:
    def scheduled(request: Any) -> Declare:
        handler = returning(type(None))
        handler.__annotations__["request"] = request
        return lambda service: service.command(name="remind")(handler)

    assert not find_incompatible(scheduled(TRIP), scheduled(WITH_OPTIONAL))
    assert "command remind: request" in find_incompatible(scheduled(TRIP), scheduled(WITH_REQUIRED))
    assert "no longer store" in find_incompatible(scheduled(TRIP), scheduled(list[str]))


def marked(*marks: Personal) -> type:
    return trip(
        ("owner", str),
        ("guests", list[trip(("id", str), ("name", Annotated[str | None, "", *marks]))]),  # type: ignore[misc]
    )


@pytest.mark.parametrize(
    "use",
    [
        aggregate,
        topic,
        lambda cls: action(request=cls),
        lambda cls: coordinator(saga(saga_input=cls)),
    ],
)
def test_a_mark_must_stay_and_keep_its_subject(use: Callable[[type], Declare]) -> None:
    plain, by_key, by_id = (
        use(marked()),
        use(marked(Personal())),
        use(marked(Personal(subject="id"))),
    )
    assert find_incompatible(plain, by_id) == ""
    assert "guests[].name is no longer marked as personal data: keep the mark" in find_incompatible(
        by_id, plain
    )
    assert "the subject of the field guests[].name changed" in find_incompatible(by_key, by_id)


def test_a_new_version_of_an_event_keeps_its_marks() -> None:
    first, unmarked = aggregate(marked(Personal())), aggregate(versioned(marked(), 2))
    assert "keep the mark" in find_incompatible(first, unmarked)
    assert find_incompatible(first, aggregate(versioned(marked(Personal()), 2))) == ""


class Journey(Aggregate, events=[TRIP]):
    def apply(self, event: object) -> None: ...


def history(*messages: type, version: int = 1) -> Declare:
    def declare(service: Service[Any]) -> None:
        topic = Topic(
            "trips", events=messages, publishers=["trips"], subscribers=[], readers=["hotels"]
        )
        service.history(topic, of=Journey, version=version)(lambda _id, _event: None)

    return declare


@pytest.mark.parametrize(
    ("before", "after", "gain"),
    [
        ([TRIP], [WITH_OPTIONAL], "the message Trip gains the field note"),
        ([TRIP], [TRIP, trip(name="Ended")], "it gains the message Ended"),
        (
            [trip(("legs", list[TRIP]), name="Tour")],
            [trip(("legs", list[WITH_OPTIONAL]), name="Tour")],
            "the message Tour gains the field legs.note",
        ),
    ],
    ids=["field", "type", "nested field"],
)
def test_a_history_whose_messages_gain_something_needs_a_new_version(
    before: list[type], after: list[type], gain: str
) -> None:
    problem = find_incompatible(history(*before), history(*after))

    assert gain in problem and "pass `version=2`" in problem
    assert not find_incompatible(history(*before), history(*after, version=2))
