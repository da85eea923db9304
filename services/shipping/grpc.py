"""The gRPC API of the shipping service, with the same operations as its REST API."""

from typing import Any

import grpc

from dockyard.auth import allow_users
from dockyard.grpc import to_message
from dockyard.validation import IDEMPOTENCY_KEY
from shipping import checkout_step, commands, queries
from shipping.domain import ShipmentStatus
from shipping.models import Shipment
from shop.fields import ID, nested_in
from shop.schemas import resolve_page_size
from shop.scopes import CARRIERS, DISPATCH
from shop.shipping.v1 import shipping_pb2 as pb
from shop.shipping.v1.shipping_pb2_grpc import ShippingServiceServicer

ServicerContext = grpc.aio.ServicerContext[Any, Any]


class ShippingServicer(ShippingServiceServicer):
    @allow_users(CARRIERS)
    async def CreateCarrier(
        self, request: pb.CreateCarrierRequest, context: ServicerContext
    ) -> pb.CreateCarrierResponse:
        key = IDEMPOTENCY_KEY.check("idempotency_key", request.idempotency_key)
        with nested_in("carrier"):
            await commands.create_carrier(request.carrier, key=key)
        return pb.CreateCarrierResponse(carrier=request.carrier)

    @allow_users(CARRIERS)
    async def ListCarriers(
        self, request: pb.ListCarriersRequest, context: ServicerContext
    ) -> pb.ListCarriersResponse:
        page_size = resolve_page_size(request.page_size)
        carriers, next_page_token = await queries.list_carriers(request.page_token, page_size)
        return to_message(
            pb.ListCarriersResponse, carriers=carriers, next_page_token=next_page_token
        )

    @allow_users(DISPATCH)
    async def GetShipment(
        self, request: pb.GetShipmentRequest, context: ServicerContext
    ) -> pb.GetShipmentResponse:
        shipment = await _get_shipment(ID.check("shipment_id", request.shipment_id))
        return pb.GetShipmentResponse(shipment=shipment)

    @allow_users(DISPATCH)
    async def ListWaitingShipments(
        self, request: pb.ListWaitingShipmentsRequest, context: ServicerContext
    ) -> pb.ListWaitingShipmentsResponse:
        page_size = resolve_page_size(request.page_size)
        page, next_page_token = await queries.list_waiting_shipments(request.page_token, page_size)

        shipments = [_to_shipment_message(shipment) for shipment in page]
        return pb.ListWaitingShipmentsResponse(shipments=shipments, next_page_token=next_page_token)

    @allow_users(DISPATCH)
    async def BookShipment(
        self, request: pb.BookShipmentRequest, context: ServicerContext
    ) -> pb.BookShipmentResponse:
        booking = pb.BookShipment(address=request.address, parcels=request.parcels or 1)
        booked = await checkout_step.book(booking, transaction_id=request.transaction_id)
        return pb.BookShipmentResponse(booked=booked)

    @allow_users(DISPATCH)
    async def CancelBooking(
        self, request: pb.CancelBookingRequest, context: ServicerContext
    ) -> pb.CancelBookingResponse:
        booking = await checkout_step.book.undo(request.transaction_id)
        return pb.CancelBookingResponse(cancelled=to_message(pb.BookingCancelled, booking))

    @allow_users(DISPATCH)
    async def DispatchShipment(
        self, request: pb.DispatchShipmentRequest, context: ServicerContext
    ) -> pb.DispatchShipmentResponse:
        key = IDEMPOTENCY_KEY.check("idempotency_key", request.idempotency_key)
        shipment_id = ID.check("shipment_id", request.shipment_id)
        await commands.dispatch(commands.Dispatch(shipment_id), key=key)

        shipment = await _get_shipment(request.shipment_id)
        return pb.DispatchShipmentResponse(shipment=shipment)


async def _get_shipment(shipment_id: str) -> pb.Shipment:
    shipment = await queries.get_shipment(shipment_id)
    return _to_shipment_message(shipment)


def _to_shipment_message(shipment: Shipment) -> pb.Shipment:
    # The protobuf enum has no HELD value. BOOKED is the closest: it also means that the order is not confirmed yet.
    status = ShipmentStatus.BOOKED if shipment.status == ShipmentStatus.HELD else shipment.status
    return to_message(
        pb.Shipment, shipment, ship_date=shipment.ship_date.isoformat(), status=status
    )
