"""The spans of outgoing HTTP and gRPC calls, as in OpenTelemetry's semantic conventions. See ADR 27."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Self

from opentelemetry.trace import Span, StatusCode
from opentelemetry.util.types import Attributes

from dockyard.errors import DockyardError
from dockyard.request.sent_requests import is_in_outside_call
from dockyard.telemetry import names
from dockyard.telemetry.instrumentations import suppress_instrumentation
from dockyard.telemetry.tracing import start_outgoing_span, use_span


class ClientSpanRecorder:
    """A recorder of one span for each attempt of a call. Enter it for the whole call.

    A call that fails before its first attempt, for example at an open circuit breaker, gets one span too.

    Attributes:
        attempt_count: The number of attempts that have started.
    """

    def __init__(self, name: str, attributes: Attributes) -> None:
        self.attempt_count = 0
        self._name = name
        self._attributes = attributes
        self._open: list[Span] = []
        self._failed: list[Span] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_class: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, Exception) and not self.attempt_count:
            self._start_span()

        for span in self._open:
            if isinstance(error, Exception):
                self.fail(span, _name_error(error))
            span.end()

    @contextmanager
    def attempt(self) -> Iterator[Span]:
        """Run one attempt in its own span. An exception marks that span as failed, and ends it.

        Otherwise the span ends with the call. Only then is it known whether the response's body has arrived, and
        whether a cancellation came from the call's deadline.
        """
        self.attempt_count += 1
        span = self._start_span()

        try:
            with use_span(span), suppress_instrumentation():
                yield span
        except Exception as error:
            self.fail(span, _name_error(error))
            self._open.remove(span)
            span.end()
            raise

    def fail(self, span: Span, error_type: str) -> None:
        """Mark an attempt as failed, unless it already is. It gets no message, which could quote a secret in a URL."""
        if span in self._failed:
            return

        self._failed.append(span)
        span.set_attribute(names.ERROR_TYPE, error_type)
        # In an outside call, the span of the step fails instead, once the failure is final.
        if not is_in_outside_call():
            span.set_status(StatusCode.ERROR)

    def _start_span(self) -> Span:
        span = start_outgoing_span(self._name, self._attributes)
        self._open.append(span)
        return span


def _name_error(error: BaseException) -> str:
    """Return the `error.type` of an error: its specific code, or else the class of its cause or of itself."""
    if not isinstance(error, DockyardError):
        return type(error).__name__
    if error.code == error.default_code and error.__cause__:
        return _name_error(error.__cause__)
    return error.code
