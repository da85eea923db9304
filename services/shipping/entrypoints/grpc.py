"""The shipping service over gRPC: the same operations as REST, and batches for coordinators."""

from collections.abc import AsyncIterator
from typing import Any

import grpc

from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from dockyard_contracts.shipping.v1 import shipping_pb2, shipping_pb2_grpc
from libs.edge.page_tokens import page_size
from libs.kernel.errors import Invalid
from libs.kernel.fields import check
from libs.participant.command_stream import CommandStream
from libs.participant.terms import Terms
from libs.participant.trail_schema import trail_message
from libs.participant.wire import execute_batch
from libs.runtime.clock import Clock
from libs.runtime.messages import message_of
from services.shipping.application import Application
from services.shipping.domain import Address, Service, Status
from services.shipping.handlers import BOOK_SHIPMENT
from services.shipping.ports import Shipment

Context = grpc.aio.ServicerContext[Any, Any]


class ShippingServicer(shipping_pb2_grpc.ShippingServiceServicer):
    """Translates messages to and from the application."""

    def __init__(self, application: Application, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._commands = CommandStream(self._execute, shipping_pb2.Result, shipping_pb2.ExecuteResponse, clock)

    async def CreateCarrier(
        self, request: shipping_pb2.CreateCarrierRequest, context: Context
    ) -> shipping_pb2.CreateCarrierResponse:
        carrier = request.carrier
        services = [Service(carrier.carrier_id, one.zone, one.parcels_per_day) for one in carrier.zones]
        await self._application.create_carrier(
            _key(request.idempotency_key), carrier.carrier_id, carrier.name, services
        )
        return shipping_pb2.CreateCarrierResponse(carrier=carrier)

    async def ListCarriers(
        self, request: shipping_pb2.ListCarriersRequest, context: Context
    ) -> shipping_pb2.ListCarriersResponse:
        limit = page_size(request.page_size)
        found, following = await self._application.carriers(request.page_token, limit)
        carriers = [
            message_of(shipping_pb2.Carrier, carrier_id=carrier_id, name=name, zones=services)
            for carrier_id, name, services in found
        ]
        return shipping_pb2.ListCarriersResponse(carriers=carriers, next_page_token=following)

    async def GetShipment(
        self, request: shipping_pb2.GetShipmentRequest, context: Context
    ) -> shipping_pb2.GetShipmentResponse:
        shipment = await self._application.shipment(request.shipment_id)
        return shipping_pb2.GetShipmentResponse(shipment=_shipment(shipment))

    async def BookShipment(
        self, request: shipping_pb2.BookShipmentRequest, context: Context
    ) -> shipping_pb2.BookShipmentResponse:
        done = await self._application.book(request.transaction_id, _address(request.address), request.parcels or 1)
        return message_of(shipping_pb2.BookShipmentResponse, booked=done)

    async def CancelBooking(
        self, request: shipping_pb2.CancelBookingRequest, context: Context
    ) -> shipping_pb2.CancelBookingResponse:
        done = await self._application.cancel(request.transaction_id)
        return message_of(shipping_pb2.CancelBookingResponse, cancelled=done)

    async def DispatchShipment(
        self, request: shipping_pb2.DispatchShipmentRequest, context: Context
    ) -> shipping_pb2.DispatchShipmentResponse:
        shipment = await self._application.dispatch(_key(request.idempotency_key), request.shipment_id)
        return shipping_pb2.DispatchShipmentResponse(shipment=_shipment(shipment))

    async def GetTrail(self, request: shipping_pb2.GetTrailRequest, context: Context) -> shipping_pb2.GetTrailResponse:
        return shipping_pb2.GetTrailResponse(trail=trail_message(await self._application.trail(request.transaction_id)))

    async def ExecuteBatch(
        self, request: shipping_pb2.ExecuteBatchRequest, context: Context
    ) -> shipping_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, shipping_pb2.Result)
        return shipping_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[shipping_pb2.ExecuteRequest], context: Context) -> Any:
        return self._commands.serve(requests, context)

    async def _execute(self, command: shipping_pb2.Command, terms: Terms) -> shipping_pb2.Result:
        key = command.context
        if key.step != BOOK_SHIPMENT:
            raise Invalid(f"the step of a booking, of its confirmation and of its undo is {BOOK_SHIPMENT}")
        match command.WhichOneof("command"), key.operation:
            case "book", participant_pb2.OPERATION_DO:
                book = command.book
                address, parcels = _address(book.address), book.parcels or 1
                done = await self._application.book(key.transaction_id, address, parcels, terms)
                return message_of(shipping_pb2.Result, booked=done)
            case "confirm", participant_pb2.OPERATION_CONFIRM:
                done = await self._application.confirm(key.transaction_id, terms)
                return message_of(shipping_pb2.Result, confirmed=done)
            case "cancel", participant_pb2.OPERATION_UNDO:
                done = await self._application.cancel(key.transaction_id, terms)
                return message_of(shipping_pb2.Result, cancelled=done)
            case _:
                raise Invalid("a command is book to do, confirm to confirm, or cancel to undo")


def _key(key: str) -> str:
    return check("idempotency_key", key)


def _address(message: kernel_pb2.Address) -> Address:
    return Address(message.name, message.street, message.city, message.postcode, message.zone)


def _shipment(shipment: Shipment) -> shipping_pb2.Shipment:
    place, status = shipment.place, Status.BOOKED if shipment.status is Status.HELD else shipment.status
    # The contract has no word of its own for a place that is only held; of those it has, "its order is not confirmed".
    return message_of(
        shipping_pb2.Shipment,
        shipment,
        carrier_id=place.carrier_id,
        zone=place.zone,
        ship_date=place.ship_date.isoformat(),
        status=status,
    )
