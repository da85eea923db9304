"""An OpenTelemetry span collector for tests, built on the OTLP receiver that `dockyard up` runs."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dockyard_cli.traces.otlp_receiver import run_receiver
from dockyard_cli.traces.spans import Span
from dockyard_cli.traces.store import SpanStore
from dockyard_cli.traces.trace_tree import load_trace


@dataclass(frozen=True, slots=True)
class LocalTraceCollector:
    """A handle to a test OTLP collector, with its endpoint and the spans that it has received so far.

    Each process exports on its own timer, so a span of one process implies nothing about those of another. Make all
    assertions on a trace inside `tests.support.waiting.eventually`.
    """

    endpoint: str
    requests: SpanStore

    def spans(self, trace_id: str) -> list[Span]:
        """Return the spans of a trace that have arrived, parents first."""
        return [row.span for row in load_trace(self.requests, trace_id).rows]


@contextmanager
def collecting() -> Iterator[LocalTraceCollector]:
    """Run a test OpenTelemetry span collector for the duration of a `with` block, and yield a handle to it."""
    with tempfile.TemporaryDirectory(prefix="dockyard-traces-") as directory:
        requests = SpanStore(Path(directory))
        with run_receiver(requests) as endpoint:
            yield LocalTraceCollector(endpoint, requests)
