"""The REST API of the shipping service."""

from datetime import date, datetime
from typing import Annotated

from fastapi import APIRouter, Security
from pydantic import Field

from dockyard import IdempotencyKey, authenticate
from dockyard.grpc import to_message
from dockyard.http import RequestBody, ResponseBody, StrictJsonRoute
from shipping import checkout_step, commands, queries
from shipping.domain import MAX_PARCELS, MAX_PARCELS_PER_DAY, MAX_ZONES, ShipmentStatus
from shop.fields import ID, TEXT, Zone, generated_id_field
from shop.schemas import PAGE_SIZE, AddressIn, NewTransactionId, PageSize, PageToken, TransactionId
from shop.scopes import CARRIERS, DISPATCH
from shop.shipping.v1 import shipping_pb2

router = APIRouter(prefix="/v1", tags=["shipping"], route_class=StrictJsonRoute)
CARRIER_STAFF = Security(authenticate, scopes=[CARRIERS])
DISPATCH_STAFF = Security(authenticate, scopes=[DISPATCH])

ShipmentId = Annotated[str, ID, generated_id_field("shipment_id", "a booking", "shp")]


class ZoneCapacityIn(RequestBody):
    zone: Zone
    parcels_per_day: int = Field(
        ge=0,
        le=MAX_PARCELS_PER_DAY,
        description="The daily capacity for this country.",
        examples=[100],
    )


class CarrierIn(RequestBody):
    carrier_id: Annotated[
        str, ID, Field(description="A unique id of your choice.", examples=["puffin-parcels"])
    ]
    name: Annotated[str, TEXT, Field(description="The display name.", examples=["Puffin Parcels"])]
    zones: list[ZoneCapacityIn] = Field(
        min_length=1, max_length=MAX_ZONES, description="The countries that the carrier serves."
    )


class ZoneCapacityOut(ResponseBody):
    zone: str
    parcels_per_day: int


class CarrierOut(ResponseBody):
    carrier_id: str
    name: str
    zones: list[ZoneCapacityOut]


class CarrierPageOut(ResponseBody):
    carriers: list[CarrierOut]
    next_page_token: str


class BookingIn(RequestBody):
    """Request body with a shipment to book for one distributed transaction."""

    transaction_id: NewTransactionId = None
    address: AddressIn = Field(description="The delivery address.")
    parcels: int = Field(default=1, ge=1, le=MAX_PARCELS, description="The number of parcels.")


class ShipmentOut(ResponseBody):
    shipment_id: str
    transaction_id: str
    carrier_id: str
    zone: str
    ship_date: date
    parcels: int
    status: ShipmentStatus
    label: str
    booked_at: datetime


class ShipmentPageOut(ResponseBody):
    shipments: list[ShipmentOut]
    next_page_token: str


class BookingCancellationOut(ResponseBody):
    transaction_id: str
    shipment_id: str


@router.post("/carriers", status_code=201, dependencies=[CARRIER_STAFF])
async def create_carrier(body: CarrierIn, key: IdempotencyKey) -> CarrierOut:
    """Create a carrier, or update its name and its daily parcel capacity in each destination zone listed."""
    await commands.create_carrier(to_message(shipping_pb2.Carrier, body), key=key)
    return CarrierOut.model_validate(body)


@router.get("/carriers", dependencies=[CARRIER_STAFF])
async def list_carriers(
    page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
) -> CarrierPageOut:
    """List the carriers with their zones and daily capacity."""
    carriers, next_page_token = await queries.list_carriers(page_token, page_size)
    return CarrierPageOut(
        carriers=CarrierOut.from_objects(carriers), next_page_token=next_page_token
    )


@router.post("/shipments", status_code=201, dependencies=[DISPATCH_STAFF])
async def book_shipment(body: BookingIn, key: IdempotencyKey) -> ShipmentOut:
    """Book a shipment on the earliest day on which a carrier has capacity for the address's zone."""
    request = to_message(shipping_pb2.BookShipment, body)
    booking = await checkout_step.book(request, transaction_id=body.transaction_id, key=key)
    return await get_shipment(booking.shipment_id)


@router.get("/waiting-shipments", dependencies=[DISPATCH_STAFF])
async def list_waiting_shipments(
    page_size: PageSize = PAGE_SIZE, page_token: PageToken = ""
) -> ShipmentPageOut:
    """List the shipments that wait for dispatch, earliest `ship_date` first.

    Their status is `released`: the order is confirmed, and the carrier does not have the parcel yet. `transaction_id`
    is the order's id.
    """
    shipments, next_page_token = await queries.list_waiting_shipments(page_token, page_size)
    return ShipmentPageOut(
        shipments=ShipmentOut.from_objects(shipments), next_page_token=next_page_token
    )


@router.get("/shipments/{shipment_id}", dependencies=[DISPATCH_STAFF])
async def get_shipment(shipment_id: ShipmentId) -> ShipmentOut:
    """Get a shipment by its id."""
    shipment = await queries.get_shipment(shipment_id)
    return ShipmentOut.model_validate(shipment)


@router.post("/shipments/{shipment_id}/dispatch", dependencies=[DISPATCH_STAFF])
async def dispatch_shipment(shipment_id: ShipmentId, key: IdempotencyKey) -> ShipmentOut:
    """Hand a shipment over to its carrier. Its order must be confirmed first."""
    await commands.dispatch(commands.Dispatch(shipment_id), key=key)
    return await get_shipment(shipment_id)


@router.post("/bookings/{transaction_id:path}/cancel", dependencies=[DISPATCH_STAFF])
async def cancel_booking(
    transaction_id: TransactionId, key: IdempotencyKey
) -> BookingCancellationOut:
    """Cancel a distributed transaction's shipment and free its carrier capacity.

    If the transaction has not booked a shipment yet, a later booking for it is rejected. An order's booking
    cannot be cancelled here: cancel the order instead.
    """
    booking = await checkout_step.book.undo(transaction_id, key=key)
    shipment_id = booking.shipment_id if booking else ""
    return BookingCancellationOut(transaction_id=transaction_id, shipment_id=shipment_id)


@router.get("/transactions/{transaction_id:path}/shipment", dependencies=[DISPATCH_STAFF])
async def get_transaction_shipment(transaction_id: TransactionId) -> ShipmentOut:
    """Get the shipment that was booked for a distributed transaction, such as an order."""
    shipment = await queries.get_transaction_shipment(transaction_id)
    return ShipmentOut.model_validate(shipment)
