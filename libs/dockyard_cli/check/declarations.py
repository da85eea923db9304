"""The description of the contracts that an imported service declares."""

from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Any

from dockyard import Aggregate, Service, Topic
from dockyard.eventsourcing.aggregate import definition_of
from dockyard.messaging.topics import PARTITIONS
from dockyard.saga.declaration.definition import RemoteActivity, SagaPlan
from dockyard.saga.declaration.description import describe_steps
from dockyard_cli.check.contracts import (
    ActionContract,
    HistoryContract,
    Payload,
    SagaContract,
    ServiceContracts,
    StoredEventContract,
    TopicContract,
)
from dockyard_cli.check.shapes import describe_type


def describe_contracts(
    service: Service[Any], aggregates: Iterable[type[Aggregate]], system_services: Collection[str]
) -> ServiceContracts:
    """Describe a service's actions, commands, sagas and aggregates, and the other names that it stores."""
    return ServiceContracts(
        actions={
            registered.action.name: ActionContract(
                describe_type(registered.action.request_codec.type),
                describe_type(registered.action.result_codec.type),
                has_compensation=registered.missing_compensation is None,
                has_tcc=registered.has_tcc,
            )
            for registered in service.registry.actions.values()
        },
        commands={
            command.name: describe_type(command.result_type)
            for command in service.registry.commands
        },
        timers=dict(_describe_timers(service)),
        sagas={
            f"{saga.plan.name} v{saga.plan.version}": _describe_saga(saga.plan, system_services)
            for saga in service.registry.sagas
        },
        aggregates={definition_of(cls).name: _describe_aggregate(cls) for cls in aggregates},
        external_subscribers=tuple(sorted(service.registry.messaging.external)),
        schedules=_list_names(service, "schedule"),
        projections={item.name: item.aggregate_names for item in service.registry.projections},
        choreographies=_list_names(service, "choreography"),
        histories={
            name: HistoryContract(history.version, history.aggregate_names)
            for name, history in service.registry.histories.items()
        },
        followed_topics={
            item.name: item.topic.name for item in service.registry.projections if item.topic
        },
    )


def describe_topics(service: Service[Any]) -> dict[str, TopicContract]:
    """Describe the topics that a service publishes to, consumes or projects."""
    registry = service.registry
    topics = (*registry.published_topics, *registry.subscribed_events, *registry.history_topics)
    return {topic.name: _describe_topic(topic) for topic in topics}


def _list_names(service: Service[Any], kind: str) -> tuple[str, ...]:
    return tuple(sorted(item.name for item in service.registry.stored_names if item.kind == kind))


def _describe_timers(service: Service[Any]) -> Iterator[tuple[str, Payload]]:
    for command in service.registry.commands:
        with suppress(TypeError):  # This command's request cannot be stored, so it has no timers.
            yield command.name, describe_type(command.request_codec.type)


def _describe_saga(plan: SagaPlan, system_services: Collection[str]) -> SagaContract:
    requests = {}
    results = {}
    for step in plan.steps:
        if isinstance(step.do, RemoteActivity) and not step.is_external:
            sends_request = step.do.build_request is not None or step.selector is not None
            if step.do.participant in system_services or not sends_request:
                continue
            requests[step.name] = describe_type(step.do.action.request_codec.type)
        results[step.name] = describe_type(step.result_codec.type)

    return SagaContract(
        describe_steps(plan), describe_type(plan.input_codec.type), results, requests
    )


def _describe_aggregate(cls: type[Aggregate]) -> dict[str, StoredEventContract]:
    events = definition_of(cls).events
    return {
        name: StoredEventContract(version, describe_type(events.get_class(name)))
        for name, version in events.versions.items()
    }


def _describe_topic(topic: Topic) -> TopicContract:
    events = {
        topic.codec(event_type).name: describe_type(event_type) for event_type in topic.events
    }
    return TopicContract(
        tuple(sorted(topic.publishers)),
        tuple(sorted(topic.subscribers)),
        PARTITIONS,
        events,
        tuple(sorted(topic.readers)),
    )
