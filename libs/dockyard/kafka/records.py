"""The conversion of Kafka records, which hold plain values or CloudEvents in the binary or the structured mode."""

import hashlib
from dataclasses import dataclass
from typing import Annotated, Any

import msgspec
from google.protobuf.message import Message

from dockyard.messaging.event_envelopes import DeliveredEvent
from dockyard.messaging.external_subscriber import Delivery
from dockyard.payloads import codec_for, to_safe_text

# Kafka's default limit for a batch of records. A compressed value can be much larger.
MAX_VALUE_BYTES = 1024 * 1024
MAX_ATTRIBUTE_LENGTH = 250

# The type of a delivery for the handler of all types.
ANY_TYPE = "*"
# The type of a delivery that reports a problem. Its `data` is the description.
PROBLEM = ""


@dataclass(frozen=True, slots=True)
class KafkaMessage[T]:
    """An imported record.

    Attributes:
        value: The decoded value, or the `data` of a CloudEvent.
        key: The record's key, or "" if it has none. NUL and bytes that are not UTF-8 become backslash
            escapes, and a key of more than 250 characters is replaced by its SHA-256 digest.
        id: The `id` of a CloudEvent. For a plain value, a text that names the topic, the partition and the offset.
        source: The `source` of a CloudEvent, or "".
    """

    value: T
    key: str
    id: str
    source: str


@dataclass(frozen=True, slots=True)
class KafkaRecord:
    """A record as Kafka stores it. `headers` is None if they cannot be read."""

    key: bytes | None
    value: bytes | None
    headers: dict[str, Any] | None


class _Envelope(msgspec.Struct):
    """A CloudEvent in the JSON format."""

    id: str
    source: str
    type: Annotated[str, msgspec.Meta(min_length=1)]
    traceparent: str | None = None
    data: msgspec.Raw = msgspec.Raw()
    data_base64: bytes | None = None


def to_record(delivery: Delivery, event: Any, namespace: str) -> KafkaRecord:
    """Convert an event to a CloudEvent in the binary mode of the Kafka protocol binding."""
    event_type: type = type(event)
    codec = codec_for(event_type)
    content_type = "application/protobuf" if isinstance(event, Message) else "application/json"

    headers = {
        "content-type": content_type,
        "ce_specversion": "1.0",
        "ce_id": delivery.id,
        "ce_source": f"/{namespace}{delivery.source}",
        "ce_type": codec.name,
        "ce_subject": delivery.key,
        "ce_time": delivery.time.isoformat(),
        "ce_traceparent": delivery.traceparent,
        # OpenTelemetry's instrumentations read this one.
        "traceparent": delivery.traceparent,
    }

    encoded = {name: value.encode() for name, value in headers.items() if value}
    return KafkaRecord(delivery.key.encode(), codec.encode(event), encoded)


def to_delivery(record: KafkaRecord, topic: str, stream: str, offset: int) -> DeliveredEvent:
    """Convert any record to a delivery that the event queue can store. Its number is the next offset to read."""
    position = _position(stream, offset + 1)
    try:
        envelope = _unwrap(record)
    except (ValueError, msgspec.DecodeError, RecursionError) as error:
        problem = (
            f"the record at offset {offset} of {stream} cannot be decoded: {to_safe_text(error)}"
        )
        envelope = _Envelope("", "", PROBLEM, data_base64=problem.encode())

    return DeliveredEvent(
        id=_to_attribute(envelope.id) or position,
        topic=topic,
        type=_to_attribute(envelope.type),
        source=_to_attribute(envelope.source),
        # A record without a key has no order, so its failure must not block others.
        subject=_to_attribute(_to_text(record.key)) or position,
        time="",
        traceparent=_to_attribute(envelope.traceparent or ""),
        data=envelope.data_base64 or bytes(envelope.data),
        stream=stream,
        number=offset + 1,
    )


def to_message[T](delivery: DeliveredEvent, value: T) -> KafkaMessage[T]:
    """Build the message for a handler from the result of `to_delivery`."""
    has_key = delivery.subject != _position(delivery.stream, delivery.number)
    return KafkaMessage(value, delivery.subject if has_key else "", delivery.id, delivery.source)


def _unwrap(record: KafkaRecord) -> _Envelope:
    if record.value is None:
        raise ValueError("it has no value (a tombstone)")
    if len(record.value) > MAX_VALUE_BYTES:
        raise ValueError(
            f"its value has {len(record.value)} bytes, but the limit is {MAX_VALUE_BYTES}"
        )
    if record.headers is None:
        raise ValueError("the name of a header is not UTF-8")

    headers = {name.lower(): _to_text(value) for name, value in record.headers.items()}
    if headers.get("content-type", "").lower().startswith("application/cloudevents"):
        envelope = msgspec.json.decode(record.value, type=_Envelope)
        envelope.traceparent = headers.get("traceparent", envelope.traceparent)
        return envelope

    return _Envelope(
        id=headers.get("ce_id", ""),
        source=headers.get("ce_source", ""),
        type=headers.get("ce_type") or ANY_TYPE,
        traceparent=headers.get("traceparent") or headers.get("ce_traceparent", ""),
        data_base64=record.value,
    )


def _position(stream: str, number: int) -> str:
    return f"{stream}@{number - 1}"


def _to_text(value: bytes | None) -> str:
    return (value or b"").decode(errors="backslashreplace")


def _to_attribute(text: str) -> str:
    """Return text that an indexed column can store. A digest keeps long texts distinct."""
    if len(text) > MAX_ATTRIBUTE_LENGTH:
        return hashlib.sha256(text.encode()).hexdigest()
    return to_safe_text(text)
