"""The gRPC API of the shipping service: the REST operations, plus command batches from checkout coordinators."""

from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard.errors import InvalidRequestError
from dockyard.grpc.protobuf_mapping import to_message
from dockyard.http.page_tokens import resolve_page_size
from dockyard.participant.audit_trail_responses import trail_to_proto
from dockyard.participant.command_options import CommandOptions
from dockyard.participant.grpc_command_execution import execute_batch
from dockyard.participant.grpc_command_stream import CommandStreamHandler
from dockyard.runtime.clock import Clock
from dockyard.v1 import participant_pb2
from dockyard.validation import IDEMPOTENCY_KEY
from shipping.application import ShippingApplicationService
from shipping.domain import Address, CarrierZoneCapacity, ShipmentStatus
from shipping.handlers import BOOK_SHIPMENT
from shipping.ports import Shipment
from shop.kernel.v1 import kernel_pb2
from shop.shipping.v1 import shipping_pb2, shipping_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class ShippingServicer(shipping_pb2_grpc.ShippingServiceServicer):
    """The gRPC servicer that maps protobuf requests to the shipping use cases."""

    def __init__(self, application: ShippingApplicationService, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._command_stream = CommandStreamHandler(
            self._execute, shipping_pb2.Result, shipping_pb2.ExecuteResponse, clock
        )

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

    async def GetTrail(self, request: shipping_pb2.GetTrailRequest, context: Context) -> shipping_pb2.GetTrailResponse:
        return shipping_pb2.GetTrailResponse(
            trail=trail_to_proto(await self._application.get_trail(request.transaction_id))
        )

    async def ExecuteBatch(
        self, request: shipping_pb2.ExecuteBatchRequest, context: Context
    ) -> shipping_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, shipping_pb2.Result)
        return shipping_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[shipping_pb2.ExecuteRequest], context: Context) -> Any:
        return self._command_stream.serve(requests, context)

    async def _execute(self, command: shipping_pb2.Command, options: CommandOptions) -> shipping_pb2.Result:
        key = command.context
        if key.step != BOOK_SHIPMENT:
            raise InvalidRequestError(f"step must be {BOOK_SHIPMENT} for every shipping command")
        match command.WhichOneof("command"), key.operation:
            case "book", participant_pb2.OPERATION_DO:
                book = command.book
                address, parcels = _address_from_proto(book.address), book.parcels or 1
                result = await self._application.book(key.transaction_id, address, parcels, options)
                return to_message(shipping_pb2.Result, booked=result)
            case "confirm", participant_pb2.OPERATION_CONFIRM:
                result = await self._application.confirm(key.transaction_id, options)
                return to_message(shipping_pb2.Result, confirmed=result)
            case "cancel", participant_pb2.OPERATION_UNDO:
                result = await self._application.cancel(key.transaction_id, options)
                return to_message(shipping_pb2.Result, cancelled=result)
            case _:
                raise InvalidRequestError("command must be book (do), confirm (confirm) or cancel (undo)")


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
