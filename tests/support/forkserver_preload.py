"""The module that the forkserver imports last, to do once what every forked service would otherwise repeat."""

import gc
from importlib import import_module

from fastapi.routing import iter_route_contexts

from shop.service_names import SERVICE_NAMES

# FastAPI builds the routes of included routers when they are first listed, which is a third of a service's start.
for name in SERVICE_NAMES:
    service = import_module(f"{name}.main").service
    list(iter_route_contexts([*service.app.routes, *service.admin_app.routes]))

# Otherwise a garbage collection in a forked child would touch every shared memory page and cause it to be copied.
gc.collect()
gc.freeze()
