"""The optional parts of the storefront."""

from collections.abc import Awaitable, Callable
from typing import Any

from fastapi import Request

from shop.scopes import REPORTS
from storefront.sales import load_sales

# Further sections of the staff page: the template, the scope that it needs, and the function that loads it.
STAFF_SECTIONS: list[tuple[str, str, Callable[[Request], Awaitable[Any]]]] = [
    ("sales.html", REPORTS, load_sales),
]
