"""The declaration of the inventory service, on which the other modules register their handlers."""

from pathlib import Path

from dockyard import Service
from inventory.models import Base
from shop.request_limits import APP_OPTIONS, JSON_LIMITS

service = Service(
    "inventory",
    metadata=Base.metadata,
    migrations=Path(__file__).parent / "migrations",
    description="Products, their prices and their stock.",
    app_options=APP_OPTIONS,
    json_limits=JSON_LIMITS,
)
