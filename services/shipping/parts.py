"""The optional parts of the shipping service. Importing a module registers its handlers."""

import shipping.choreography  # noqa: F401
