from .metadata import Priority as Priority
from .metadata import current_request as current_request
