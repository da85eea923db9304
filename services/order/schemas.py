"""The request and response bodies of the order service's REST API. The gRPC API maps its messages from them."""

from contextlib import suppress
from datetime import UTC, date, datetime, time
from typing import Annotated, Any, Literal

from pydantic import ConfigDict, Field

from dockyard.admin import TimelineEntryKind
from dockyard.http import RequestBody, ResponseBody
from order.domain import COORDINATIONS, MAX_LINES, MAX_QUANTITY, ORCHESTRATED, OrderStatus
from shop.fields import CUSTOMER_ID, KEYWORD, TEXT, CardToken, Sku, invalid_field_error
from shop.schemas import AddressIn, MoneyOut

# Versions are stored as 32-bit integers, and event positions in 48 bits.
MAX_VERSION = 2**31 - 1
# Every database and protocol supports the years between these.
MIN_YEAR = 1970
MAX_YEAR = 9999
DEFAULT_CANCEL_REASON = "customer changed their mind"

# The enum is only for OpenAPI. The domain validates the value, for both REST and gRPC.
Coordination = Annotated[str, KEYWORD, Field(json_schema_extra={"enum": list(COORDINATIONS)})]
CancelReason = Annotated[
    str, TEXT, Field(description="Stored with the order. An erasure keeps it.")
]


class OrderLineIn(RequestBody):
    sku: Sku
    quantity: int = Field(ge=1, le=MAX_QUANTITY, description="The number of units.", examples=[1])


class OrderIn(RequestBody):
    """Request body that places an order. The example works with the sample data that `dockyard seed` loads."""

    lines: list[OrderLineIn] = Field(
        min_length=1, max_length=MAX_LINES, description="The products to order."
    )
    card_token: CardToken
    ship_to: AddressIn = Field(description="The delivery address.")
    coordination: Coordination = Field(
        default=ORCHESTRATED,
        description="The protocol that coordinates the checkout. By default, production allows only `orchestrated`.",
    )


class CancelOrderIn(RequestBody):
    reason: CancelReason = DEFAULT_CANCEL_REASON


class OrderLineOut(ResponseBody):
    """Response object for an order line, with the price at the time of ordering.

    `unit_price` is null for an unknown product.
    """

    sku: str
    quantity: int
    unit_price: MoneyOut | None


class AddressOut(ResponseBody):
    name: str
    street: str
    city: str
    postcode: str
    zone: str


class PaymentConfirmationOut(ResponseBody):
    """Response object for a payment that the customer must confirm (3-D Secure). Keep the `url` private."""

    url: str = Field(description="The payment provider's page. Open it in the customer's browser.")
    expires_at: datetime = Field(
        description="If the payment is unconfirmed then, the order is rejected."
    )


class OrderOut(ResponseBody):
    """Response body with the state of an order.

    `reason` explains a rejection or cancellation. `parked_reason` is set while the checkout waits for an operator, and
    only staff see its details. `payment_confirmation` is set while a pending order waits for its customer. `ship_to` is
    null after an erasure.
    """

    model_config = ConfigDict(json_schema_serialization_defaults_required=True)

    order_id: str
    customer_id: str
    status: OrderStatus
    reason: str
    coordination: Coordination
    lines: list[OrderLineOut]
    total: MoneyOut
    ship_to: AddressOut | None
    placed_at: datetime
    updated_at: datetime
    version: int
    parked_reason: str = ""
    payment_confirmation: PaymentConfirmationOut | None = None


class OrderPageOut(ResponseBody):
    orders: list[OrderOut]
    next_page_token: str


class OrderEventOut(ResponseBody):
    version: int
    type: str
    data: dict[str, Any]
    recorded_at: datetime


class OrderHistoryOut(ResponseBody):
    order_id: str
    events: list[OrderEventOut]


class TimelineEntryOut(ResponseBody):
    at: datetime
    service: str
    description: str
    step: str
    attempt: int
    detail: str
    kind: TimelineEntryKind


class HoldIntervalOut(ResponseBody):
    """Response object for a period in which a participant held a resource for an order.

    `until` is null while the resource is still held.
    """

    description: str
    service: str
    since: datetime
    until: datetime | None


class OrderTimelineOut(ResponseBody):
    """Response body with the chronological record of an order across all services.

    For an unfinished order, `waits_for` and `waits_since` describe what it is waiting for.
    """

    order_id: str
    trace_id: str
    coordination: Coordination
    state: str
    waits_for: str
    waits_since: datetime | None
    entries: list[TimelineEntryOut]
    holds: list[HoldIntervalOut]


class ErasureIn(RequestBody):
    customer_id: Annotated[
        str, CUSTOMER_ID, Field(description="The customer to erase.", examples=["alan"])
    ]


class ErasureOut(ResponseBody):
    """Response body with the state of a customer's erasure."""

    erasure_id: str
    customer_id: str
    status: Literal["in-progress", "completed", "failed"] = Field(
        description="`failed` if an operator has closed it."
    )
    requested_at: datetime
    completed_at: datetime | None
    order_count: int = Field(
        description="The number of orders that it covers. 0 may mean a mistyped customer id."
    )
    open_order_ids: list[str] = Field(
        description="Up to 20 of the orders that the erasure waits for. It continues within a minute of their end."
    )
    plain_events: int = Field(
        description="The number of events from before a field was marked as personal. Its value is hidden, but stored."
    )


class ProductAvailabilityOut(ResponseBody):
    sku: str
    name: str
    price: MoneyOut
    available: int | None = Field(
        description="The number of units that can be ordered, or null if unknown."
    )


class ProductPageOut(ResponseBody):
    products: list[ProductAvailabilityOut]
    next_page_token: str


def validate_version(version: int, field: str = "as_of") -> int:
    """Return the version with which a client asks for an order's past state. Raises `InvalidRequestError`."""
    if not 1 <= version <= MAX_VERSION:
        raise invalid_field_error(field, f"must be a version from 1 to {MAX_VERSION}")
    return version


def parse_date_or_time(value: str, field: str) -> datetime | None:
    """Return the time in a filter, or None for an empty string. A date means its start in UTC.

    Raises:
        InvalidRequestError: If the value is neither an ISO 8601 date nor a timestamp with a time zone.
    """
    if not value:
        return None

    with suppress(ValueError):
        midnight = datetime.combine(date.fromisoformat(value), time.min, UTC)
        return validate_timestamp(midnight, field)

    try:
        at = datetime.fromisoformat(value)
    except ValueError:
        requirement = f"must be a date such as 2026-01-31, or a time such as 2026-01-31T12:00:00Z, not {value!r}"
        raise invalid_field_error(field, requirement) from None
    return validate_timestamp(at, field)


def validate_timestamp(at: datetime, field: str = "as_of") -> datetime:
    """Return a time that a client has sent. Raises `InvalidRequestError`."""
    if at.tzinfo is None:
        raise invalid_field_error(field, "must have a time zone: append Z for UTC")

    # Compare the year as written: a conversion to UTC could overflow near the limits of `datetime`.
    if not MIN_YEAR < at.year < MAX_YEAR:
        raise invalid_field_error(field, f"must be after {MIN_YEAR} and before {MAX_YEAR}")
    return at
