"""The request and response bodies of the cart service. The gRPC API converts its messages to and from them."""

from collections.abc import Mapping
from typing import Annotated, Self

from pydantic import Field

from cart.domain import MAX_EDITS, MAX_QUANTITY, Cart
from dockyard.http import RequestBody, ResponseBody
from shop.coordination_modes import CoordinationMode
from shop.fields import ID, KEYWORD, CardToken, Sku
from shop.schemas import AddressIn

# The counter of the next edit must fit into protobuf's int32.
MAX_COUNTER = 2**31 - 2
# Far above a cart's limit of devices, which the merge of two replicas can exceed.
MAX_VERSION_ENTRIES = 256

Device = Annotated[str, ID]
Version = Annotated[
    dict[Device, Annotated[int, Field(ge=1, le=MAX_COUNTER)]],
    Field(
        max_length=MAX_VERSION_ENTRIES,
        json_schema_extra={"propertyNames": {"pattern": ID.pattern, "maxLength": 64}},
    ),
]
Quantity = Annotated[
    int,
    Field(
        ge=0, le=MAX_QUANTITY, description="The new quantity. 0 removes the product.", examples=[1]
    ),
]


class EditIn(RequestBody):
    device: Device = Field(description="An id that only this device uses.", examples=["phone"])
    seen: Version = Field(
        description="The cart's `version` as the device last saw it, with its own entry increased by each of its edits"
        " since then. `{}` for a new cart.",
        examples=[{}],
    )
    sku: Sku
    quantity: Quantity


class QuantityIn(RequestBody):
    quantity: Quantity


class EditsIn(RequestBody):
    edits: list[EditIn] = Field(
        min_length=1, max_length=MAX_EDITS, description="The edits, in any order."
    )


class CheckoutIn(RequestBody):
    seen: Version = Field(
        description="The cart's `version` that the customer confirmed.", examples=[{"phone": 1}]
    )
    card_token: CardToken
    ship_to: AddressIn = Field(description="The delivery address.")
    coordination: Annotated[str, KEYWORD] = Field(
        default=CoordinationMode.ORCHESTRATED.value,
        description="The order's coordination mode, which the order service must allow.",
        json_schema_extra={"enum": [mode.value for mode in CoordinationMode]},
    )


class ItemOut(ResponseBody):
    sku: str
    quantity: int


class CartOut(ResponseBody):
    cart_id: str
    items: list[ItemOut]
    version: dict[str, int] = Field(
        description="The version vector: the number of merged edits of each device."
    )
    pending_edits: int = Field(
        description="Edits that are not in `version`, because an earlier one has not arrived."
    )
    order_id: str = Field(
        description="The order that was placed from the cart, or an empty string."
    )
    stale: bool = Field(
        description="True if only one replica was asked, so that recent edits may be missing."
    )

    @classmethod
    def of(cls, cart_id: str, cart: Cart, *, stale: bool) -> Self:
        return cls(
            cart_id=cart_id,
            items=[ItemOut(sku=sku, quantity=quantity) for sku, quantity in cart.items.items()],
            version=dict(cart.version),
            pending_edits=len(cart.pending),
            order_id=cart.order_id,
            stale=stale,
        )

    @classmethod
    def of_order(
        cls, cart_id: str, order_id: str, version: Mapping[str, int], items: Mapping[str, int]
    ) -> Self:
        """Return the version of a cart that was ordered, without the edits that arrived during its checkout."""
        return cls(
            cart_id=cart_id,
            items=[ItemOut(sku=sku, quantity=quantity) for sku, quantity in items.items()],
            version=dict(sorted(version.items())),
            pending_edits=0,
            order_id=order_id,
            stale=False,
        )
