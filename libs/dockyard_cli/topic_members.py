"""The rule that only a system's own services use its topics, which `dockyard check` and `dockyard asyncapi` apply.

An entry in `external_peers` does not count. A publisher must number its events and verify its streams, and a subscriber
must report its offsets. Otherwise events are not delivered, or never leave the outbox.
"""

from collections.abc import Collection, Iterator, Mapping

from dockyard_cli.system import System


def describe_unknown_members(
    system: System, roles: Mapping[str, Collection[str]]
) -> Iterator[tuple[str, str]]:
    """Yield the problem and its remedy for each member that is not a service of the system.

    Args:
        system: The system that declares the topic or choreography.
        roles: The names of its members in each role, such as `{"publisher": ["trips"]}`.
    """
    members = {name for names in roles.values() for name in names}
    for name in sorted(members - system.services.keys()):
        own_roles = " and ".join(role for role, names in roles.items() if name in names)
        problem = f"its {own_roles} {name} is not a service of this system"
        remedy = (
            f"correct the name, or remove {name} and whatever waits for its events. The Redis streams are private to"
            " the services in dockyard.toml, so `external_peers` cannot use them. Exchange events with another system"
            " through Kafka (`KafkaBridge`) or webhooks: receive them in an HTTP route, and send them with"
            " `service.subscribe_external`"
        )
        yield problem, remedy
