"""The rules that decide which changes to a system's contracts are compatible, and the remedies for the others."""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial

from dockyard.saga.declaration.description import find_differences
from dockyard_cli.check.contracts import (
    ActionContract,
    Payload,
    SagaContract,
    ServiceContracts,
    Shape,
    StoredEventContract,
    SystemContracts,
    TopicContract,
)
from dockyard_cli.check.payload_changes import ChangeKind, find_payload_changes


@dataclass(frozen=True, slots=True)
class CheckFinding:
    """A changed contract, or a problem with a service's migrations or declarations.

    Attributes:
        subject: Where it is, such as `hotels: action reserve-rooms: request`.
        message: What has changed or is wrong.
        remedy: What to do about it. Empty for a compatible change, or if the message of a problem says it.
    """

    subject: str
    message: str
    remedy: str = ""


Findings = Iterator[CheckFinding]
# The remedy for each kind of change that is incompatible in one use of a payload.
Remedies = Mapping[ChangeKind, str]

READERS_FIRST = "older replicas cannot read the new values, so deploy this change everywhere before any code writes one"
KEEP_NUMBER = "restore the number, and never reuse one"
KEEP_ORDER = "restore the order or the values, and add new members only at the end"
CONSTANT_DEFAULT = (
    "give the field a constant default such as None, and set the value where you create the object"
)
KEEP_MARK = "keep the mark, or erasures miss the new values; if you renamed or removed the field, accept the change"
KEEP_SUBJECT = "restore the subject, under which the stored values are erased, and add a new field for the other one"


def _list_remedies(otherwise: str) -> dict[ChangeKind, str]:
    """Return the remedies for a payload that old and new replicas both write and read."""
    return {
        ChangeKind.REQUIRED: f"give the field a default, or {otherwise}",
        ChangeKind.REMOVED: f"keep the field, with a default, until no deployed release reads it, or {otherwise}",
        ChangeKind.RENAMED: f"keep the old name, if need be as an alias, or {otherwise}",
        ChangeKind.RETYPED: f"restore the type and add a new field with a default, or {otherwise}",
        ChangeKind.MOVED: f"{KEEP_ORDER}, or {otherwise}",
        ChangeKind.VARYING_DEFAULT: CONSTANT_DEFAULT,
        ChangeKind.NARROWED: f"keep accepting the values that exist, and check new ones in your code, or {otherwise}",
        ChangeKind.WIDENED: f"{READERS_FIRST}, or {otherwise}",
        ChangeKind.OMITTED_DEFAULT_CHANGED: f"restore the default, which `omit_defaults` leaves out, or {otherwise}",
    }


_NEW_VERSION = "declare a new version of the saga"
_UPCAST = (
    "raise the event's version and add an upcaster: `@event(NAME, version=..., upcasters=...)`"
)
# Protobuf is sent and stored in its binary form, which has numbers. A saga's log has its JSON form, which has names.
_BINARY = {
    ChangeKind.PROTOBUF_RENUMBERED: KEEP_NUMBER,
    ChangeKind.PROTOBUF_VALUE_ADDED: (
        "an older handler gets the new value as an unknown number, so deploy this change everywhere before any code"
        " sends it"
    ),
}
_LOGGED = {
    ChangeKind.PROTOBUF_RENAMED: "keep the old name, under which sagas store the field",
    ChangeKind.PROTOBUF_VALUE_ADDED: READERS_FIRST,
}
REQUEST_REMEDIES = _list_remedies("add a new action") | _BINARY
RESULT_REMEDIES = REQUEST_REMEDIES | _LOGGED
COMMAND_REMEDIES = _list_remedies("add a new command for a new endpoint") | _BINARY
TIMER_REMEDIES = _list_remedies("accept the change if no code schedules this command") | _BINARY
PUBLISHED_EVENT_REMEDIES = _list_remedies("add a new event type") | _BINARY
SAGA_REMEDIES = _list_remedies(_NEW_VERSION) | _LOGGED
# A wider type is compatible here: an older replica reports the aggregate as unavailable, as it does for a new version.
STORED_EVENT_REMEDIES = {
    ChangeKind.REQUIRED: f"give the field a default, or {_UPCAST}",
    ChangeKind.DEFAULT_CHANGED: f"restore the default, which events from before the field get, or {_UPCAST}",
    ChangeKind.OMITTED_DEFAULT_CHANGED: f"restore the default, or {_UPCAST}",
    ChangeKind.REMOVED: _UPCAST,
    ChangeKind.RENAMED: _UPCAST,
    ChangeKind.RETYPED: _UPCAST,
    ChangeKind.MOVED: f"{KEEP_ORDER}, or {_UPCAST}",
    ChangeKind.VARYING_DEFAULT: CONSTANT_DEFAULT,
    ChangeKind.NARROWED: _UPCAST,
    ChangeKind.PROTOBUF_RENAMED: _UPCAST,
}

