"""Splitting of message deliveries into batches that preserve the order of each subject (ordering key)."""

from collections.abc import Sequence

from libs.messaging.event import Delivery


def split_by_key(deliveries: Sequence[Delivery]) -> list[list[Delivery]]:
    """Split deliveries into consecutive batches that each contain at most one message per subject.

    Processing the batches in sequence preserves each subject's order.
    """
    batches: list[list[Delivery]] = []
    counts: dict[str, int] = {}
    for delivery in deliveries:
        index = counts.get(delivery.subject, 0)
        counts[delivery.subject] = index + 1
        if index == len(batches):
            batches.append([])
        batches[index].append(delivery)
    return batches
