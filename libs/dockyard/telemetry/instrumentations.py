"""Coexistence with OpenTelemetry's instrumentation packages, which `opentelemetry-instrument` turns on.

Dockyard makes the spans of its own servers and clients. They leave out the secrets in URLs, skip health checks, and
follow each command of a shared stream. An instrumentation would add a second span that does none of this, so the
framework uses `suppress_instrumentation` there. See ADR 27.
"""

from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext

suppress_instrumentation: Callable[[], AbstractContextManager[None]]
"""Keep instrumentations from making spans in a `with` block, and in the tasks that it starts."""

try:
    from opentelemetry.instrumentation import utils
except ImportError:  # Every instrumentation depends on that package, so there is none.
    suppress_instrumentation = nullcontext
else:
    suppress_instrumentation = utils.suppress_instrumentation
