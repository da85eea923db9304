"""The parameters and the parts of bodies that several of the shop's APIs have."""

from typing import Annotated

from fastapi import Query
from pydantic import Field

from dockyard.http import RequestBody, ResponseBody
from dockyard.validation import TRANSACTION_ID
from shop.fields import PAGE_TOKEN, POSTCODE, TEXT, Currency, Zone, invalid_field_error

PAGE_SIZE = 50
MAX_PAGE_SIZE = 200

PageSize = Annotated[int, Query(ge=1, le=MAX_PAGE_SIZE)]
PageToken = Annotated[str, PAGE_TOKEN.optional]
TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(
        description="The id of a distributed transaction. A checkout uses the id of its order.",
        examples=["example-1"],
    ),
]
NewTransactionId = Annotated[
    TransactionId | None,
    Field(
        description="Identifies the transaction, so that it can be compensated. By default, one is generated.",
        examples=["example-1"],
    ),
]


def resolve_page_size(
    requested: int, default: int = PAGE_SIZE, maximum: int = MAX_PAGE_SIZE
) -> int:
    """Return the page size of a gRPC request, in which 0 selects the default. Raises `InvalidRequestError`."""
    size = requested or default
    if not 1 <= size <= maximum:
        raise invalid_field_error("page_size", f"must be 1 to {maximum}, not {size}")
    return size


class AddressIn(RequestBody):
    name: Annotated[str, TEXT, Field(description="The recipient.", examples=["Ada Lovelace"])]
    street: Annotated[str, TEXT, Field(description="Street and house number.", examples=["Quay 1"])]
    city: Annotated[str, TEXT, Field(description="City or town.", examples=["Hamburg"])]
    postcode: Annotated[str, POSTCODE, Field(description="Postal code.", examples=["20457"])]
    zone: Zone


MinorUnits = Annotated[
    int,
    Field(
        le=10**12,
        description="The amount in the currency's minor unit: 4999 is 49.99 EUR, but 4999 JPY.",
        examples=[4999],
    ),
]


class MoneyIn(RequestBody):
    minor_units: MinorUnits = Field(gt=0)
    currency: Currency


class PriceIn(RequestBody):
    minor_units: MinorUnits = Field(ge=0)
    currency: Currency


class MoneyOut(ResponseBody):
    """Response object with an amount of money in the currency's minor units, such as cents."""

    minor_units: int
    currency: str
