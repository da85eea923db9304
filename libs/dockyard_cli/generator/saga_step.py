"""The coordinator of a new participant, and the edit that adds the participant's step to its saga."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from dockyard_cli.generator.files import GeneratorError
from dockyard_cli.system import System
from dockyard_cli.user_input import parse_name

SAGA_DECLARATION = re.compile(r"^(\w+)(?::.*)? = (?:dockyard\.)?Saga\(", re.MULTILINE)
CHOREOGRAPHY_DECLARATION = re.compile(r"^\w+(?::.*)? = (?:\w+\.)*Choreography\(", re.MULTILINE)
UNDO_STEP = re.compile(r"^\w+\.undo\(", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SagaStepEdit:
    """The edit that adds a participant to a saga.

    Attributes:
        file: The module that declares the caller's first saga, or "" if none was found.
        saga: The variable of that saga.
        import_line: The import of the participant's contract.
        step_line: The declaration of the step, which belongs before the pivot.
        cancellations: The caller's modules with a saga that undoes the steps of another, and may need the new one too.
        choreographies: The modules that declare a choreography, which may need the new step too.
    """

    file: str
    saga: str
    import_line: str
    step_line: str
    cancellations: list[str]
    choreographies: list[str]


def choose_caller(system: System, requested: str) -> str:
    """Return the service that calls a new participant: the requested one, or the only one with `peers`, or "".

    Raises:
        GeneratorError: If the requested service does not exist, or several services have `peers`.
    """
    requested = parse_name(requested)
    if requested and not system.services:
        raise GeneratorError(
            f"unknown service {requested}: first run `dockyard new service {requested} --coordinator`"
        )
    if requested and requested not in system.services:
        raise GeneratorError(
            f"unknown service {requested}: choose --called-by from {', '.join(system.services)}"
        )

    if requested:
        return requested

    callers = [name for name, service in system.services.items() if service.peers]
    if len(callers) > 1:
        raise GeneratorError(
            f"several services have peers: choose one of {', '.join(callers)} with --called-by"
        )
    return callers[0] if callers else ""


def describe_step(system: System, participant: str, caller: str) -> SagaStepEdit:
    """Return the edit that makes the service `caller` call a generated participant. Imports none of its code."""
    file, saga = _find_saga(system, caller) if caller else ("", "")
    saga = saga or "SAGA"
    request = f'{participant}.ReserveRequest(item="example", quantity=1)'
    step = f"{saga}.step({participant}.RESERVE, lambda run: {request})"

    own_modules = _read_modules(system, system.services[caller].package) if caller else ()
    cancellations = [str(path) for path, text in own_modules if UNDO_STEP.search(text)]
    choreographies = [
        str(path) for path, text in _read_modules(system) if CHOREOGRAPHY_DECLARATION.search(text)
    ]
    import_line = f"from {system.contracts} import {participant}"
    return SagaStepEdit(file, saga, import_line, step, cancellations, choreographies)


def _find_saga(system: System, service: str) -> tuple[str, str]:
    for path, text in _read_modules(system, system.services[service].package):
        match = SAGA_DECLARATION.search(text)
        # A saga with an `undo` step is a cancellation.
        if match and f"{match[1]}.undo(" not in text:
            return str(path), match[1]
    return "", ""


def _read_modules(system: System, package: str = "") -> Iterator[tuple[Path, str]]:
    """Yield the path and the text of each of the system's own modules, or of those in one package."""
    for source in system.sources:
        for path in sorted(Path(source, package).rglob("*.py")):
            if system.owns(str(path)):
                yield path, path.read_text(encoding="utf-8", errors="replace")
