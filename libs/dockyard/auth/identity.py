"""Access to the caller of the current request, and the scopes of the framework's admin API."""

from dockyard.errors import UnauthenticatedError
from dockyard.request.caller import Caller
from dockyard.request.metadata import current_request

__all__ = [
    "OPERATOR",
    "OPERATOR_EVENTS",
    "OPERATOR_READ",
    "Caller",
    "current_caller",
    "is_restricted_operator",
]

OPERATOR = "operator"
"""The scope of the whole admin API, including actions that change a transaction."""
OPERATOR_READ = "operator:read"
"""The scope of the admin API's queries."""
OPERATOR_EVENTS = "operator:events"
"""The scope for reading the events and states of aggregates, results, signals and the messages of aborts.

They may contain personal data.
"""


def current_caller() -> Caller:
    """Return the caller of the route or gRPC method that is running.

    A command's handler also sees it. Saga steps and subscribers run outside the request, so pass them the subject.

    Raises:
        UnauthenticatedError: If the route or method allows anonymous calls, or no request is being handled.
    """
    caller = current_request().caller
    if caller is None:
        raise UnauthenticatedError("this operation needs an authenticated caller")
    return caller


def is_restricted_operator() -> bool:
    """Return whether the caller may query the admin API, but not see what the service's users have written."""
    caller = current_request().caller
    if caller is None:
        return False
    return caller.has_scope(OPERATOR_READ) and not caller.has_scope(OPERATOR_EVENTS)
