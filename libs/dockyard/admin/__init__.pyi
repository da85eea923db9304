from .types import DistributedTransactionQuery as DistributedTransactionQuery
from .types import DistributedTransactionSource as DistributedTransactionSource
from .types import DistributedTransactionSummary as DistributedTransactionSummary
from .types import Timeline as Timeline
from .types import TimelineEntry as TimelineEntry
from .types import TimelineEntryKind as TimelineEntryKind
