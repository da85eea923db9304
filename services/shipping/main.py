"""The entry point of the shipping service: carriers, their capacity and shipments."""

import shipping.parts
import shipping.tuning  # noqa: F401  (imported to register)
from shipping.api import router
from shipping.grpc import ShippingServicer
from shipping.service import service
from shop.shipping.v1.shipping_pb2_grpc import add_ShippingServiceServicer_to_server

__all__ = ["service"]

service.app.include_router(router)
service.add_servicer(
    "shop.shipping.v1.ShippingService", ShippingServicer, add_ShippingServiceServicer_to_server
)
