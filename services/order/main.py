"""The order service's entry point. Importing a module registers its handlers with the service."""

from order.api import rest
from order.api.grpc import ErasureServicer, OrderServicer, ProductServicer
from order.checkout import completeness  # noqa: F401  (imported to register)
from order.service import service
from order.write import metrics, publishing, tuning  # noqa: F401  (imported to register)
from shop.order.v1.erasure_pb2_grpc import add_ErasureServiceServicer_to_server
from shop.order.v1.order_pb2_grpc import add_OrderServiceServicer_to_server
from shop.order.v1.products_pb2_grpc import add_ProductServiceServicer_to_server

__all__ = ["service"]

service.app.include_router(rest.router)
service.app.include_router(rest.product_router)
service.app.include_router(rest.erasure_router)
service.add_servicer(
    "shop.order.v1.OrderService", OrderServicer, add_OrderServiceServicer_to_server
)
service.add_servicer(
    "shop.order.v1.ProductService", ProductServicer, add_ProductServiceServicer_to_server
)
service.add_servicer(
    "shop.order.v1.ErasureService", ErasureServicer, add_ErasureServiceServicer_to_server
)
