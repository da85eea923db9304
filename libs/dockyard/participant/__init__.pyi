from .action import Action as Action
from .action_handler import ActionHandler as ActionHandler
from .audit_trail import ActionLabels as ActionLabels
from .barrier import ExecutionMode as ExecutionMode
from .command_handler import CommandHandler as CommandHandler
from .handler_calls import Prefetch as Prefetch
from .idempotent_calls import CallResult as CallResult
