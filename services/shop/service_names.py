"""The names of the services that a checkout needs, grouped by role. `dockyard.toml` has their ports and peers."""

from shop.checkout_steps import PARTICIPANTS

__all__ = ["MESSAGING_SERVICES", "PARTICIPANTS", "SERVICE_NAMES"]

# The services that publish and consume events.
MESSAGING_SERVICES = ("order", *PARTICIPANTS)
# Each service comes after the services that it sends commands to.
SERVICE_NAMES = ("psp", *PARTICIPANTS, "order")
