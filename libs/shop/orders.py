"""The parts of an order that several services know."""

from typing import Annotated

import msgspec

from dockyard import Personal


class OrderLine(msgspec.Struct, frozen=True):
    sku: str
    quantity: int


class Address(msgspec.Struct, frozen=True):
    name: str
    street: str
    city: str
    postcode: str
    zone: str


# The address next to a `customer_id`. It is None once the customer has been erased.
ErasableAddress = Annotated[Address | None, Personal(subject="customer_id")]
