from .aggregate import Aggregate as Aggregate
from .events import RecordedEvent as RecordedEvent
from .events import event as event
from .position import parse_position as parse_position
from .projection import Projection as Projection
from .rebuild import RebuildProgress as RebuildProgress
from .repository import Repository as Repository
