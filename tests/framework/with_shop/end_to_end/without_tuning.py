"""An entry point that runs a service of the shop without its `prefetch` hooks and without group commit."""

import sys
from collections.abc import Callable
from typing import Any

import pytest

from dockyard import Saga, Service
from dockyard.commands.command_handler import CommandHandler
from dockyard.participant.action_handler import ActionHandler
from dockyard.participant.external.action import ExternalActionHandler
from dockyard.service import serve


def without_group_commit(declare: Callable[..., Any]) -> Any:
    return lambda *args, **options: declare(*args, **options | {"group_commit": False})


if __name__ == "__main__":
    patch = pytest.MonkeyPatch()
    for cls in (Saga, CommandHandler, ActionHandler, ExternalActionHandler):
        patch.setattr(cls, "prefetch", lambda _, hook: hook)
    for owner, name in (
        (Saga, "__init__"),
        (Service, "command"),
        (Service, "action"),
        (Service, "external_action"),
    ):
        patch.setattr(owner, name, without_group_commit(getattr(owner, name)))
    sys.exit(serve.main(serve.load_definition(sys.argv[1]), []))
