"""A load client that places orders through the order service's gRPC API."""

from typing import TYPE_CHECKING

import grpc

from dockyard.clock import Clock
from dockyard.errors import InDoubtError, OverloadedError, RequestInProgressError, UnavailableError
from dockyard.grpc.errors import from_rpc_error
from lab.load.closed_loop import (
    PREFER_WAIT_SECONDS,
    RETRY_DELAY_SECONDS,
    FinishedOrderResult,
    OrderTimeoutError,
    RetryWindow,
    get_wait_seconds,
    has_timed_out,
    outage_error,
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
    stub: "order_pb2_grpc.OrderServiceAsyncStub", order: GeneratedOrder, clock: Clock
) -> FinishedOrderResult:
    """Place an order over gRPC and wait for its final status, retrying with the same idempotency key.

    Raises:
        OrderTimeoutError: If the order is still pending after its timeout.
        DockyardError: If an error cannot be retried, or no attempt succeeds for `OUTAGE_SECONDS_MAX`.
    """
    request, metadata = _build_request(order), (("authorization", f"Bearer {order.token}"),)
    started_at, window = clock.monotonic(), RetryWindow(clock)
    for attempt in window.attempts():
        try:
            response = await stub.PlaceOrder(request, metadata=metadata, timeout=PREFER_WAIT_SECONDS + 5)
        except grpc.aio.AioRpcError as rpc_error:
            error = from_rpc_error(rpc_error)
            if not isinstance(error, RETRYABLE_ERRORS):
                raise error from rpc_error
            await clock.sleep(RETRY_DELAY_SECONDS)
            continue
        status = STATUS_NAMES.get(response.order.status, "unknown")
        elapsed = clock.monotonic() - started_at
        if status != "pending":
            return FinishedOrderResult(order, response.order.order_id, status, response.order.reason, elapsed, attempt)
        if has_timed_out(order, elapsed):
            raise OrderTimeoutError(response.order.order_id, elapsed)
        window.restart()
    raise outage_error()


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
