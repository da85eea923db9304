"""The check that each service and action that a declaration names exists in the system.

A client or a saga may call a name in `external_peers`, whose actions cannot be checked. A topic or a choreography may
name only services of the system, because its Redis streams are private.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

import msgspec

from dockyard import Service
from dockyard.choreography.declarations import Choreography
from dockyard.personal_data import ERASE_ACTION_NAME
from dockyard.saga.declaration.definition import EXTERNAL, LOCAL, WAIT
from dockyard_cli.check.compatibility import CheckFinding
from dockyard_cli.check.contracts import SystemContracts
from dockyard_cli.system import System
from dockyard_cli.topic_members import describe_unknown_members


class ChoreographyMembers(msgspec.Struct, frozen=True):
    """The service that starts a choreography, and the participant and the action of each step."""

    starter: str
    steps: list[tuple[str, str]]


class ServiceReferences(msgspec.Struct, frozen=True):
    """The names of other services in a service's declarations, as far as its contracts do not have them.

    Attributes:
        grpc_peers: The peers for which it has declared a gRPC client.
        http_peers: The peers for which it has declared an HTTP client.
        choreographies: The choreographies that it tracks or has joined, by name.
    """

    grpc_peers: list[str]
    http_peers: list[str]
    choreographies: dict[str, ChoreographyMembers]


def describe_references(service: Service[Any]) -> ServiceReferences:
    """Describe the clients and choreographies of an imported service."""
    registry = service.registry
    choreographies = {
        choreography.name: _describe_members(choreography)
        for choreography in registry.choreographies
    }
    return ServiceReferences(
        sorted(registry.grpc_peers), sorted(registry.http_peers), choreographies
    )


def _describe_members(choreography: Choreography) -> ChoreographyMembers:
    steps = [(step.action.participant, step.action.name) for step in choreography.steps]
    return ChoreographyMembers(choreography.starter, steps)


def find_broken_references(
    system: System, contracts: SystemContracts, references: Mapping[str, ServiceReferences]
) -> Iterator[CheckFinding]:
    """Yield a finding for each name in a client, saga, topic or choreography that refers to nothing."""
    for name, service_references in references.items():
        yield from _check_clients(system, name, service_references)
        yield from _check_sagas(system, name, contracts)
        yield from _check_followed_topics(system, name, contracts)

    choreographies = {
        name: item
        for service in references.values()
        for name, item in service.choreographies.items()
    }

    for name, topic in contracts.topics.items():
        if name not in choreographies:  # A choreography's topic has its name and its members.
            roles = {
                "publisher": topic.publishers,
                "subscriber": topic.subscribers,
                "reader": topic.readers,
            }
            yield from _check_members(system, f"topic {name}", roles)

    for name, members in choreographies.items():
        roles = {
            "starter": (members.starter,),
            "participant": tuple(participant for participant, _ in members.steps),
        }
        yield from _check_members(system, f"choreography {name}", roles)
        yield from _check_choreography_steps(name, members, contracts, references)


def _check_clients(
    system: System, name: str, references: ServiceReferences
) -> Iterator[CheckFinding]:
    """Yield a finding for each client whose address the service would lack at startup."""
    spec = system.services[name]
    for protocol, peers, key, known in (
        ("gRPC", references.grpc_peers, "peers", system.grpc_peers(name)),
        ("HTTP", references.http_peers, "http_peers", spec.http_peers),
    ):
        for peer in peers:
            if peer not in known and peer not in spec.external_peers:
                yield CheckFinding(
                    f"{name}: {protocol} client",
                    f"it calls {peer}, which is not one of the {protocol} peers of {name}",
                    f"correct the name, or add it to the `{key}` or `external_peers` of {name} in dockyard.toml",
                )


def _check_sagas(system: System, name: str, contracts: SystemContracts) -> Iterator[CheckFinding]:
    """Yield a finding for each participant whose address a coordinator would lack, and for each missing action."""
    known = {name, *system.grpc_peers(name), *system.services[name].external_peers}
    for saga_name, saga in contracts.services[name].sagas.items():
        subject = f"{name}: saga {saga_name}"
        called = {step["participant"] for step in saga.steps} - {LOCAL, EXTERNAL, WAIT}
        for participant in sorted(called - known):
            yield CheckFinding(
                subject,
                f"it calls {participant}, which is not a peer of {name}",
                f"correct the name, or add it to the `peers` or `external_peers` of {name} in dockyard.toml",
            )

        calls = {(step["participant"], step["action"]) for step in saga.steps}
        for participant, action in sorted(calls):
            if (
                participant in contracts.services
                and action not in contracts.services[participant].actions
            ):
                yield _describe_missing_action(subject, participant, action)


def _check_followed_topics(
    system: System, name: str, contracts: SystemContracts
) -> Iterator[CheckFinding]:
    """Yield a finding for each projection that could never read its topic's history."""
    for projection, topic in contracts.services[name].followed_topics.items():
        subject = f"{name}: projection {projection}"
        (publisher,) = contracts.topics[topic].publishers
        if publisher not in contracts.services:
            continue

        if publisher not in system.services[name].follows:
            yield CheckFinding(
                subject,
                f"it reads the history of {topic}, but lacks the address of {publisher}",
                f'add "{publisher}" to the `follows` of {name} in dockyard.toml',
            )
        if topic not in contracts.services[publisher].histories:
            yield CheckFinding(
                subject,
                f"it reads the history of {topic}, which {publisher} does not offer",
                f"declare it with `service.history` in a module that {publisher} imports at startup",
            )


def _check_members(
    system: System, subject: str, roles: Mapping[str, Collection[str]]
) -> Iterator[CheckFinding]:
    """Yield one finding for each unknown service. `roles` has the names of the services in each role."""
    for problem, remedy in describe_unknown_members(system, roles):
        yield CheckFinding(subject, problem, remedy)


def _check_choreography_steps(
    name: str,
    members: ChoreographyMembers,
    contracts: SystemContracts,
    references: Mapping[str, ServiceReferences],
) -> Iterator[CheckFinding]:
    """Yield a finding for each step that would never run. The startup check finds a service that has joined in part."""
    subject = f"choreography {name}"
    for participant, action in members.steps:
        if participant not in contracts.services:
            continue

        if action not in contracts.services[participant].actions:
            yield _describe_missing_action(subject, participant, action)
        elif name not in references[participant].choreographies:
            yield CheckFinding(
                subject,
                f"{participant} has not joined it, so the step {action} never runs",
                f"pass the choreography and the action to `service.join` in {participant}",
            )


def _describe_missing_action(subject: str, participant: str, action: str) -> CheckFinding:
    fix = (
        "call `service.erasure()`"
        if action == ERASE_ACTION_NAME
        else "implement it with `service.action`"
    )
    return CheckFinding(
        subject,
        f"it calls the action {action}, which {participant} does not implement",
        f"{fix} in a module that {participant} imports at startup, or remove the step",
    )
