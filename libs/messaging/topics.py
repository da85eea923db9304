"""Who tells whom: each topic, the services that publish it, and the groups that read it.

The one list of both. What a service publishes is kept until every group named here has read it, whether or not a
process of that group has ever been seen.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from libs.topology import MESSAGING_SERVICES


@dataclass(frozen=True, slots=True)
class Topic:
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
    """The topics on which this service speaks."""
    return [name for name, topic in TOPICS.items() if source in topic.sources]


def subscribed_topics(group: str) -> Sequence[str]:
    """The topics to which this group listens."""
    return [name for name, topic in TOPICS.items() if group in topic.consumer_groups]
