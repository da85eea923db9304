"""The gRPC API of the shipping service: the REST operations, plus command batches from checkout coordinators."""

from typing import Any

import grpc

from dockyard.errors import InvalidRequestError
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import resolve_page_size
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.servicer import ParticipantServicer, decode_request
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2
from dockyard.validation import IDEMPOTENCY_KEY
from shipping.application import ShippingApplicationService
from shipping.domain import Address, CarrierZoneCapacity, ShipmentStatus
from shipping.ports import Shipment
from shop.actions import BOOK_SHIPMENT
from shop.kernel.v1 import kernel_pb2
from shop.shipping.v1 import shipping_pb2, shipping_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class ShippingServicer(shipping_pb2_grpc.ShippingServiceServicer):
    """The gRPC servicer that maps protobuf requests to the shipping use cases."""

    def __init__(self, application: ShippingApplicationService, clock: Clock) -> None:
        self._application = application
        self.participant = ParticipantServicer(self._execute, application.get_trail, clock)

    async def CreateCarrier(
        self, request: shipping_pb2.CreateCarrierRequest, context: Context
    ) -> shipping_pb2.CreateCarrierResponse:
        carrier = request.carrier
        carrier_zones = [
            CarrierZoneCapacity(carrier.carrier_id, item.zone, item.parcels_per_day) for item in carrier.zones
        ]
        await self._application.create_carrier(
            _validate_key(request.idempotency_key), carrier.carrier_id, carrier.name, carrier_zones
        )
        return shipping_pb2.CreateCarrierResponse(carrier=carrier)

    async def ListCarriers(
        self, request: shipping_pb2.ListCarriersRequest, context: Context
    ) -> shipping_pb2.ListCarriersResponse:
        limit = resolve_page_size(request.page_size)
        page, next_page_token = await self._application.list_carriers(request.page_token, limit)
        carriers = [
            to_message(shipping_pb2.Carrier, carrier_id=carrier_id, name=name, zones=carrier_zones)
            for carrier_id, name, carrier_zones in page
        ]
        return shipping_pb2.ListCarriersResponse(carriers=carriers, next_page_token=next_page_token)

    async def GetShipment(
        self, request: shipping_pb2.GetShipmentRequest, context: Context
    ) -> shipping_pb2.GetShipmentResponse:
        shipment = await self._application.get_shipment(request.shipment_id)
        return shipping_pb2.GetShipmentResponse(shipment=_shipment_to_proto(shipment))

    async def BookShipment(
        self, request: shipping_pb2.BookShipmentRequest, context: Context
    ) -> shipping_pb2.BookShipmentResponse:
        result = await self._application.book(
            request.transaction_id, _address_from_proto(request.address), request.parcels or 1
        )
        return to_message(shipping_pb2.BookShipmentResponse, booked=result)

    async def CancelBooking(
        self, request: shipping_pb2.CancelBookingRequest, context: Context
    ) -> shipping_pb2.CancelBookingResponse:
        result = await self._application.cancel(request.transaction_id)
        return to_message(shipping_pb2.CancelBookingResponse, cancelled=result)

    async def DispatchShipment(
        self, request: shipping_pb2.DispatchShipmentRequest, context: Context
    ) -> shipping_pb2.DispatchShipmentResponse:
        shipment = await self._application.dispatch(_validate_key(request.idempotency_key), request.shipment_id)
        return shipping_pb2.DispatchShipmentResponse(shipment=_shipment_to_proto(shipment))

    async def _execute(self, command: participant_pb2.Command, options: CommandOptions) -> bytes:
        if {command.action, command.step} != {BOOK_SHIPMENT.name}:
            raise InvalidRequestError(f"action and step must be {BOOK_SHIPMENT.name}")
        match command.operation:
            case participant_pb2.OPERATION_DO:
                request = decode_request(BOOK_SHIPMENT, command.request)
                address, parcels = _address_from_proto(request.address), request.parcels or 1
                result = await self._application.book(command.transaction_id, address, parcels, options)
                return to_message(shipping_pb2.ShipmentBooked, result).SerializeToString()
            case participant_pb2.OPERATION_CONFIRM:
                await self._application.confirm(command.transaction_id, options)
            case _:
                await self._application.cancel(command.transaction_id, options)
        return b""


def _validate_key(key: str) -> str:
    return IDEMPOTENCY_KEY.check("idempotency_key", key)


def _address_from_proto(message: kernel_pb2.Address) -> Address:
    return Address(message.name, message.street, message.city, message.postcode, message.zone)


def _shipment_to_proto(shipment: Shipment) -> shipping_pb2.Shipment:
    slot, status = shipment.slot, ShipmentStatus.BOOKED if shipment.status is ShipmentStatus.HELD else shipment.status
    # The protobuf enum has no HELD value. BOOKED is the closest: it also means that the order is not confirmed yet.
    return to_message(
        shipping_pb2.Shipment,
        shipment,
        carrier_id=slot.carrier_id,
        zone=slot.zone,
        ship_date=slot.ship_date.isoformat(),
        status=status,
    )
