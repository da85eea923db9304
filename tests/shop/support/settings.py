"""The settings of the services under test, and the coordination modes that the tests use."""

from shop.coordination_modes import DEVELOPMENT_MODES, CoordinationMode

MAX_UNFINISHED_ORDERS = 5
MAX_FAILED_ORDERS_PER_HOUR = 10

SETTINGS = {
    "DOCKYARD_ORDER_MAX_UNFINISHED_ORDERS": MAX_UNFINISHED_ORDERS,
    "DOCKYARD_ORDER_MAX_FAILED_ORDERS_PER_HOUR": MAX_FAILED_ORDERS_PER_HOUR,
    # A busy machine could exceed the defaults of these timeouts.
    "DOCKYARD_ORDER_AUDIT_TRAIL_TIMEOUT_SECONDS": 10,
    "DOCKYARD_ORDER_CHOREOGRAPHY_DEADLINE_SECONDS": 120,
    "DOCKYARD_ORDER_ORDER_LATENCY_TARGET_SECONDS": 60,
    "DOCKYARD_ORDER_READ_YOUR_WRITES_TIMEOUT_SECONDS": 30,
    "DOCKYARD_STOREFRONT_READ_TIMEOUT_SECONDS": 60,
    # Polling would hide a webhook that does not arrive.
    "DOCKYARD_PAYMENT_CONFIRMATION_POLL_SECONDS": 3600,
}

# The modes that keep the checkout's contract.
MODES = [mode.value for mode in CoordinationMode if mode in DEVELOPMENT_MODES]
# The modes in which an order can wait for its customer.
WAITING_MODES = [mode for mode in MODES if mode in {"orchestrated", "choreographed"}]
