"""The inventory service over gRPC: the same operations as REST, and batches for coordinators."""

from collections.abc import AsyncIterator, Sequence
from typing import Any

import grpc

from dockyard_contracts.inventory.v1 import inventory_pb2, inventory_pb2_grpc
from dockyard_contracts.kernel.v1 import kernel_pb2
from dockyard_contracts.participant.v1 import participant_pb2
from libs.edge.page_tokens import page_size
from libs.kernel.errors import Invalid
from libs.kernel.fields import check
from libs.kernel.money import Money
from libs.participant.command_stream import CommandStream
from libs.participant.terms import Terms
from libs.participant.trail_schema import trail_message
from libs.participant.wire import execute_batch
from libs.runtime.clock import Clock
from libs.runtime.messages import message_of
from services.inventory.application import Application
from services.inventory.domain import Line, new_product
from services.inventory.handlers import DEDUCT_STOCK

PAGE_SIZE_MAX = 1000
PAGE_SIZE = 100
PRODUCTS_MAX = 1000

Context = grpc.aio.ServicerContext[Any, Any]


class InventoryServicer(inventory_pb2_grpc.InventoryServiceServicer):
    """Translates messages to and from the application."""

    def __init__(self, application: Application, clock: Clock) -> None:
        self._application = application
        self._clock = clock
        self._commands = CommandStream(self._execute, inventory_pb2.Result, inventory_pb2.ExecuteResponse, clock)

    async def CreateProducts(
        self, request: inventory_pb2.CreateProductsRequest, context: Context
    ) -> inventory_pb2.CreateProductsResponse:
        if not 1 <= len(request.products) <= PRODUCTS_MAX:
            raise Invalid(f"1 to {PRODUCTS_MAX} products at a time, not {len(request.products)}")
        wanted = [
            new_product(one.sku, one.name, Money(one.price.minor_units, one.price.currency), one.on_hand)
            for one in request.products
        ]
        products = await self._application.create(_key(request.idempotency_key), wanted)
        return message_of(inventory_pb2.CreateProductsResponse, products=products)

    async def GetProduct(
        self, request: inventory_pb2.GetProductRequest, context: Context
    ) -> inventory_pb2.GetProductResponse:
        return message_of(inventory_pb2.GetProductResponse, product=await self._application.product(request.sku))

    async def ListProducts(
        self, request: inventory_pb2.ListProductsRequest, context: Context
    ) -> inventory_pb2.ListProductsResponse:
        if request.skus:
            return message_of(inventory_pb2.ListProductsResponse, products=await self._application.named(request.skus))
        limit = page_size(request.page_size, PAGE_SIZE, PAGE_SIZE_MAX)
        products, following = await self._application.page(request.page_token, limit)
        return message_of(inventory_pb2.ListProductsResponse, products=products, next_page_token=following)

    async def ReceiveStock(
        self, request: inventory_pb2.ReceiveStockRequest, context: Context
    ) -> inventory_pb2.ReceiveStockResponse:
        product = await self._application.receive(_key(request.idempotency_key), request.sku, request.quantity)
        return message_of(inventory_pb2.ReceiveStockResponse, product=product)

    async def DeductStock(
        self, request: inventory_pb2.DeductStockRequest, context: Context
    ) -> inventory_pb2.DeductStockResponse:
        done = await self._application.deduct(request.transaction_id, _lines(request.lines))
        return message_of(inventory_pb2.DeductStockResponse, deducted=done)

    async def Restock(self, request: inventory_pb2.RestockRequest, context: Context) -> inventory_pb2.RestockResponse:
        done = await self._application.restock(request.transaction_id)
        return message_of(inventory_pb2.RestockResponse, restocked=done)

    async def GetTrail(
        self, request: inventory_pb2.GetTrailRequest, context: Context
    ) -> inventory_pb2.GetTrailResponse:
        return inventory_pb2.GetTrailResponse(
            trail=trail_message(await self._application.trail(request.transaction_id))
        )

    async def ExecuteBatch(
        self, request: inventory_pb2.ExecuteBatchRequest, context: Context
    ) -> inventory_pb2.ExecuteBatchResponse:
        results = await execute_batch(request.commands, self._execute, inventory_pb2.Result)
        return inventory_pb2.ExecuteBatchResponse(results=results, responded_at_unix_ms=self._clock.unix_ms())

    def Execute(self, requests: AsyncIterator[inventory_pb2.ExecuteRequest], context: Context) -> Any:
        return self._commands.serve(requests, context)

    async def _execute(self, command: inventory_pb2.Command, terms: Terms) -> inventory_pb2.Result:
        key = command.context
        if key.step != DEDUCT_STOCK:
            raise Invalid(f"the step of a deduction, of its confirmation and of its undo is {DEDUCT_STOCK}")
        match command.WhichOneof("command"), key.operation:
            case "deduct_stock", participant_pb2.OPERATION_DO:
                lines = _lines(command.deduct_stock.lines)
                done = await self._application.deduct(key.transaction_id, lines, terms)
                return inventory_pb2.Result(stock_deducted=inventory_pb2.StockDeducted(lines=_messages(done.lines)))
            case "confirm", participant_pb2.OPERATION_CONFIRM:
                done = await self._application.confirm(key.transaction_id, terms)
                return inventory_pb2.Result(confirmed=inventory_pb2.DeductionConfirmed(lines=_messages(done.lines)))
            case "restock", participant_pb2.OPERATION_UNDO:
                done = await self._application.restock(key.transaction_id, terms)
                return inventory_pb2.Result(restocked=inventory_pb2.Restocked(lines=_messages(done.lines)))
            case _:
                raise Invalid("a command is deduct_stock to do, confirm to confirm, or restock to undo")


def _key(key: str) -> str:
    return check("idempotency_key", key)


def _lines(lines: Sequence[kernel_pb2.Line]) -> list[Line]:
    return [Line(line.sku, line.quantity) for line in lines]


def _messages(lines: Sequence[Line]) -> list[kernel_pb2.Line]:
    return [kernel_pb2.Line(sku=line.sku, quantity=line.quantity) for line in lines]
