"""Splitting of message deliveries into batches that preserve the order of each subject (ordering key)."""

from collections.abc import Sequence

from libs.messaging.event_envelopes import DeliveredEvent


def split_by_key(deliveries: Sequence[DeliveredEvent]) -> list[list[DeliveredEvent]]:
    """Split deliveries into consecutive batches that each contain at most one message per subject.

    Processing the batches in sequence preserves each subject's order.
    """
    batches: list[list[DeliveredEvent]] = []
    counts: dict[str, int] = {}
    for delivery in deliveries:
        index = counts.get(delivery.subject, 0)
        counts[delivery.subject] = index + 1
        if index == len(batches):
            batches.append([])
        batches[index].append(delivery)
    return batches
