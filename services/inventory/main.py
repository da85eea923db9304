"""The entry point of the inventory service: products, their prices and their stock."""

import inventory.parts
import inventory.tuning  # noqa: F401  (imported to register)
from inventory import api
from inventory.grpc import InventoryServicer
from inventory.service import service
from shop.inventory.v1.inventory_pb2_grpc import add_InventoryServiceServicer_to_server
from shop.topics import CATALOGUE

__all__ = ["service"]

service.app.include_router(api.router)
service.add_servicer(
    "shop.inventory.v1.InventoryService", InventoryServicer, add_InventoryServiceServicer_to_server
)
service.publishes(CATALOGUE)
# An erasure calls every participant, because a checkout's events may have carried the address through it.
service.erasure()
