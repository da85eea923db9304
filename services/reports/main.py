"""The entry point of the reports service: sales by day, and the best-selling products."""

from reports.api import router
from reports.grpc import ReportsServicer
from reports.service import service
from shop.reports.v1.reports_pb2_grpc import add_ReportsServiceServicer_to_server

__all__ = ["service"]

service.app.include_router(router)
service.add_servicer(
    "shop.reports.v1.ReportsService", ReportsServicer, add_ReportsServiceServicer_to_server
)
