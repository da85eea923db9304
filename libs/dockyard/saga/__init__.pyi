from .builder import WaitStep as WaitStep
from .run import Failure as Failure
from .run import PendingStep as PendingStep
from .run import SagaStep as SagaStep
