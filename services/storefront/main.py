"""The entry point of the storefront, a backend for the front end: it has no business rules and stores nothing."""

from fastapi.exceptions import RequestValidationError
from starlette.exceptions import HTTPException

from dockyard import DockyardError
from dockyard.http import BrowserSecurityMiddleware
from storefront import checkout, my_orders, pages, shopping, sign_in, staff
from storefront.service import service
from storefront.session import STAFF_PATH

__all__ = ["service"]

for module in (shopping, checkout, my_orders, staff, sign_in, pages):
    service.app.include_router(module.router, include_in_schema=False)
service.app.include_router(sign_in.router, prefix=STAFF_PATH, include_in_schema=False)

for error_class in (DockyardError, HTTPException, RequestValidationError):
    service.app.add_exception_handler(error_class, pages.show_error)

# A strict content security policy, and the defence against forged requests (CSRF).
service.app.add_middleware(BrowserSecurityMiddleware)
