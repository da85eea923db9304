"""What services tell of their traces, taken by the workbench's own receiver, and waited for until a trace is whole."""

import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from dockyard.local.waiting import wait_until
from dockyard.traces.receiver import receiving
from dockyard.traces.spans import Span
from dockyard.traces.store import Requests
from dockyard.traces.trace import load
from libs.runtime.clock import SystemClock

# On a busy machine the last of five processes may be late.
EXPORT_SECONDS = 45.0


@dataclass(frozen=True, slots=True)
class Collector:
    """Every span that arrived."""

    endpoint: str
    requests: Requests

    def trace(self, trace_id: str, *, until: Callable[[list[Span]], bool]) -> list[Span]:
        """Return a trace's spans, parents first, once `until` accepts them or the exporters have had their time."""

        found: list[Span] = []

        def arrived() -> bool:
            found[:] = [row.span for row in load(self.requests, trace_id).rows]
            return until(found)

        wait_until(arrived, SystemClock(), EXPORT_SECONDS)
        return found


@contextmanager
def collecting() -> Iterator[Collector]:
    """A collector that listens until the block ends."""
    with tempfile.TemporaryDirectory(prefix="dockyard-traces-") as directory:
        requests = Requests(Path(directory))
        with receiving(requests) as endpoint:
            yield Collector(endpoint, requests)