# The remedy for the removal of each kind of contract. A rename is a removal and an addition.
REMOVAL_REMEDIES = {
    "action": "keep it under this name until no saga can call or compensate it",
    "command": (
        "if you renamed it, keep the old name with `name=`, or a client's retry runs it a second time;"
        " otherwise keep it until no client retries it and `dockyard timers` no longer lists it"
    ),
    "saga": "keep passing this version to `service.coordinator` until `dockyard tx versions` no longer lists it",
    "aggregate": "keep the class, because its events are stored; if you renamed it, keep the old name with `name=`",
    "stored event": (
        "keep its class in the aggregate's `events`; if you renamed the class, keep the old name with `@event(NAME)`"
    ),
    "schedule": "if you renamed it, keep the old name with `name=`, or a due time may run twice or never",
    "projection": "if you renamed it, keep the old name with `name=`, under which its position is stored",
    "choreography": "keep its steps and events until its flows have ended, and declare the new one beside it",
    "topic": "keep it under this name until no release publishes to it, and its subscribers have no lag",
    "event": "keep the type under this name until no release publishes it, and the subscribers have no lag",
    "publisher": "keep it in `publishers` until the subscribers have no lag, or they never read its last events",
    "subscriber": "keep it in `subscribers` until it has no lag, or the events that it has not read are purged",
    "reader": "keep it in `readers` until no deployed release of it has a projection of the topic",
    "history": "keep it until no deployed release has a projection of the topic",
    "external subscriber": (
        "keep it under this name until it has no lag, or its events become dead letters; if the service no longer reads"
        " the topic, also remove it from `subscribers`"
    ),
}


def find_changes(old: SystemContracts, new: SystemContracts) -> list[CheckFinding]:
    """Return every change from the accepted contracts to the current ones. An incompatible one has a remedy."""
    findings: list[CheckFinding] = []
    for name in sorted(old.services.keys() | new.services.keys()):
        before = old.services.get(name, ServiceContracts())
        after = new.services.get(name, ServiceContracts())
        findings += _compare_service(f"{name}: ", before, after)
        findings += _compare_histories(name, old, new)

    findings += _compare_each("", "topic", old.topics, new.topics, _compare_topic)
    return findings


def _compare_service(prefix: str, old: ServiceContracts, new: ServiceContracts) -> Findings:
    yield from _compare_each(prefix, "action", old.actions, new.actions, _compare_action)
    yield from _compare_each(prefix, "command", old.commands, new.commands, _compare_command)
    yield from _compare_timers(prefix, old, new)
    yield from _compare_each(prefix, "saga", old.sagas, new.sagas, _compare_saga)
    yield from _compare_each(
        prefix, "aggregate", old.aggregates, new.aggregates, _compare_aggregate
    )

    yield from _compare_names(
        prefix, "external subscriber", old.external_subscribers, new.external_subscribers
    )
    yield from _compare_names(prefix, "schedule", old.schedules, new.schedules)
    yield from _compare_projections(prefix, old, new)
    yield from _compare_names(prefix, "choreography", old.choreographies, new.choreographies)


def _compare_each[T](
    prefix: str,
    noun: str,
    old: Mapping[str, T],
    new: Mapping[str, T],
    compare: Callable[[str, T, T], Findings],
) -> Findings:
    for name in sorted(old.keys() | new.keys()):
        subject = f"{prefix}{noun} {name}"
        if name not in new:
            yield CheckFinding(subject, "it was removed or renamed", REMOVAL_REMEDIES[noun])
        elif name not in old:
            yield CheckFinding(subject, "it was added")
        else:
            yield from compare(subject, old[name], new[name])


def _compare_names(prefix: str, noun: str, old: tuple[str, ...], new: tuple[str, ...]) -> Findings:
    return _compare_each(prefix, noun, dict.fromkeys(old), dict.fromkeys(new), lambda *_: iter(()))


