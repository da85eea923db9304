"""The sample catalogue and carriers that `dockyard seed` loads."""

from dataclasses import dataclass
from typing import Any

from dockyard_cli import PlatformEndpoints, RetryingHttpClient, open_client
from shop import scopes
from shop.service_names import MESSAGING_SERVICES


def _product(sku: str, name: str, cents: int, on_hand: int) -> dict[str, Any]:
    return {
        "sku": sku,
        "name": name,
        "price": {"minor_units": cents, "currency": "EUR"},
        "on_hand": on_hand,
    }


def _carrier(carrier_id: str, name: str, *countries: str) -> dict[str, Any]:
    zones = [{"zone": country, "parcels_per_day": 10_000} for country in countries]
    return {"carrier_id": carrier_id, "name": name, "zones": zones}


PRODUCTS = (
    _product("lamp", "Desk lamp", 4999, 100_000),
    _product("shade", "Linen lampshade", 1250, 100_000),
    _product("bulb", "LED bulb", 399, 100_000),
    _product("desk", "Oak desk", 34900, 5),
    _product("lantern", "Brass ship's lantern", 8900, 0),
)
# No carrier serves AQ (Antarctica), so an order to that country is compensated.
CARRIERS = (
    _carrier("harbour-express", "Harbour Express", "DE", "FR", "GB", "NL"),
    _carrier("albatross-air", "Albatross Air", "CA", "JP", "US"),
)


@dataclass(frozen=True, slots=True)
class SeedResult:
    """The result of loading the sample data: the SKUs and carrier ids that were missing and have been created."""

    products: list[str]
    carriers: list[str]


async def seed(platform: PlatformEndpoints, timeout_seconds: float) -> SeedResult:
    """Create the sample products and carriers that are missing, and wait until they can be ordered.

    Existing products and carriers are left as they are, so changed prices, stock and capacity survive.

    Args:
        platform: Provides the services' URLs and a staff token.
        timeout_seconds: How long to keep retrying services that are starting or overloaded.

    Raises:
        UnavailableError: A service was not ready in time.
        ApiResponseError: A service rejected a request.
    """
    headers = platform.auth_headers("", scopes.CATALOGUE, scopes.CARRIERS)
    async with open_client(platform.urls, timeout_seconds, headers=headers) as services:
        for name in MESSAGING_SERVICES:
            await services.get(name, "/readyz")

        products = await _create_products(services)
        carriers = await _create_carriers(services)

        # The order service fetches uncached products from inventory, so this checks the connection between them.
        await services.get("order", f"/v1/products/{PRODUCTS[0]['sku']}")
        return SeedResult(products, carriers)


async def _create_products(services: RetryingHttpClient) -> list[str]:
    skus = [product["sku"] for product in PRODUCTS]
    page = await services.get("inventory", "/v1/products", params={"sku": skus})
    existing = {product["sku"] for product in page["products"]}
    missing = [product for product in PRODUCTS if product["sku"] not in existing]

    if missing:
        await services.post("inventory", "/v1/products", {"products": missing})
    return [product["sku"] for product in missing]


async def _create_carriers(services: RetryingHttpClient) -> list[str]:
    existing = await _fetch_carrier_ids(services)
    missing = [item for item in CARRIERS if item["carrier_id"] not in existing]
    for carrier in missing:
        await services.post("shipping", "/v1/carriers", carrier)
    return [item["carrier_id"] for item in missing]


async def _fetch_carrier_ids(services: RetryingHttpClient) -> set[str]:
    ids: set[str] = set()
    token = ""
    while True:
        page = await services.get("shipping", "/v1/carriers", params={"page_token": token})
        ids.update(carrier["carrier_id"] for carrier in page["carriers"])

        token = page["next_page_token"]
        if not token:
            return ids
