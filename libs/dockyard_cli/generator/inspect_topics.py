"""The inspection of one service's topics for `dockyard_cli.generator.topics`, in a process of its own."""

import os
import sys
from pathlib import Path

from dockyard import Topic
from dockyard_cli.generator.topics import DeclaredTopic, find_declarations
from dockyard_cli.local.inspector import import_or_exit
from dockyard_cli.system import System


def inspect(system: System, name: str, _: str) -> list[DeclaredTopic]:
    """Return the topics that a service uses, except those of choreographies, or exit with the reason."""
    # A `dockyard new service` that fails must leave no file in the project.
    sys.dont_write_bytecode = True
    os.environ.update(system.services[name].environ)
    registry = import_or_exit(system, name).registry

    topics = {*registry.published_topics, *registry.subscribed_events, *registry.history_topics}
    return [
        DeclaredTopic(
            topic.name,
            topic.publishers,
            {"subscribers": topic.subscribers, "readers": topic.readers},
            topic.name in registry.histories,
            *_locate(system, topic),
        )
        for topic in topics
        if not topic.is_choreographed
    ]


def _locate(system: System, topic: Topic) -> tuple[str, str, str]:
    """Return the module, the variable and the file that declare a topic, and not those that only import it."""
    for name, module in sys.modules.copy().items():
        attributes = getattr(module, "__dict__", {})
        file = attributes.get("__file__")
        if not (file and system.owns(file)):
            continue

        for variable in [key for key, value in attributes.items() if value is topic]:
            if variable in find_declarations(Path(file).read_bytes()):
                return name, variable, file

    return "", "", ""
