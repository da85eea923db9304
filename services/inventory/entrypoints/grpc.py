"""The gRPC API of the inventory service: the REST operations, plus command batches from checkout coordinators."""

from collections.abc import Sequence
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
from inventory.application import InventoryApplicationService
from inventory.domain import DeductionLine, new_product
from shop.actions import DEDUCT_STOCK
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
        self.participant = ParticipantServicer(self._execute, application.get_trail, clock)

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

    async def _execute(self, command: participant_pb2.Command, options: CommandOptions) -> bytes:
        if {command.action, command.step} != {DEDUCT_STOCK.name}:
            raise InvalidRequestError(f"action and step must be {DEDUCT_STOCK.name}")
        match command.operation:
            case participant_pb2.OPERATION_DO:
                request = decode_request(DEDUCT_STOCK, command.request)
                result = await self._application.deduct(
                    command.transaction_id, _lines_from_proto(request.lines), options
                )
                return inventory_pb2.StockDeducted(lines=_lines_to_proto(result.lines)).SerializeToString()
            case participant_pb2.OPERATION_CONFIRM:
                await self._application.confirm(command.transaction_id, options)
            case _:
                await self._application.restock(command.transaction_id, options)
        return b""


def _validate_key(key: str) -> str:
    return IDEMPOTENCY_KEY.check("idempotency_key", key)


def _lines_from_proto(lines: Sequence[kernel_pb2.Line]) -> list[DeductionLine]:
    return [DeductionLine(line.sku, line.quantity) for line in lines]


def _lines_to_proto(lines: Sequence[DeductionLine]) -> list[kernel_pb2.Line]:
    return [kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in lines]
