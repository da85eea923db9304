"""The form in which a projection's handler gets an entry of another service's history."""

from functools import cached_property
from typing import Any

import msgspec

from dockyard.eventsourcing.events import RecordedEvent
from dockyard.eventsourcing.store import StoredEvent
from dockyard.messaging.topics import Topic
from dockyard.payload_notes import with_note


class RecordedMessage(RecordedEvent):
    """A `RecordedEvent` whose `json` is made on first use, because that is slow for a protobuf message.

    Raises:
        LookupError: If the topic does not list the message's type.
    """

    def __init__(self, topic: Topic, event: StoredEvent) -> None:
        codec = topic.find_codec(event.type)
        if codec is None:
            raise LookupError(
                f"the topic {topic.name} does not list the message {event.type}; a newer release of this service may"
            )

        self._message_codec = codec
        self._payload = with_note(event.data, event.note)
        # The fields of the base class are frozen.
        vars(self).update(
            aggregate_id=event.stream_id,
            version=event.version,
            position=event.position,
            type=event.type,
            recorded_at=event.recorded_at,
            traceparent=event.traceparent,
            schema_version=event.schema_version,
        )

    @cached_property
    def data(self) -> Any:
        """The message as an instance of its class."""
        return self._message_codec.decode(self._payload)

    @cached_property
    def json(self) -> str:
        """The message as JSON."""
        return msgspec.json.encode(self._message_codec.to_json(self.data)).decode()
