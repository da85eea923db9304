"""The reads of the reports service, which its REST and gRPC APIs share."""

from dataclasses import dataclass
from datetime import date, timedelta

from sqlalchemy import func, select

from dockyard import InvalidRequestError
from dockyard.http import ResponseBody
from reports.models import DailySales, ProductSales
from reports.projection import sales
from reports.service import service
from shop.fields import invalid_field_error
from shop.positions import invalid_position_error, parse_position
from shop.schemas import MoneyOut

DEFAULT_DAYS = 30
MAX_DAYS = 366
DEFAULT_PRODUCTS = 10
MAX_PRODUCTS = 100


class DailySalesOut(ResponseBody):
    day: date
    orders: int
    revenue: MoneyOut


class BestSellerOut(ResponseBody):
    sku: str
    units: int
    revenue: MoneyOut


@dataclass(frozen=True, slots=True)
class Period:
    """A range of UTC days that includes both ends."""

    first_day: date
    last_day: date


def parse_day(text: str) -> date:
    """Return the day that a client has named. Raises `ValueError` with the requirement."""
    try:
        return date.strptime(text, "%Y-%m-%d")
    except ValueError:
        raise ValueError("must be a date such as 2026-01-31") from None


def resolve_period(first_day: date | None, last_day: date | None) -> Period:
    """Fill in the ends that a client has left out. Raises `InvalidRequestError` for an empty or too long range."""
    last_day = last_day or service.context.clock.now().date()
    first_day = first_day or last_day - min(timedelta(DEFAULT_DAYS - 1), last_day - date.min)

    if not 0 <= (last_day - first_day).days < MAX_DAYS:
        requirement = f"must be {last_day} (`last_day`), or at most {MAX_DAYS - 1} days before it"
        raise invalid_field_error("first_day", requirement)
    return Period(first_day, last_day)


async def list_daily_sales(period: Period, after: str) -> list[DailySalesOut]:
    query = (
        select(DailySales)
        .where(DailySales.day.between(period.first_day, period.last_day), DailySales.orders > 0)
        .order_by(DailySales.day, DailySales.currency)
    )

    await _catch_up(after)
    async with service.session() as session:
        rows = await session.scalars(query)

    return [
        DailySalesOut(
            day=row.day,
            orders=row.orders,
            revenue=MoneyOut(minor_units=int(row.revenue_minor), currency=row.currency),
        )
        for row in rows
    ]


async def list_best_sellers(period: Period, limit: int, after: str) -> list[BestSellerOut]:
    units = func.sum(ProductSales.units)
    query = (
        select(ProductSales.sku, ProductSales.currency, units, func.sum(ProductSales.revenue_minor))
        .where(ProductSales.day.between(period.first_day, period.last_day), ProductSales.units > 0)
        .group_by(ProductSales.sku, ProductSales.currency)
        .order_by(units.desc(), ProductSales.sku, ProductSales.currency)
        .limit(limit)
    )

    await _catch_up(after)
    async with service.session() as session:
        rows = await session.execute(query)

    return [
        BestSellerOut(
            sku=sku, units=int(sold), revenue=MoneyOut(minor_units=int(revenue), currency=currency)
        )
        for sku, currency, sold, revenue in rows
    ]


async def _catch_up(after: str) -> None:
    """Wait for the order service's write that the client names. Other queries go on while that service is down."""
    position = parse_position(after)
    try:
        await sales.catch_up(position)
    except InvalidRequestError:
        raise invalid_position_error(after) from None
