"""The `dockyard new project`, `dockyard new service` and `dockyard vendor` commands, which generate files."""

import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from pkgutil import resolve_name
from typing import Annotated

import typer

from dockyard_cli.bundled_system import find_plugin
from dockyard_cli.escaping import escape_unprintable
from dockyard_cli.options_and_output import JsonOption, print_line, print_result, print_wrapped
from dockyard_cli.system import SNAPSHOT_FILE_NAME, System, require_file
from dockyard_cli.user_input import parse_path
lazy from dockyard_cli.generator.framework import Framework, VendorResult, vendor_framework
lazy from dockyard_cli.generator.project import create_project
lazy from dockyard_cli.generator.saga_step import SagaStepEdit, choose_caller, describe_step
lazy from dockyard_cli.generator.service import (
    COORDINATOR,
    PARTICIPANT,
    PLAIN,
    READ_MODEL,
    SUBSCRIBER,
    NewService,
    add_service,
)
lazy from dockyard_cli.generator.topics import find_topic

MARKDOWN_LINK = re.compile(r"\[([^]]+)\]\([^)]+\)")


def register(app: typer.Typer) -> None:
    new = typer.Typer(help="Generate a project or a service.", no_args_is_help=True)
    new.command()(project)
    new.command()(service)
    for generator in find_plugin().generators:
        new.command()(resolve_name(generator))

    app.add_typer(new, name="new")
    app.command()(vendor)


def project(
    directory: Annotated[
        Path,
        typer.Argument(
            callback=parse_path,
            help="A new or empty directory. Its name becomes the system's name.",
        ),
    ],
    framework: Annotated[
        str,
        typer.Option(
            metavar="PATH|URL",
            help="Install the framework from a path or git URL, instead of a wheel in vendor/.",
        ),
    ] = "",
    empty: Annotated[bool, typer.Option("--empty", help="Leave out the sample services.")] = False,
    as_json: JsonOption = False,
) -> None:
    """Create a project with a sample saga across three services, their tests and a Compose file.

    The project gets a copy of this version of the framework, as a wheel. Its README says how to run it.
    """
    source = Framework.parse(framework) if framework else Framework.vendored()
    files = create_project(directory, source, samples=not empty)

    if empty:
        advice = "Install it, and then add a service as README.md shows:"
        command = "make install"
    else:
        advice = "Start the system, and then send the request that README.md shows:"
        command = "make up"

    lines = [
        f"created {len(files)} files in {directory}",
        advice,
        f"    cd {shlex.quote(str(directory))} && {command}",
    ]
    result = {"directory": str(directory.resolve()), "files": [*map(str, files)]}
    print_lines(result, as_json, lines)


def service(  # noqa: PLR0913, PLR0917  (each parameter is an option)
    name: Annotated[
        str, typer.Argument(help="Name of the service and of its package, such as loyalty.")
    ],
    participant: Annotated[
        bool,
        typer.Option(
            "--participant", help="Perform a step of another service's saga. This is the default."
        ),
    ] = False,
    coordinator: Annotated[
        bool, typer.Option("--coordinator", help="Run a saga of its own.")
    ] = False,
    subscriber: Annotated[
        str | None,
        typer.Option(metavar="TOPIC", help="Handle the new events of the topic with this name."),
    ] = None,
    read_model: Annotated[
        str | None,
        typer.Option(
            metavar="TOPIC", help="Build a read model from the topic's past and new events."
        ),
    ] = None,
    plain: Annotated[
        bool, typer.Option("--plain", help="Serve an API of its own, with no saga and no topic.")
    ] = False,
    called_by: Annotated[
        str,
        typer.Option(
            metavar="SERVICE",
            help="The participant's coordinator. Defaults to the only service with peers.",
        ),
    ] = "",
    grpc: Annotated[
        bool, typer.Option("--grpc", help="Add a gRPC API for clients. Sagas do not need it.")
    ] = False,
    as_json: JsonOption = False,
) -> None:
    """Add a service to the system in the current directory.

    Writes its models, handlers, routes, first migration and tests, adds it to dockyard.toml, and regenerates the
    deployment files. For a participant, it prints the edits that add its step to a saga. A subscriber or a read model
    is also added to its topic's `subscribers` or `readers`.
    """
    choices = {
        PARTICIPANT: participant or bool(called_by),
        COORDINATOR: coordinator,
        SUBSCRIBER: subscriber is not None,
        READ_MODEL: read_model is not None,
        PLAIN: plain,
    }
    role = _choose_role(choices)

    file = require_file()
    system = System.load(file)
    caller = choose_caller(system, called_by) if role == PARTICIPANT else ""
    guide = system.load_plugin().participant_guide if role == PARTICIPANT else ""

    topic = None
    if role in (SUBSCRIBER, READ_MODEL):
        topic = find_topic(system, subscriber or read_model or "", needs_history=role == READ_MODEL)

    new_service = NewService(name, role, grpc, topic)
    files = add_service(file, new_service, caller)
    step = describe_step(system, name, caller) if role == PARTICIPANT and not guide else None

    lines = [*(f"wrote {os.path.relpath(path)}" for path in files), ""]
    if guide:
        lines += [
            f"No saga calls {name} yet. That takes several edits, which this guide shows:",
            f"    {guide}",
        ]
    else:
        lines += _describe_next_steps(new_service, caller, step)
    if system.embedded_names:
        lines.append(
            f"Add {name} to your deployment by hand: none is generated for a system with an embedded service."
        )

    result = {
        "service": name,
        "called_by": caller or None,
        "files": [*map(str, files)],
        "step": step,
        "guide": guide or None,
    }
    print_lines(result, as_json, lines)


