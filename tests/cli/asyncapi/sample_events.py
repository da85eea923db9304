"""A service whose topic has an event of each supported kind, with the constructs that are hard to describe."""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Literal

import msgspec
from google.protobuf.timestamp_pb2 import Timestamp
from google.rpc.error_details_pb2 import ErrorInfo
from pydantic import BaseModel, Field

from dockyard import Service, Topic, Transaction
from shop.events.v1.events_pb2 import OrderPlaced
from shop.kernel.v1.kernel_pb2 import Line, Money


class Train(BaseModel):
    kind: Literal["train"]


class Ferry(BaseModel):
    kind: Literal["ferry"]


class Planned(BaseModel):
    trip_id: str = Field(alias="tripId")
    leg: Train | Ferry = Field(discriminator="kind")
    position: tuple[int, str]
    replaces: Planned | None = None


@dataclass
class Priced:
    discriminator: str
    prices: dict[str, int]
    at: datetime


class Car(msgspec.Struct, tag=True):
    seats: int


class Bike(msgspec.Struct, tag=True):
    gears: int


class Rented(msgspec.Struct):
    vehicle: Car | Bike
    position: tuple[int, str]


EVENTS: list[Any] = [
    Planned(tripId="t", leg=Train(kind="train"), position=(1, "a")),
    Priced("x", {"EUR": 1}, datetime(2030, 1, 1, tzinfo=UTC)),
    Rented(Car(4), (1, "a")),
    OrderPlaced(
        order_id="o",
        lines=[Line(sku="a", quantity=1)],
        total=Money(minor_units=5),
        at=Timestamp(seconds=1),
    ),
    ErrorInfo(reason="r", metadata={"a": "b"}),
]
SAMPLES = Topic(
    "samples",
    events=[type(event) for event in EVENTS],
    publishers=["sample"],
    subscribers=["sample", "new"],
)

service = Service("sample")
service.publishes(SAMPLES)


@service.subscribe(SAMPLES, Rented, Priced)
async def ignore(tx: Transaction, event: object) -> None:
    pass
