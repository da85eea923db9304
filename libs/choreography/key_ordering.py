"""Deliveries in rounds: what concerns one subject comes one after another, the rest together."""

from collections.abc import Sequence

from libs.messaging.event import Delivery


def split_by_key(deliveries: Sequence[Delivery]) -> list[list[Delivery]]:
    """Rounds in which each subject appears at most once; everything about one subject keeps its order."""
    batches: list[list[Delivery]] = []
    counts: dict[str, int] = {}
    for delivery in deliveries:
        index = counts.get(delivery.subject, 0)
        counts[delivery.subject] = index + 1
        if index == len(batches):
            batches.append([])
        batches[index].append(delivery)
    return batches
