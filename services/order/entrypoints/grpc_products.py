"""The public gRPC API for reading a product's price and available stock."""

from datetime import timedelta
from typing import Any

import grpc

from dockyard.grpc.protobuf_mapping import to_message
from order.read_ports import ProductAvailabilityReader
from shop.fields import ID
from shop.order.v1 import products_pb2, products_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class ProductServicer(products_pb2_grpc.ProductServiceServicer):
    def __init__(self, availability: ProductAvailabilityReader) -> None:
        self._availability = availability

    async def GetProduct(
        self, request: products_pb2.GetProductRequest, context: Context
    ) -> products_pb2.GetProductResponse:
        view = await self._availability.get(ID.check("sku", request.sku))
        product = to_message(products_pb2.Product, view)
        response = products_pb2.GetProductResponse(product=product, stale=view.is_stale)
        if view.age_seconds is not None:
            response.age.FromTimedelta(timedelta(seconds=view.age_seconds))
        return response
