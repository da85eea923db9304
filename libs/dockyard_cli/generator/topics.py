"""The topic of a new subscriber or read model, and the edit that adds the service to the topic's declaration."""

import ast
import codecs
import os
import subprocess
import sys
from pathlib import Path

import msgspec

from dockyard_cli.generator.files import GeneratorError
from dockyard_cli.local.inspection import InspectionResult, inspect_services
from dockyard_cli.system import FILE_NAME, System

INSPECTING_MODULE = "dockyard_cli.generator.inspect_topics"


class DeclaredTopic(msgspec.Struct, frozen=True):
    """A topic that a service uses, and the place of its declaration.

    Attributes:
        members: The values of its arguments `subscribers` and `readers`, by the argument's name.
        has_history: True if the inspected service offers the topic's history.
        module: The module that assigns the topic to a variable, or "" if none of the system's modules does.
        variable: The name of that variable.
        file: The path of that module.
    """

    name: str
    publishers: tuple[str, ...]
    members: dict[str, tuple[str, ...]]
    has_history: bool
    module: str = ""
    variable: str = ""
    file: str = ""


def find_topic(system: System, name: str, *, needs_history: bool) -> DeclaredTopic:
    """Import the system's services in other processes, and return the topic with a name.

    Raises:
        GeneratorError: If there is no such topic, a new service cannot import it, or it lacks a needed history.
        SystemFileError: If a service cannot be imported.
    """
    topics = _list_topics(system)
    if not topics:
        raise GeneratorError(
            "no service has a topic yet: declare a `Topic` in a module that the services share, and pass it to"
            " `service.publishes` or `service.history` in its publisher"
        )

    topic = topics.get(name.strip().lower())
    if topic is None:
        choices = ", ".join(map(_describe, topics.values()))
        raise GeneratorError(f"unknown topic {name!r}: choose from {choices}")

    _check_is_shared(system, topic)
    if needs_history:
        _check_history(system, topic)
    return topic


def add_member(topic: DeclaredTopic, argument: str, service: str) -> dict[Path, str]:
    """Return the topic's file with a service in `subscribers` or `readers`, or no file if the service is listed there.

    Raises:
        GeneratorError: If the argument is not written as a list, so that only the user can extend it.
    """
    if service in topic.members[argument]:
        return {}

    file = Path(topic.file)
    # The parser counts columns in bytes, after a byte order mark.
    original = file.read_bytes().removeprefix(codecs.BOM_UTF8)
    call = find_declarations(original)[topic.variable]
    values = {keyword.arg: keyword.value for keyword in call.keywords}

    match values.get(argument):
        case ast.List(elts=[]) as empty:
            source = _insert(original, empty.lineno, empty.col_offset + 1, f'"{service}"')
        case ast.List(elts=[*_, last]):
            source = _append(original, last, f'"{service}"')
        case None if (
            "subscribers" in values and None not in values
        ):  # The key of `**options` is None.
            source = _append(original, call.keywords[-1], f'{argument}=["{service}"]')
        case _:
            raise _edit_by_hand_error(topic, argument, service)

    if not _lists_member(source, topic.variable, argument, service):
        raise _edit_by_hand_error(topic, argument, service)

    # The line may now be too long. A file that ruff does not already format keeps its own style.
    if _format(file, original) == original:
        source = _format(file, source) or source
    return {file: source.decode()}


def find_declarations(source: bytes) -> dict[str, ast.Call]:
    """Return the calls whose results a module assigns at its top level, by the name of the variable."""
    calls = {}
    for statement in ast.parse(source).body:
        match statement:
            case (
                ast.Assign(targets=[ast.Name(id=variable)], value=ast.Call() as call)
                | ast.AnnAssign(target=ast.Name(id=variable), value=ast.Call() as call)
            ):
                calls[variable] = call
    return calls


def _list_topics(system: System) -> dict[str, DeclaredTopic]:
    result_type = InspectionResult[list[DeclaredTopic]]
    problem = "the topics of {service} cannot be listed"
    reports = inspect_services(system, INSPECTING_MODULE, result_type, {}, problem)

    # Only the publisher knows of a history, so its report must come last.
    topics = [topic for report in reports.values() for topic in report]
    topics.sort(key=lambda topic: (topic.name, topic.has_history))
    return {topic.name: topic for topic in topics}


def _describe(topic: DeclaredTopic) -> str:
    return f"{topic.name} (has a history)" if topic.has_history else f"{topic.name} (no history)"


def _check_is_shared(system: System, topic: DeclaredTopic) -> None:
    packages = tuple(f"{service.package}." for service in system.services.values())
    if not topic.module or f"{topic.module}.".startswith(packages):
        raise GeneratorError(
            f"a new service cannot import the topic {topic.name}: assign it to a variable at the top level of a module"
            f" outside the services' packages, such as one in {system.contracts}"
        )


def _check_history(system: System, topic: DeclaredTopic) -> None:
    if not topic.has_history:
        raise GeneratorError(
            f"the topic {topic.name} has no history: it needs a single publisher that stores its data as events, and"
            f" declares `@service.history({topic.variable}, of=AGGREGATE)`. For new events only, use --subscriber"
        )

    (publisher,) = topic.publishers
    if not system.services[publisher].grpc_port:
        raise GeneratorError(
            f"{publisher} needs gRPC to serve the history of {topic.name}: remove its `grpc = false` in {FILE_NAME}"
        )


def _append(source: bytes, last: ast.expr | ast.keyword, item: str) -> bytes:
    """Insert an item after the last one of a list or a call. If that one starts a line, so does the new one."""
    assert last.end_lineno is not None
    assert last.end_col_offset is not None

    line = source.splitlines(keepends=True)[last.lineno - 1]
    before = line[: last.col_offset].decode()
    newline = "\r\n" if line.endswith(b"\r\n") else "\n"
    separator = newline + before if before.isspace() else " "

    return _insert(source, last.end_lineno, last.end_col_offset, f",{separator}{item}")


def _insert(source: bytes, line_number: int, column: int, text: str) -> bytes:
    earlier_lines = source.splitlines(keepends=True)[: line_number - 1]
    offset = sum(map(len, earlier_lines)) + column
    return source[:offset] + text.encode() + source[offset:]


def _lists_member(source: bytes, variable: str, argument: str, service: str) -> bool:
    """Return whether an edit has worked. It has not if the last item of the list was in parentheses."""
    call = find_declarations(source)[variable]
    values = {keyword.arg: keyword.value for keyword in call.keywords}

    match values.get(argument):
        case ast.List(elts=[*_, ast.Constant(value=last)]):
            return last == service
    return False


def _format(file: Path, source: bytes) -> bytes:
    """Return the source as ruff formats it with the file's configuration, or nothing if ruff is missing or fails."""
    command = [sys.executable, "-P", "-m", "ruff", "format", "--stdin-filename", str(file)]
    return subprocess.run(command, input=source, capture_output=True, check=False).stdout


def _edit_by_hand_error(topic: DeclaredTopic, argument: str, service: str) -> GeneratorError:
    return GeneratorError(
        f'add "{service}" to the `{argument}` of {topic.variable} in {os.path.relpath(topic.file)}, and run this'
        " command again: it can extend only a plain list"
    )
