"""The registry of messaging topics, with the services that publish each and the groups that consume it.

An event is retained until every consumer group listed here has read it, even if that group has never run.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from dockyard.topology import MESSAGING_SERVICES


@dataclass(frozen=True, slots=True)
class Topic:
    """The declaration of a messaging topic: its publishing services and its consumer groups."""

    sources: tuple[str, ...]
    consumer_groups: tuple[str, ...]


TOPICS: Mapping[str, Topic] = {
    "catalogue": Topic(sources=("inventory",), consumer_groups=("order-catalogue",)),
    "shipments": Topic(sources=("shipping",), consumer_groups=("order-shipments",)),
    "orders": Topic(sources=("order",), consumer_groups=("inventory-checkouts", "shipping-orders")),
    "checkouts": Topic(
        sources=MESSAGING_SERVICES,
        consumer_groups=tuple(f"{service}-checkouts" for service in MESSAGING_SERVICES),
    ),
}


def published_topics(source: str) -> Sequence[str]:
    """Return the names of the topics that a service publishes to."""
    return [name for name, topic in TOPICS.items() if source in topic.sources]


def subscribed_topics(group: str) -> Sequence[str]:
    """Return the names of the topics that a consumer group subscribes to."""
    return [name for name, topic in TOPICS.items() if group in topic.consumer_groups]
