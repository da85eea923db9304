from .contract import ErasureRequest as ErasureRequest
from .contract import ErasureResult as ErasureResult
from .contract import erase_action as erase_action
