"""The staff page's chart of the sales, from the reports service."""

import asyncio
from collections import defaultdict
from datetime import date, timedelta
from typing import Any

from fastapi import Request

from storefront.backend import Api
from storefront.service import service

DAYS = 30

reports = Api("reports")


async def load_sales(request: Request) -> Any:
    """Return the best sellers, and each currency's days with sales. A day's `column` is its place in the chart."""
    last_day = service.context.clock.now().date()
    first_day = last_day - timedelta(DAYS - 1)
    period = {"first_day": first_day.isoformat(), "last_day": last_day.isoformat()}

    daily, best = await asyncio.gather(
        reports.get(request, "/v1/reports/daily-sales", **period),
        reports.get(request, "/v1/reports/best-sellers", **period),
    )

    charts = defaultdict(list)
    for sales in daily["days"]:
        column = (date.fromisoformat(sales["day"]) - first_day).days
        charts[sales["revenue"]["currency"]].append({**sales, "column": column})

    return {**period, "days": DAYS, "charts": charts, "best_sellers": best["products"]}
