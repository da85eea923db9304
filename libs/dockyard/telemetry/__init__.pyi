from .tracing import child_span as child_span
from .tracing import record_error as record_error
from .tracing import unsampled_trace as unsampled_trace
