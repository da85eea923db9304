"""The gRPC API of the inventory service: the REST operations, plus command batches from checkout coordinators."""

from collections.abc import AsyncIterator, Sequence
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
from inventory.application import InventoryApplicationService
from inventory.domain import DeductionLine, new_product
from inventory.handlers import DEDUCT_STOCK
from shop.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from shop.kernel.v1 import kernel_pb2
from shop.money import Money

PAGE_SIZE_MAX = 1000
DEFAULT_PAGE_SIZE = 100
PRODUCTS_MAX = 1000

Context = grpc.aio.ServicerContext[Any, Any]


class InventoryServicer(inventory_pb2_grpc.InventoryServiceServicer):
    """The gRPC servicer that maps protobuf requests to the inventory use cases."""

    def __init__(self, application: InventoryApplicationService, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._command_stream = CommandStreamHandler(
            self._execute, inventory_pb2.Result, inventory_pb2.ExecuteResponse, clock
        )

    async def CreateProducts(
        self, request: inventory_pb2.CreateProductsRequest, context: Context
    ) -> inventory_pb2.CreateProductsResponse:
        if not 1 <= len(request.products) <= PRODUCTS_MAX:
            raise InvalidRequestError(f"a request must have 1 to {PRODUCTS_MAX} products, not {len(request.products)}")
        requested = [
            new_product(item.sku, item.name, Money(item.price.minor_units, item.price.currency), item.on_hand)
            for item in request.products
        ]
        products = await self._application.create_products(_validate_key(request.idempotency_key), requested)
        return to_message(inventory_pb2.CreateProductsResponse, products=products)

    async def GetProduct(
        self, request: inventory_pb2.GetProductRequest, context: Context
    ) -> inventory_pb2.GetProductResponse:
        return to_message(inventory_pb2.GetProductResponse, product=await self._application.get_product(request.sku))

    async def ListProducts(
        self, request: inventory_pb2.ListProductsRequest, context: Context
    ) -> inventory_pb2.ListProductsResponse:
        if request.skus:
            return to_message(
                inventory_pb2.ListProductsResponse, products=await self._application.get_products(request.skus)
            )
        limit = resolve_page_size(request.page_size, DEFAULT_PAGE_SIZE, PAGE_SIZE_MAX)
        products, next_page_token = await self._application.list_products(request.page_token, limit)
        return to_message(inventory_pb2.ListProductsResponse, products=products, next_page_token=next_page_token)

    async def ReceiveStock(
        self, request: inventory_pb2.ReceiveStockRequest, context: Context
    ) -> inventory_pb2.ReceiveStockResponse:
        product = await self._application.receive_stock(
            _validate_key(request.idempotency_key), request.sku, request.quantity
        )
        return to_message(inventory_pb2.ReceiveStockResponse, product=product)

    async def DeductStock(
        self, request: inventory_pb2.DeductStockRequest, context: Context
    ) -> inventory_pb2.DeductStockResponse:
        result = await self._application.deduct(request.transaction_id, _lines_from_proto(request.lines))
        return to_message(inventory_pb2.DeductStockResponse, deducted=result)

    async def Restock(self, request: inventory_pb2.RestockRequest, context: Context) -> inventory_pb2.RestockResponse:
        result = await self._application.restock(request.transaction_id)
        return to_message(inventory_pb2.RestockResponse, restocked=result)

    async def GetTrail(
        self, request: inventory_pb2.GetTrailRequest, context: Context
    ) -> inventory_pb2.GetTrailResponse:
        return inventory_pb2.GetTrailResponse(
            trail=trail_to_proto(await self._application.get_trail(request.transaction_id))
        )

    async def ExecuteBatch(
        self, request: inventory_pb2.ExecuteBatchRequest, context: Context
    ) -> inventory_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, inventory_pb2.Result)
        return inventory_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[inventory_pb2.ExecuteRequest], context: Context) -> Any:
        return self._command_stream.serve(requests, context)

    async def _execute(self, command: inventory_pb2.Command, options: CommandOptions) -> inventory_pb2.Result:
        key = command.context
        if key.step != DEDUCT_STOCK:
            raise InvalidRequestError(f"step must be {DEDUCT_STOCK} for every inventory command")
        match command.WhichOneof("command"), key.operation:
            case "deduct_stock", participant_pb2.OPERATION_DO:
                lines = _lines_from_proto(command.deduct_stock.lines)
                result = await self._application.deduct(key.transaction_id, lines, options)
                return inventory_pb2.Result(
                    stock_deducted=inventory_pb2.StockDeducted(lines=_lines_to_proto(result.lines))
                )
            case "confirm", participant_pb2.OPERATION_CONFIRM:
                result = await self._application.confirm(key.transaction_id, options)
                return inventory_pb2.Result(
                    confirmed=inventory_pb2.DeductionConfirmed(lines=_lines_to_proto(result.lines))
                )
            case "restock", participant_pb2.OPERATION_UNDO:
                result = await self._application.restock(key.transaction_id, options)
                return inventory_pb2.Result(restocked=inventory_pb2.Restocked(lines=_lines_to_proto(result.lines)))
            case _:
                raise InvalidRequestError("command must be deduct_stock (do), confirm (confirm) or restock (undo)")


def _validate_key(key: str) -> str:
    return IDEMPOTENCY_KEY.check("idempotency_key", key)


def _lines_from_proto(lines: Sequence[kernel_pb2.Line]) -> list[DeductionLine]:
    return [DeductionLine(line.sku, line.quantity) for line in lines]


def _lines_to_proto(lines: Sequence[DeductionLine]) -> list[kernel_pb2.Line]:
    return [kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in lines]
