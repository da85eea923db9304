"""What travels: a CloudEvent (CloudEvents 1.0) in binary mode, its attributes beside its protobuf data."""

from datetime import datetime

import msgspec
from opentelemetry.trace import INVALID_SPAN, Span


class OutgoingEvent(msgspec.Struct, frozen=True):
    """`subject` is the key within which order is kept; `type` is the full name of the protobuf message in `data`."""

    id: str
    topic: str
    type: str
    source: str
    subject: str
    time: datetime
    traceparent: str
    data: bytes


class Delivery(msgspec.Struct, frozen=True):
    """An event as a consumer gets it: the `number`-th of its `stream`, counted from one without gaps.

    How long it had been at the broker is by the broker's own clock; 0 where that is not known. `span` is the
    consumer's span while the event is processed.
    """

    id: str
    topic: str
    type: str
    source: str
    subject: str
    time: str
    traceparent: str
    data: bytes
    stream: str
    number: int
    age_seconds: float = 0.0
    span: Span = INVALID_SPAN
