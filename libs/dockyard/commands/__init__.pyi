from .command_handler import CommandHandler as CommandHandler
from .command_handler import CommandResult as CommandResult
