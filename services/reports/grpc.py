"""The gRPC API of the reports service, with the same operations as its REST API."""

from datetime import date
from typing import Any

from dockyard.auth import allow_users
from dockyard.grpc import to_message
from reports import queries
from reports.queries import DEFAULT_PRODUCTS, MAX_PRODUCTS, Period
from shop.fields import invalid_field_error, nested_in
from shop.reports.v1 import reports_pb2 as pb
from shop.reports.v1.reports_pb2_grpc import ReportsServiceServicer
from shop.scopes import REPORTS


class ReportsServicer(ReportsServiceServicer):
    @allow_users(REPORTS)
    async def ListDailySales(
        self, request: pb.ListDailySalesRequest, context: Any
    ) -> pb.ListDailySalesResponse:
        rows = await queries.list_daily_sales(_parse_period(request.period), request.after)
        days = [to_message(pb.DailySales, row, day=row.day.isoformat()) for row in rows]
        return pb.ListDailySalesResponse(days=days)

    @allow_users(REPORTS)
    async def ListBestSellers(
        self, request: pb.ListBestSellersRequest, context: Any
    ) -> pb.ListBestSellersResponse:
        limit = request.limit or DEFAULT_PRODUCTS
        if not 1 <= limit <= MAX_PRODUCTS:
            raise invalid_field_error("limit", f"must be 1 to {MAX_PRODUCTS}, not {limit}")

        period = _parse_period(request.period)
        products = await queries.list_best_sellers(period, limit, request.after)
        return to_message(pb.ListBestSellersResponse, products=products)


def _parse_period(period: pb.Period) -> Period:
    with nested_in("period"):
        first_day = _parse_day("first_day", period.first_day)
        last_day = _parse_day("last_day", period.last_day)
        return queries.resolve_period(first_day, last_day)


def _parse_day(field: str, text: str) -> date | None:
    try:
        return queries.parse_day(text) if text else None
    except ValueError as error:
        raise invalid_field_error(field, str(error)) from None
