"""The REST API of the shipping service."""

from datetime import date, datetime
from typing import Annotated

from fastapi import APIRouter, Depends, Query
from pydantic import Field

from dockyard.http.app import idempotency_key
from dockyard.http.json_bodies import PageToken, RequestBody, ResponseBody, StrictJsonRoute
from dockyard.http.page_tokens import PAGE_SIZE_MAX
from dockyard.participant.audit_trail_responses import AuditTrailOut, trail_to_response
from dockyard.validation import TRANSACTION_ID
from shipping.application import ZONES_MAX, ShippingApplicationService
from shipping.domain import (
    PARCELS_MAX,
    PARCELS_PER_DAY_MAX,
    Address,
    CarrierZoneCapacity,
    ShipmentStatus,
    derive_shipment_id,
)
from shipping.handlers import BOOK_SHIPMENT
from shipping.ports import Shipment
from shop.fields import ID, POSTCODE, TEXT, ZONE

CANCEL_BOOKING = "cancel-booking"

Zone = Annotated[
    str,
    ZONE,
    Field(
        description="ISO 3166-1 alpha-2 country code. The sample carriers serve DE and US, but not AQ.", examples=["DE"]
    ),
]
ShipmentId = Annotated[
    str,
    ID,
    Field(
        description="Replace the example with the `shipment_id` of a booking.",
        examples=["shp_01a2b07e47337e338063262182e07f9c"],
    ),
]
TransactionId = Annotated[
    str,
    TRANSACTION_ID,
    Field(description="A transaction id. A checkout uses the id of its order.", examples=["example-1"]),
]
IdempotencyKey = Annotated[str, Depends(idempotency_key)]


class ZoneCapacityIn(RequestBody):
    zone: Zone
    parcels_per_day: int = Field(
        ge=0, le=PARCELS_PER_DAY_MAX, description="The daily capacity for this country.", examples=[100]
    )


class CarrierIn(RequestBody):
    carrier_id: Annotated[
        str,
        ID,
        Field(description="A unique id of your choice.", examples=["puffin-parcels"]),
    ]
    name: Annotated[str, TEXT, Field(description="The display name.", examples=["Puffin Parcels"])]
    zones: list[ZoneCapacityIn] = Field(
        min_length=1, max_length=ZONES_MAX, description="The countries that the carrier serves."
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


class AddressIn(RequestBody):
    name: Annotated[str, TEXT, Field(description="The recipient.", examples=["Ada Lovelace"])]
    street: Annotated[str, TEXT, Field(description="Street and house number.", examples=["Quay 1"])]
    city: Annotated[str, TEXT, Field(description="City or town.", examples=["Hamburg"])]
    postcode: Annotated[str, POSTCODE, Field(description="Postal code.", examples=["20457"])]
    zone: Zone


class BookingIn(RequestBody):
    """Request body with a shipment to book for one transaction."""

    transaction_id: TransactionId | None = Field(
        default=None,
        description="Identifies the transaction, so that it can be compensated. Defaults to `key:<Idempotency-Key>`.",
        examples=["example-1"],
    )
    address: AddressIn = Field(description="The delivery address.")
    parcels: int = Field(default=1, ge=1, le=PARCELS_MAX, description="The number of parcels.")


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


class BookingCancellationOut(ResponseBody):
    transaction_id: str
    shipment_id: str


def create_router(application: ShippingApplicationService) -> APIRouter:
    """Create the router with the REST endpoints of the shipping service."""
    routes = APIRouter(prefix="/v1", tags=["shipping"], route_class=StrictJsonRoute)

    @routes.post("/carriers", status_code=201)
    async def create_carrier(body: CarrierIn, key: IdempotencyKey) -> CarrierOut:
        """Create a carrier, or update its name and its daily parcel capacity in each destination zone listed."""
        carrier_zones = [CarrierZoneCapacity(body.carrier_id, item.zone, item.parcels_per_day) for item in body.zones]
        await application.create_carrier(key, body.carrier_id, body.name, carrier_zones)
        return CarrierOut.model_validate(body)

    @routes.get("/carriers")
    async def list_carriers(
        page_size: Annotated[int, Query(ge=1, le=PAGE_SIZE_MAX)] = 50,
        page_token: PageToken = "",
    ) -> CarrierPageOut:
        """List the carriers with their zones and daily capacity."""
        page, next_page_token = await application.list_carriers(page_token, page_size)
        carriers = [
            CarrierOut(carrier_id=carrier_id, name=name, zones=ZoneCapacityOut.from_objects(carrier_zones))
            for carrier_id, name, carrier_zones in page
        ]
        return CarrierPageOut(carriers=carriers, next_page_token=next_page_token)

    @routes.post("/shipments", status_code=201)
    async def book_shipment(body: BookingIn, key: IdempotencyKey) -> ShipmentOut:
        """Book a shipment on the earliest day on which a carrier has capacity for the address's zone."""
        address = Address(**body.address.model_dump())
        if body.transaction_id is not None:
            await application.idempotency_keys.bind(key, BOOK_SHIPMENT, (body.transaction_id, address, body.parcels))
        result = await application.book(body.transaction_id or f"key:{key}", address, body.parcels)
        return _to_shipment_out(await application.get_shipment(result.shipment_id))

    @routes.get("/shipments/{shipment_id}")
    async def get_shipment(shipment_id: ShipmentId) -> ShipmentOut:
        """Get a shipment by its id."""
        return _to_shipment_out(await application.get_shipment(shipment_id))

    @routes.post("/shipments/{shipment_id}/dispatch")
    async def dispatch_shipment(shipment_id: ShipmentId, key: IdempotencyKey) -> ShipmentOut:
        """Hand a shipment over to its carrier. Its order must be confirmed first."""
        return _to_shipment_out(await application.dispatch(key, shipment_id))

    @routes.post("/bookings/{transaction_id:path}/cancel")
    async def cancel_booking(transaction_id: TransactionId, key: IdempotencyKey) -> BookingCancellationOut:
        """Cancel a transaction's shipment and free its carrier capacity.

        If the transaction has not booked a shipment yet, a later booking for it is rejected.
        """
        await application.idempotency_keys.bind(key, CANCEL_BOOKING, transaction_id)
        result = await application.cancel(transaction_id)
        return BookingCancellationOut(transaction_id=transaction_id, shipment_id=result.shipment_id)

    @routes.get("/transactions/{transaction_id:path}/shipment")
    async def get_transaction_shipment(transaction_id: TransactionId) -> ShipmentOut:
        """Get the shipment that was booked for a transaction, such as an order."""
        return _to_shipment_out(await application.get_shipment(derive_shipment_id(transaction_id)))

    @routes.get("/transactions/{transaction_id:path}/trail")
    async def get_trail(transaction_id: TransactionId) -> AuditTrailOut:
        """Get the history of a transaction's shipment booking, including how long capacity was held or locked."""
        trail = await application.get_trail(transaction_id)
        return trail_to_response(transaction_id, trail)

    return routes


def _to_shipment_out(shipment: Shipment) -> ShipmentOut:
    return ShipmentOut(
        shipment_id=shipment.shipment_id,
        transaction_id=shipment.transaction_id,
        carrier_id=shipment.slot.carrier_id,
        zone=shipment.slot.zone,
        ship_date=shipment.slot.ship_date,
        parcels=shipment.slot.parcels,
        status=shipment.status,
        label=shipment.label,
        booked_at=shipment.booked_at,
    )
