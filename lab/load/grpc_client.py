"""A load client that places orders through the order service's gRPC API."""

from typing import TYPE_CHECKING

import grpc

from dockyard.clock import Clock
from dockyard.errors import InDoubtError, OverloadedError, RequestInProgressError, UnavailableError
from dockyard.grpc.errors import from_rpc_error
from lab.load.closed_loop import (
    PREFER_WAIT_SECONDS,
    FinishedOrderResult,
    OrderResponseBody,
    get_wait_seconds,
    send_until_finished,
)
from lab.load.order_generator import GeneratedOrder
from shop.kernel.v1 import kernel_pb2
from shop.order.v1 import order_pb2

if TYPE_CHECKING:
    from shop.order.v1 import order_pb2_grpc

STATUS_NAMES = {
    order_pb2.ORDER_STATUS_PENDING: "pending",
    order_pb2.ORDER_STATUS_CONFIRMED: "confirmed",
    order_pb2.ORDER_STATUS_SHIPPED: "shipped",
    order_pb2.ORDER_STATUS_REJECTED: "rejected",
    order_pb2.ORDER_STATUS_CANCELLED: "cancelled",
}

# After these errors, the client retries with the same idempotency key.
RETRYABLE_ERRORS = (UnavailableError, OverloadedError, InDoubtError, RequestInProgressError)


async def place_over_grpc(
    stub: order_pb2_grpc.OrderServiceAsyncStub, order: GeneratedOrder, clock: Clock
) -> FinishedOrderResult:
    """Place an order over gRPC and wait for its final status.

    Raises:
        DockyardError: If an error cannot be retried, or as `send_until_finished` does.
    """
    request = _build_request(order)
    metadata = (("authorization", f"Bearer {order.token}"),)

    async def send() -> OrderResponseBody | None:
        try:
            response = await stub.PlaceOrder(
                request, metadata=metadata, timeout=PREFER_WAIT_SECONDS + 5
            )
            placed = response.order
        except grpc.aio.AioRpcError as rpc_error:
            error = from_rpc_error(rpc_error)
            if isinstance(error, RETRYABLE_ERRORS):
                return None
            raise error from rpc_error

        status = STATUS_NAMES.get(placed.status, "unknown")
        return OrderResponseBody(placed.order_id, status, placed.reason)

    return await send_until_finished(send, order, clock)


def _build_request(order: GeneratedOrder) -> order_pb2.PlaceOrderRequest:
    body = order.body
    return order_pb2.PlaceOrderRequest(
        idempotency_key=order.key,
        lines=[kernel_pb2.Line(**line) for line in body["lines"]],
        card_token=body["card_token"],
        ship_to=kernel_pb2.Address(**body["ship_to"]),
        coordination=body["coordination"],
        wait_seconds=get_wait_seconds(order),
    )
