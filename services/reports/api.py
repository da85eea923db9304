"""The REST API of the reports service."""

from datetime import date
from typing import Annotated

from fastapi import APIRouter, Depends, Query, Security
from pydantic import BeforeValidator
from pydantic.json_schema import SkipJsonSchema

from dockyard import authenticate
from dockyard.http import ResponseBody, StrictJsonRoute
from reports import queries
from reports.queries import DEFAULT_PRODUCTS, MAX_PRODUCTS, BestSellerOut, DailySalesOut, Period
from shop.positions import AfterPositionHeader
from shop.scopes import REPORTS

router = APIRouter(
    prefix="/v1/reports",
    tags=["reports"],
    route_class=StrictJsonRoute,
    dependencies=[Security(authenticate, scopes=[REPORTS])],
)


# Pydantic's own parser would read a number as a Unix time.
Day = Annotated[date | SkipJsonSchema[None], BeforeValidator(queries.parse_day)]
FirstDay = Annotated[Day, Query(description="Defaults to 29 days before `last_day`.")]
LastDay = Annotated[Day, Query(description="Defaults to today, in UTC.")]


class DailySalesListOut(ResponseBody):
    days: list[DailySalesOut]


class BestSellerListOut(ResponseBody):
    products: list[BestSellerOut]


async def parse_period(first_day: FirstDay = None, last_day: LastDay = None) -> Period:
    return queries.resolve_period(first_day, last_day)


@router.get("/daily-sales")
async def list_daily_sales(
    period: Annotated[Period, Depends(parse_period)], after: AfterPositionHeader = ""
) -> DailySalesListOut:
    """List the sales of each day and currency, oldest first, for at most 366 days.

    A sale is a confirmed order that was not cancelled. It counts on the day, in UTC, on which the order was placed.
    """
    return DailySalesListOut(days=await queries.list_daily_sales(period, after))


@router.get("/best-sellers")
async def list_best_sellers(
    period: Annotated[Period, Depends(parse_period)],
    limit: Annotated[int, Query(ge=1, le=MAX_PRODUCTS)] = DEFAULT_PRODUCTS,
    after: AfterPositionHeader = "",
) -> BestSellerListOut:
    """List the products of which the most units were sold. One that was sold in two currencies appears twice."""
    return BestSellerListOut(products=await queries.list_best_sellers(period, limit, after))
