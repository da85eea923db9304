from .tracing import child_span as child_span
from .tracing import record_error as record_error
