"""The spans of OpenTelemetry's instrumentation of asyncpg, without parameter values.

The instrumentation omits a statement's parameters. But it records the text of an error, in which PostgreSQL and asyncpg
quote them: `Key (email)=(ada@example.com) already exists`. It has no option against that.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.trace import Span, Tracer

from dockyard.telemetry import names
from dockyard.telemetry.tracing import has_trace, use_span

ASYNCPG_INSTRUMENTATION = "opentelemetry.instrumentation.asyncpg"


class SqlSafeTracerProvider(TracerProvider):
    """The SDK's tracer provider, with a tracer of its own for the instrumentation of asyncpg."""

    def get_tracer(self, instrumenting_module_name: str, *args: Any, **kwargs: Any) -> Tracer:
        """Return the tracer for a module."""
        tracer = super().get_tracer(instrumenting_module_name, *args, **kwargs)
        is_for_sql = instrumenting_module_name == ASYNCPG_INSTRUMENTATION
        return _SqlTracer(tracer) if is_for_sql else tracer


class _SqlTracer(Tracer):
    """A tracer that records only the class of an error, and never starts a trace for a single statement."""

    def __init__(self, tracer: Tracer) -> None:
        self._tracer = tracer

    def start_span(self, name: str, *args: Any, **kwargs: Any) -> Span:
        if not has_trace():
            return trace.INVALID_SPAN
        return self._tracer.start_span(name, *args, **kwargs)

    @contextmanager
    def start_as_current_span(self, name: str, *args: Any, **kwargs: Any) -> Iterator[Span]:  # type: ignore[override]
        span = self.start_span(name, *args, **kwargs)
        try:
            with use_span(span):
                yield span
        except Exception as error:
            span.set_attribute(names.ERROR_TYPE, type(error).__name__)
            raise
        finally:
            span.end()
