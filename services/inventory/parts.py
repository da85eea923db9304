"""The optional parts of the inventory service. Importing a module registers its handlers."""

import inventory.choreography  # noqa: F401
from shop.topics import HAS_KAFKA

if HAS_KAFKA:
    from inventory import kafka  # noqa: F401