def _compare_payload(subject: str, old: Payload, new: Payload, remedies: Remedies) -> Findings:
    for change in find_payload_changes(old, new):
        yield CheckFinding(subject, change.text, remedies.get(change.kind, ""))
    yield from _compare_marks(subject, old.personal, new.personal)


def _compare_marks(subject: str, old: Mapping[str, str], new: Mapping[str, str]) -> Findings:
    for path in sorted(old.keys() | new.keys()):
        if path not in new:
            yield CheckFinding(
                subject, f"the field {path} is no longer marked as personal data", KEEP_MARK
            )
        elif path not in old:
            yield CheckFinding(subject, f"the field {path} is now marked as personal data")
        elif old[path] != new[path]:
            yield CheckFinding(subject, f"the subject of the field {path} changed", KEEP_SUBJECT)


def _compare_command(subject: str, old: Payload, new: Payload) -> Findings:
    return _compare_payload(f"{subject}: result", old, new, COMMAND_REMEDIES)


def _compare_timers(prefix: str, old: ServiceContracts, new: ServiceContracts) -> Findings:
    for name in sorted(old.commands.keys() & new.commands.keys()):
        subject = f"{prefix}command {name}: request"
        before = old.timers.get(name)
        after = new.timers.get(name)

        if before and after:
            yield from _compare_payload(subject, before, after, TIMER_REMEDIES)
        elif before:
            yield CheckFinding(
                subject, "a timer can no longer store it", TIMER_REMEDIES[ChangeKind.RETYPED]
            )
        elif after:
            yield CheckFinding(subject, "a timer can now store it")


def _compare_action(subject: str, old: ActionContract, new: ActionContract) -> Findings:
    yield from _compare_payload(f"{subject}: request", old.request, new.request, REQUEST_REMEDIES)
    yield from _compare_payload(f"{subject}: result", old.result, new.result, RESULT_REMEDIES)

    for phase, before, after in (
        ("its compensation", old.has_compensation, new.has_compensation),
        ("its support for TCC (try, confirm and cancel)", old.has_tcc, new.has_tcc),
    ):
        if before and not after:
            yield CheckFinding(
                subject, f"{phase} was removed", "keep it until no transaction can need it"
            )
        elif after and not before:
            yield CheckFinding(subject, f"{phase} was added")


def _compare_saga(subject: str, old: SagaContract, new: SagaContract) -> Findings:
    remedy = f"{_NEW_VERSION}, and give the changed steps `since` or `until`, or keep this version's declaration"
    for difference in find_differences(old.steps, new.steps):
        yield CheckFinding(subject, difference, remedy)

    yield from _compare_payload(f"{subject}: input", old.input, new.input, SAGA_REMEDIES)
    for step in sorted(old.results.keys() & new.results.keys()):
        remedies = RESULT_REMEDIES if step in new.requests else SAGA_REMEDIES
        yield from _compare_payload(
            f"{subject}: result of {step}", old.results[step], new.results[step], remedies
        )

    for step in sorted(old.requests.keys() & new.requests.keys()):
        before = old.requests[step]
        after = new.requests[step]
        yield from _compare_payload(
            f"{subject}: request of {step}", before, after, REQUEST_REMEDIES
        )


def _compare_aggregate(
    subject: str, old: Mapping[str, StoredEventContract], new: Mapping[str, StoredEventContract]
) -> Findings:
    return _compare_each(f"{subject}: ", "stored event", old, new, _compare_stored_event)


def _compare_stored_event(
    subject: str, old: StoredEventContract, new: StoredEventContract
) -> Findings:
    change = f"its version changed from {old.version} to {new.version}"
    if new.version < old.version:
        yield CheckFinding(
            subject, change, f"keep version {old.version}, or events of that version cannot be read"
        )
    elif new.version > old.version:
        yield CheckFinding(
            subject, f"{change}, which the previous release cannot read after a rollback"
        )
        yield from _compare_marks(subject, old.payload.personal, new.payload.personal)
    else:
        yield from _compare_payload(subject, old.payload, new.payload, STORED_EVENT_REMEDIES)


