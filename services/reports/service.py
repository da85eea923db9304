"""The reports service."""

from pathlib import Path

from dockyard import Service
from reports.models import Base
from shop.request_limits import APP_OPTIONS, JSON_LIMITS

MIGRATIONS = Path(__file__).parent / "migrations"

service = Service(
    "reports",
    metadata=Base.metadata,
    migrations=MIGRATIONS,
    description="Sales by day, and the best-selling products.",
    app_options=APP_OPTIONS,
    json_limits=JSON_LIMITS,
)
