"""The requests that one attempt of an outside call has made, which tell whether it may have had an effect."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from dockyard.errors import RejectedError, UnavailableError


class NotDeliveredError(UnavailableError):
    """An error with which the HTTP or gRPC client reports that no server has processed a request.

    With `service_clients_only=True`, an external function that ends with this error leaves no doubt, unless another of
    its requests may have been processed.
    """


class SentRequests:
    """The requests of a function and its tasks that a server may process, each represented by the task that made it.

    Attributes:
        tasks: Has a task once for each such request.
        is_closed: True once the function has been found to have had no effect. No request can follow.
        can_be_aborted: True if a coordinator may drop the call for as long as no request is processed.
    """

    def __init__(self) -> None:
        self.tasks: list[asyncio.Task[object] | None] = []
        self.is_closed = False
        self.can_be_aborted = False

    @property
    def are_all_rejected(self) -> bool:
        """True if each request was made by a task that has ended with `RejectedError`."""
        return all(
            task
            and task.done()
            and not task.cancelled()
            and isinstance(task.exception(), RejectedError)
            for task in self.tasks
        )


_current: ContextVar[SentRequests | None] = ContextVar("sent requests", default=None)


@contextmanager
def track_requests() -> Iterator[SentRequests]:
    """Yield the record of the requests that the block and its tasks make with the framework's clients."""
    requests = SentRequests()
    token = _current.set(requests)
    try:
        yield requests
    finally:
        _current.reset(token)


def begin_request() -> Callable[[], None]:
    """Count a request before it is sent. Call the returned function if the server has certainly not processed it.

    Raises:
        UnavailableError: In a task that has outlived a function without an effect, as `asyncio.gather` allows.
    """
    requests = _current.get()
    if requests is None:
        return lambda: None
    if requests.is_closed:
        raise UnavailableError(
            "the outside call that started this task has ended", code="deadline-exceeded"
        )

    task = asyncio.current_task()
    requests.tasks.append(task)
    return lambda: requests.tasks.remove(task)


def is_in_outside_call() -> bool:
    """Return whether the function of an external action or step is running."""
    return _current.get() is not None


def should_leave_wait_to_saga() -> bool:
    """Return whether a client must not obey `Retry-After` by itself, because an abort could not end that wait."""
    requests = _current.get()
    return requests is not None and requests.can_be_aborted and not requests.tasks