def _compare_projections(prefix: str, old: ServiceContracts, new: ServiceContracts) -> Findings:
    yield from _compare_names(prefix, "projection", tuple(old.projections), tuple(new.projections))

    for name in sorted({*old.projections} & {*new.projections}):
        certainly_old, possibly_old = _list_projected_aggregates(old, name)
        certainly_new, possibly_new = _list_projected_aggregates(new, name)

        subject = f"{prefix}projection {name}"
        if old.followed_topics.get(name) != new.followed_topics.get(name):
            remedy = (
                "give it a new name and new tables, because its position is that of the old source"
            )
            yield CheckFinding(subject, "it now reads another source", remedy)
            continue

        rebuild = f"run `dockyard rebuild-projection {name}` after the rollout has finished"

        for aggregate in sorted(certainly_new - possibly_old):
            message = (
                f"it now reads the aggregate {aggregate}, but lacks some of its events"
                " until the new replicas have rebuilt it, which they do after the rollout"
            )
            remedy = (
                "accept the change if queries can do without those events meanwhile;"
                f" if this release replaces one with Dockyard 0.1.0, {rebuild}"
            )
            yield CheckFinding(subject, message, remedy)

        for aggregate in sorted(certainly_old - possibly_new):
            message = f"it no longer reads the aggregate {aggregate}, so the rows from those events become stale"
            remedy = f"accept the change, and {rebuild}"
            yield CheckFinding(subject, message, remedy)


def _list_projected_aggregates(
    service: ServiceContracts, projection: str
) -> tuple[set[str], set[str]]:
    """Return the aggregates that a projection certainly reads, and those that it possibly reads.

    They differ only in a snapshot that has just the projection's name. It may then read any aggregate of its service.
    """
    if isinstance(service.projections, tuple):
        return set(), set(service.aggregates)

    aggregates = set(service.projections[projection])
    return aggregates, aggregates


def _compare_histories(service: str, old: SystemContracts, new: SystemContracts) -> Findings:
    before = old.services.get(service, ServiceContracts()).histories
    after = new.services.get(service, ServiceContracts()).histories
    yield from _compare_names(f"{service}: ", "history", tuple(before), tuple(after))

    for topic in sorted(before.keys() & after.keys()):
        subject = f"{service}: history {topic}"
        old_version = before[topic].version
        new_version = after[topic].version
        if new_version != old_version:
            change = f"its version changed from {old_version} to {new_version}"
            yield CheckFinding(subject, f"{change}, so its readers rebuild their read models")
            continue

        gains = list(_describe_gains(old.topics[topic], new.topics[topic]))
        if before[topic].aggregates != after[topic].aggregates:
            gains.append("it maps other aggregates")

        for gain in gains:
            remedy = f"pass `version={old_version + 1}` to `service.history`, or the readers' old rows lack it"
            yield CheckFinding(subject, f"{gain}, but its version is still {old_version}", remedy)


def _describe_gains(old: TopicContract, new: TopicContract) -> Iterator[str]:
    for name, payload in sorted(new.events.items()):
        if name not in old.events:
            yield f"it gains the message {name}"
        elif added := _list_fields(payload) - _list_fields(old.events[name]):
            yield f"the message {name} gains the field {min(added)}"


def _list_fields(payload: Payload) -> set[str]:
    """Return the paths of a payload's fields. The fields of a recursive type are listed once."""

    def walk(shape: Shape, path: str, outer: frozenset[str]) -> Iterator[str]:
        for item in shape.items:
            yield from walk(item, path, outer)
        if shape.type == "object" and shape.name not in outer:
            for name, field in payload.objects[shape.name].items():
                yield f"{path}{name}"
                yield from walk(field, f"{path}{name}.", outer | {shape.name})

    return set(walk(payload.root, "", frozenset()))


def _compare_topic(subject: str, old: TopicContract, new: TopicContract) -> Findings:
    if old.partitions != new.partitions:
        yield CheckFinding(
            subject,
            f"the number of partitions changed from {old.partitions} to {new.partitions}",
            "restore it, or stop the publishers until the subscribers have no lag: a key's events would be reordered",
        )

    yield from _compare_names(f"{subject}: ", "publisher", old.publishers, new.publishers)
    yield from _compare_names(f"{subject}: ", "subscriber", old.subscribers, new.subscribers)

    yield from _compare_names(f"{subject}: ", "reader", old.readers, new.readers)

    compare_event = partial(_compare_payload, remedies=PUBLISHED_EVENT_REMEDIES)
    yield from _compare_each(f"{subject}: ", "event", old.events, new.events, compare_event)
