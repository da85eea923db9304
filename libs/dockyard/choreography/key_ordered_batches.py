"""Splitting of delivered messages into batches that keep messages with the same ordering key in order."""

from collections.abc import Sequence

from dockyard.messaging.event_envelopes import DeliveredEvent


def split_by_key(deliveries: Sequence[DeliveredEvent]) -> list[list[DeliveredEvent]]:
    """Split delivered messages into consecutive batches with at most one message per ordering key (subject).

    Processing the batches in sequence keeps the messages of each key in order.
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
