"""The rendering of pages, the error page and the static files."""

from collections import Counter
from collections.abc import Iterable
from datetime import datetime
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import jinja2
from fastapi import APIRouter, Request, Response, Security
from fastapi.responses import FileResponse, HTMLResponse, RedirectResponse
from starlette.exceptions import HTTPException

from dockyard import (
    DockyardError,
    InvalidRequestError,
    NotFoundError,
    UnauthenticatedError,
    UnavailableError,
    anonymous,
)
from shop.money import Money
from storefront.notices import Notice, describe
from storefront.service import service
from storefront.session import find_caller, get_area, get_root_path

STATIC_FILES = {path.name: path for path in Path(__file__).with_name("static").glob("*.*")}

router = APIRouter(dependencies=[Security(anonymous)])


def format_money(money: Any, quantity: int = 1) -> str:
    return str(Money(money["minor_units"] * quantity, money["currency"]))


def format_total(lines: Iterable[Any]) -> str:
    """Add up the prices of a cart's lines, for display. The order service calculates what is charged."""
    totals = Counter[str]()
    for line in lines:
        if not line["product"]:
            return "Not known at present"
        price = line["product"]["price"]
        totals[price["currency"]] += price["minor_units"] * line["quantity"]

    return " + ".join(str(Money(total, currency)) for currency, total in totals.items())


# With `autoescape`, whatever a user has typed stays text.
templates = jinja2.Environment(
    loader=jinja2.PackageLoader("storefront"),
    autoescape=True,
    undefined=jinja2.StrictUndefined,
    trim_blocks=True,
    lstrip_blocks=True,
)
templates.filters |= {
    "money": format_money,
    "total": format_total,
    "time": lambda text, form: datetime.fromisoformat(text).strftime(form),
    "picture": lambda sku: f"{sku}.svg" if f"{sku}.svg" in STATIC_FILES else "parcel.svg",
}


async def render(
    request: Request, template: str, notice: Notice | None = None, **values: Any
) -> HTMLResponse:
    """Render a page. A notice is shown above it, and decides its status."""
    try:
        caller = await find_caller(request)
    except UnavailableError:
        caller = None

    common = {
        "root": get_root_path(request),
        "area": get_area(request),
        "here": _link_to(request),
        "caller": caller,
        "notice": notice,
        "is_development": service.settings.is_development,
    }
    html = templates.get_template(template).render(common | values)

    response = HTMLResponse(html, notice.status if notice else 200)
    if notice and notice.retry_after_seconds:
        response.headers["Retry-After"] = str(notice.retry_after_seconds)
    return response


def redirect(request: Request, path: str) -> RedirectResponse:
    """Answer a POST with a redirect, so that a reload does not send the form again."""
    return RedirectResponse(get_root_path(request) + path, 303)


async def show_error(request: Request, error: Exception) -> Response:
    """Show an error that no route has handled. If a retry may help, the page has the submitted form again."""
    is_write = request.method == "POST"
    if isinstance(error, UnauthenticatedError) and not is_write:
        query = urlencode({"next": _link_to(request)})
        return redirect(request, f"{get_area(request)}/sign-in?{query}")

    if not isinstance(error, DockyardError):
        is_unknown = isinstance(error, HTTPException) and error.status_code in {404, 405}
        error_class = NotFoundError if is_unknown else InvalidRequestError
        error = error_class("this link or form has a value that cannot be used")

    notice = describe(error)
    form = await request.form() if is_write and notice.can_retry else None
    return await render(request, "error.html", notice, form=form)


@router.get("/static/{name}")
async def get_static_file(name: str) -> Response:
    if name not in STATIC_FILES:
        raise NotFoundError("there is no such file")
    return FileResponse(STATIC_FILES[name], headers={"Cache-Control": "max-age=300"})


def _link_to(request: Request) -> str:
    return f"{request.url.path}?{request.url.query}".removesuffix("?")
