"""The names of the shop's services, grouped by role. `dockyard.toml` has their ports and peers."""

# In the order in which a choreographed checkout visits them.
PARTICIPANTS = ("inventory", "payment", "shipping")
# The services that publish and consume events.
MESSAGING_SERVICES = ("order", *PARTICIPANTS)
# Each service comes after the services that it sends commands to.
SERVICE_NAMES = ("psp", *PARTICIPANTS, "order")
