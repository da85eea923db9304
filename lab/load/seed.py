"""Test data for benchmarks, drills and the demo: 1,000 products with stock, and two shipping carriers."""

from collections.abc import Mapping
from contextlib import closing, suppress
from itertools import count
from random import Random

import msgspec

from dockyard.clock import Clock
from dockyard.errors import DockyardError, InDoubtError, UnavailableError
from lab.load.closed_loop import RETRY_DELAY_SECONDS, RETRYABLE_STATUSES, SUCCESS_STATUSES
from lab.load.http_client import HttpConnection, HttpResponse, encode_post
from lab.load.order_generator import SERVED_ZONES, SOLD_OUT_SKU, build_catalogue, build_probe_body

# Enough that no product sells out and no carrier fills up during any experiment.
INITIAL_STOCK, PARCELS_PER_DAY = 10**9, 10**6
PRODUCTS_PER_REQUEST = 250
CARRIERS = (("gull-post", "Gull Post"), ("tide-freight", "Tide Freight"))
CATALOGUE_SYNC_TIMEOUT_SECONDS = 30.0
REQUEST_TIMEOUT_SECONDS = 30.0
# Containers that have just started may still be waiting for their schema migrations.
STARTUP_TIMEOUT_SECONDS = 120.0
# The order service rejects this order as `unknown-product` until its catalogue has the last product. That product is
# sold out, so the order never deducts stock.
PROBE_ORDER = build_probe_body(SOLD_OUT_SKU)

ServiceAddresses = Mapping[str, tuple[str, int]]
"""The host and HTTP port of each service, keyed by service name."""


async def seed_platform(addresses: ServiceAddresses, clock: Clock, *, token: str, key_prefix: str) -> None:
    """Create the load test's products and carriers, and wait until the catalogue has reached the order service.

    Repeating this is safe. Existing products keep their stock. With a new `key_prefix`, their prices and the carriers'
    capacities are set again. `token` needs the scopes for the catalogue and the carriers.
    """

    async def post(service: str, path: str, body: object, key: str, wait_seconds: int = 0) -> HttpResponse:
        address, content, key = addresses[service], msgspec.json.encode(body), f"{key_prefix}-{key}"
        request = encode_post(address[0], path, content, key=key, token=token, wait_seconds=wait_seconds)
        return await send_with_retries(address, request, clock)

    zones = [{"zone": zone, "parcels_per_day": PARCELS_PER_DAY} for zone in SERVED_ZONES]
    for carrier_id, name in CARRIERS:
        await post("shipping", "/v1/carriers", {"carrier_id": carrier_id, "name": name, "zones": zones}, carrier_id)
    products = build_catalogue(Random(0), INITIAL_STOCK)  # A fixed seed gives the same catalogue every time.
    for start in range(0, len(products), PRODUCTS_PER_REQUEST):
        body = {"products": products[start : start + PRODUCTS_PER_REQUEST]}
        await post("inventory", "/v1/products", body, f"products-{start}")
    deadline, attempts = clock.monotonic() + CATALOGUE_SYNC_TIMEOUT_SECONDS, count(1)
    while b"unknown-product" in (await post("order", "/v1/orders", PROBE_ORDER, f"probe-{next(attempts)}", 10)).body:
        if clock.monotonic() >= deadline:
            raise UnavailableError(
                "the catalogue did not reach the order service: see `dockyard logs order` and `dockyard logs inventory`"
            )
        await clock.sleep(RETRY_DELAY_SECONDS)


async def send_with_retries(address: tuple[str, int], request: bytes, clock: Clock) -> HttpResponse:
    """Send an idempotent request until it succeeds, retrying for two minutes while the service is unavailable."""
    deadline = clock.monotonic() + STARTUP_TIMEOUT_SECONDS
    while clock.monotonic() < deadline:
        with suppress(UnavailableError, InDoubtError), closing(HttpConnection(*address)) as connection:
            response = await connection.send(request, REQUEST_TIMEOUT_SECONDS)
            if response.status in SUCCESS_STATUSES:
                return response
            if response.status not in RETRYABLE_STATUSES:
                raise DockyardError(f"a request failed with HTTP {response.status}: {response.body[:300]!r}")
        await clock.sleep(RETRY_DELAY_SECONDS)
    raise UnavailableError(
        f"the platform did not accept a request within {STARTUP_TIMEOUT_SECONDS:.0f} s: check it with `dockyard status`"
    )
