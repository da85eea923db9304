"""Base classes for the checkout events of a participant that uses Pydantic models instead of a .proto file.

They have the same fields as the other participants' events in proto/shop/events/v1/events.proto.
"""

from contextlib import suppress
from functools import partial
from typing import Annotated, Any

from google.protobuf.json_format import MessageToDict, ParseDict, ParseError
from google.protobuf.message import Message
from google.protobuf.timestamp_pb2 import Timestamp
from pydantic import BaseModel, GetCoreSchemaHandler
from pydantic_core import CoreSchema, core_schema

from shop.events.v1.events_pb2 import Checkout


class ProtobufJson:
    """An annotation that lets a Pydantic field hold a protobuf message, in the message's JSON form on the wire."""

    def __get_pydantic_core_schema__(self, message_type: type[Message], handler: GetCoreSchemaHandler) -> CoreSchema:
        json_type: type[Any] = str if message_type is Timestamp else dict

        def parse(value: Any) -> Message:
            if isinstance(value, message_type):
                return value
            # The parser's own errors quote the input, which may be sensitive.
            with suppress(ParseError):
                if isinstance(value, json_type):
                    return ParseDict(value, message_type(), ignore_unknown_fields=True)
            raise ValueError(f"not a valid {message_type.__name__}")

        to_json = partial(MessageToDict, preserving_proto_field_name=True)
        serializer = core_schema.plain_serializer_function_ser_schema(to_json, when_used="json")
        return core_schema.no_info_before_validator_function(parse, core_schema.any_schema(), serialization=serializer)


class StepCompleted(BaseModel):
    """An event that reports a completed step, and passes the order's data on to the next service."""

    checkout: Annotated[Checkout, ProtobufJson()]
    at: Annotated[Timestamp, ProtobufJson()]


class StepFailed(BaseModel):
    """An event that reports a rejected or compensated step, with the reason why the checkout failed."""

    order_id: str
    code: str
    message: str
    at: Annotated[Timestamp, ProtobufJson()]
