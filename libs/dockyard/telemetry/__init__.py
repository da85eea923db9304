"""Traces, metrics and logs. A service gets all three without code, and adds its own with the standard libraries.

- Traces: use `opentelemetry.trace`. The `OTEL_*` variables configure the export.
- Metrics: define a `prometheus_client.Counter`, `Gauge` or `Histogram` at module level. It appears at `/metrics` on the
  admin port.
- Logs: use `logging.getLogger(__name__)`. Each record becomes a JSON line with the trace id and the fields in `extra`.

`child_span` opens a span like the framework's own. It never starts a trace, and an error that can be retried does not
mark it as failed:

```python
with child_span("send reminder"):
    await send_reminder(job)
```

`unsampled_trace` keeps a round of a polling loop out of the trace store.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
