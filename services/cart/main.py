"""The entry point of the cart service, which adds its APIs."""

import cart.problems  # noqa: F401  (imported to register)
from cart.api import router
from cart.grpc import CartServicer
from cart.service import service
from shop.cart.v1.cart_pb2_grpc import add_CartServiceServicer_to_server

__all__ = ["service"]

service.app.include_router(router)
service.add_servicer("shop.cart.v1.CartService", CartServicer, add_CartServiceServicer_to_server)
