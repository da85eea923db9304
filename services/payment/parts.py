"""The optional parts of the payment service. Importing a module registers its handlers."""

import payment.choreography  # noqa: F401
