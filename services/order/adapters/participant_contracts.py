"""Mapping of saga commands to the gRPC messages of inventory, payment and shipping."""

from collections.abc import Mapping
from typing import Any

from dockyard.grpc.protobuf_mapping import to_message
from dockyard.participant.barrier import Operation
from dockyard.saga.remote_participant import ParticipantGrpcTypes
from order.saga import BookShipment, ChargeCard, DeductStock
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.payment.v1 import payment_pb2, payment_pb2_grpc
from shop.shipping.v1 import shipping_pb2, shipping_pb2_grpc


def _encode_deduct_stock(body: DeductStock) -> Mapping[str, Any]:
    lines = [kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in body.lines]
    return {"deduct_stock": inventory_pb2.DeductStock(lines=lines)}


def _encode_charge(body: ChargeCard) -> Mapping[str, Any]:
    amount = kernel_pb2.Money(minor_units=body.amount.minor_units, currency=body.amount.currency)
    return {"charge": payment_pb2.ChargeCard(account_id=body.account_id, amount=amount, card=body.card)}


def _encode_book_shipment(body: BookShipment) -> Mapping[str, Any]:
    return {"book": shipping_pb2.BookShipment(address=to_message(kernel_pb2.Address, body.address), parcels=1)}


CONTRACTS: Mapping[str, ParticipantGrpcTypes] = {
    "inventory": ParticipantGrpcTypes(
        inventory_pb2_grpc.InventoryServiceStub,
        inventory_pb2.ExecuteBatchRequest,
        inventory_pb2.ExecuteRequest,
        inventory_pb2.Command,
        inventory_pb2.GetTrailRequest,
        {
            Operation.DO: _encode_deduct_stock,
            Operation.CONFIRM: lambda _: {"confirm": inventory_pb2.ConfirmDeduction()},
            Operation.UNDO: lambda _: {"restock": inventory_pb2.RestockDeducted()},
        },
    ),
    "payment": ParticipantGrpcTypes(
        payment_pb2_grpc.PaymentServiceStub,
        payment_pb2.ExecuteBatchRequest,
        payment_pb2.ExecuteRequest,
        payment_pb2.Command,
        payment_pb2.GetTrailRequest,
        {
            Operation.DO: _encode_charge,
            Operation.CONFIRM: lambda _: {"capture": payment_pb2.CaptureCharge()},
            Operation.UNDO: lambda _: {"refund": payment_pb2.RefundCharge()},
        },
    ),
    "shipping": ParticipantGrpcTypes(
        shipping_pb2_grpc.ShippingServiceStub,
        shipping_pb2.ExecuteBatchRequest,
        shipping_pb2.ExecuteRequest,
        shipping_pb2.Command,
        shipping_pb2.GetTrailRequest,
        {
            Operation.DO: _encode_book_shipment,
            Operation.CONFIRM: lambda _: {"confirm": shipping_pb2.ConfirmBooking()},
            Operation.UNDO: lambda _: {"cancel": shipping_pb2.Cancel()},
        },
    ),
}
