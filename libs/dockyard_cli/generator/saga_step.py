"""The lines with which a coordinator's saga calls a generated participant."""

import re
from dataclasses import dataclass
from pathlib import Path

from dockyard_cli.system import System

SAGA_DECLARATION = re.compile(r"^(\w+)(?::.*)? = (?:dockyard\.)?Saga\(", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SagaStepEdit:
    """The edit that adds a participant to a saga.

    Attributes:
        file: The module that declares the caller's first saga, or "" if none was found.
        saga: The variable of that saga.
        import_line: The import of the participant's contract.
        step_line: The declaration of the step, which belongs before the pivot.
    """

    file: str
    saga: str
    import_line: str
    step_line: str


def describe_step(system: System, participant: str, caller: str) -> SagaStepEdit:
    """Return the edit that makes the service `caller` call a generated participant. Imports none of its code."""
    file, saga = _find_saga(system, caller) if caller else ("", "")
    saga = saga or "SAGA"
    request = f'{participant}.ReserveRequest(item="example", quantity=1)'
    step = f"{saga}.step({participant}.RESERVE, lambda run: {request})"
    return SagaStepEdit(file, saga, f"from {system.contracts} import {participant}", step)


def _find_saga(system: System, service: str) -> tuple[str, str]:
    for source in system.sources:
        for path in sorted(Path(source, system.services[service].package).rglob("*.py")):
            if match := SAGA_DECLARATION.search(path.read_text(encoding="utf-8", errors="replace")):
                return str(path), match[1]
    return "", ""
