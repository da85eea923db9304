"""The names of the shop's services, grouped by role. `dockyard.toml` has their ports and peers."""

from shop.checkout import PARTICIPANTS

__all__ = [
    "API_SERVICES",
    "CHECKOUT_SERVICES",
    "MESSAGING_SERVICES",
    "PARTICIPANTS",
    "SERVICE_NAMES",
]

# The services that publish and consume the events of orders.
MESSAGING_SERVICES = ("order", *PARTICIPANTS)
# The services that an order passes through. Each one comes after the services that it sends commands to.
CHECKOUT_SERVICES = ("psp", *PARTICIPANTS, "order")
# All but the web pages.
API_SERVICES = (
    *CHECKOUT_SERVICES,
    "cart",
    "reports",
)
SERVICE_NAMES = (
    *API_SERVICES,
    "storefront",
)
