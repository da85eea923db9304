"""The extension point through which a system adds its own commands, sample data and secrets to the CLI."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pkgutil import resolve_name
from typing import Any

# Values of secret settings, by service name and then by setting name.
Secrets = Mapping[str, Mapping[str, str]]


@dataclass(frozen=True, slots=True)
class CliCommand:
    """An entry in a table of commands. Its module is imported only when the command runs.

    Attributes:
        name: The command's name.
        module: A module whose function `register(app)` adds a command or a group with this name to a Typer application.
        summary: The command's description in shell completion, or a subcommand's line in the help of its group.
        subcommands: Replaces `module` for a group whose commands are in different modules.
    """

    name: str
    module: str
    summary: str
    subcommands: Sequence[CliCommand] = ()


@dataclass(frozen=True, slots=True)
class Plugin:
    """A system's additions to the `dockyard` command.

    Assign it to the variable `plugin` of a module, and name that module in `dockyard.toml` with `plugin = "MODULE"`.
    Every command imports that module, so a plugin refers to its code by name, in the form `"MODULE:ATTRIBUTE"`.

    Attributes:
        description: The first line of `dockyard --help`.
        commands: The commands, by heading of `dockyard --help`. A built-in heading is extended.
        seed: Names a coroutine function that loads sample data after `dockyard up` has started the services. It
            receives the `PlatformEndpoints`, and must be safe to repeat.
        next_steps: Names a function that receives the `PlatformEndpoints`, and returns the text or Rich renderable
            that `dockyard up` prints after seeding.
        secrets: Names functions that each generate values that belong together, such as a key pair, in the form
            `{service: {setting: value}}`. `dockyard up` and `dockyard secrets create` store the first result and pass
            each value only to its service.
        sample_users: By service, the users that it may act as in development, each with their scopes. Wherever the
            service gets the public development key, it also gets the setting `sample_tokens`, with a token for each.
        playground: Names a `Playground`, the system's own page of the web console.
        format_object: Names a function that receives each JSON object in a stored event, and returns what to show for
            it: the object itself, or a text such as "49.99 EUR".
        participant_guide: The path of the system's own guide to adding a participant. `dockyard new service` points to
            it instead of printing a step.
        generators: Names Typer command functions that become subcommands of `dockyard new`.
        database_cluster: Names a subclass of `dockyard_cli.local.database_cluster.DatabaseCluster`, which runs the
            servers of `dockyard up --ha`. That interface is not public, and may change.
    """

    description: str = ""
    commands: Mapping[str, Sequence[CliCommand]] = field(default_factory=dict)
    seed: str = ""
    next_steps: str = ""
    secrets: Sequence[str] = ()
    playground: str = ""
    database_cluster: str = ""
    format_object: str = ""
    participant_guide: str = ""
    generators: Sequence[str] = ()
    sample_users: Mapping[str, Mapping[str, Sequence[str]]] = field(default_factory=dict)

    def to_display(self, value: Any) -> Any:
        """Return a JSON value with `format_object` applied to each object in it."""
        hook = resolve_name(self.format_object) if self.format_object else None
        return json.loads(json.dumps(value), object_hook=hook)

    def generate_secrets(self) -> list[Secrets]:
        """Call each function in `secrets`, and return the results."""
        return [resolve_name(name)() for name in self.secrets]