def _choose_role(choices: Mapping[str, bool]) -> str:
    chosen = [role for role, is_chosen in choices.items() if is_chosen]
    if len(chosen) > 1:
        raise typer.BadParameter(
            "--participant, --coordinator, --subscriber, --read-model and --plain cannot be combined,"
            " and --called-by is only for a participant"
        )
    return chosen[0] if chosen else PARTICIPANT


def _describe_next_steps(new: NewService, caller: str, step: SagaStepEdit | None) -> Iterator[str]:
    name = new.name
    if new.topic:
        publishers = " and ".join(new.topic.publishers)
        yield f"As an example, {name} counts the events of the topic {new.topic.name}. Put your own logic in its place."
        yield f"In a deployment, release {publishers} with the changed topic before you start {name}."
    elif new.role == COORDINATOR:
        yield f"To give its saga a participant, run `dockyard new service NAME --called-by {name}`."
    elif step is None:
        yield f"As an example, {name} stores notes. Put your own logic in its place."
    else:
        if not caller:
            yield f'No service calls {name} yet: add "{name}" to the `peers` of a coordinator in dockyard.toml.'
        module = os.path.relpath(step.file) if step.file else "the module that declares the saga"
        yield f"Add this import to {module}, and this step before the pivot of {step.saga}:"
        yield from ("", f"    {step.import_line}", f"    {step.step_line}", "")
        for path in map(os.path.relpath, step.cancellations):
            yield f"If {path} cancels that saga, add an `undo` of {name}.RESERVE to it."
        for path in map(os.path.relpath, step.choreographies):
            yield f"If the choreography in {path} does the same work, add the step there too, and call `service.join`."
        yield "If instances of the saga may be unfinished, add the step in a new version of the saga instead."

    yield f"Then run `dockyard check --accept`, which adds the new contracts to {SNAPSHOT_FILE_NAME}."
    yield "If you started the system with `dockyard up`, stop it with `dockyard down` and start it again."


def vendor(as_json: JsonOption = False) -> None:
    """Upgrade a generated project to this version of the framework.

    Run the command of the newer Dockyard in the project's directory. It replaces the wheel and the pinned versions in
    vendor/, and prints the upgrade steps since the project's version. It changes none of your code.
    """
    upgrade = vendor_framework(require_file().resolve().parent)
    print_lines(upgrade, as_json, _describe_upgrade(upgrade))


def _describe_upgrade(upgrade: VendorResult) -> Iterator[str]:
    yield f"wrote {os.path.relpath(upgrade.wheel)}"
    if not upgrade.steps:
        yield "Dockyard's changelog has no new upgrade step. Run `make check test` to install and test the wheel."
        return

    yield ""
    yield f"To upgrade from {upgrade.old_version} to {upgrade.new_version}, follow the steps that concern you:"

    for number, step in enumerate(upgrade.steps, 1):
        text = MARKDOWN_LINK.sub(r"\1", " ".join(step.split()))
        yield from ("", f"{number}. {text}")

    yield ""
    yield "These steps are printed only once. Dockyard's changelog has them too."


def print_lines(result: object, as_json: bool, lines: Iterable[str]) -> None:
    """Print a result. Its indented lines are code, and are not wrapped, so that they can be copied."""
    if as_json:
        print_result(result, as_json, str)
        return

    for line in map(escape_unprintable, lines):
        if line.startswith(" "):
            print_line(line)
        else:
            print_wrapped(line)
