"""Line counts of the code that each coordination mode needs.

Blank lines, comments and docstrings are not counted. Code that several modes need counts as shared for each of them.
Code that all modes need (domain, barrier, outbox, event store, APIs) is left out, including its mode-specific branches.
So are SQL migrations.
"""

import ast
import io
import tokenize
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from lab.compare.plan import CHOREOGRAPHED, COORDINATION_MODES, NAIVE, ORCHESTRATED, TCC, TWO_PHASE

# The directory that contains this package, in an installation or in a checkout.
ROOT = Path(__file__).parents[2]

SAGA_ENGINE_MODES = (ORCHESTRATED, TCC, TWO_PHASE)
HOLDING_MODES = (TCC, TWO_PHASE)
RPC_MODES = (ORCHESTRATED, TCC, TWO_PHASE, NAIVE)

SOURCES_BY_MODES: tuple[tuple[tuple[str, ...], tuple[str, ...]], ...] = (
    ((ORCHESTRATED,), ("services/order/saga.py::CHECKOUT",)),
    (
        (CHOREOGRAPHED,),
        (
            "libs/dockyard/choreography/declarations.py",
            "libs/dockyard/choreography/runner.py",
            "libs/dockyard/choreography/deferred_events.py",
            "libs/dockyard/choreography/flow.py",
            "services/inventory/choreography.py",
            "services/payment/choreography.py",
            "services/shipping/choreography.py",
            "services/order/choreography.py",
            "services/shop/checkout_events.py",
            "services/shop/checkout_steps.py",
            "services/order/choreography_store.py",
            "services/order/choreography_timeouts.py",
        ),
    ),
    (
        (TCC,),
        ("services/order/saga.py::CHECKOUT_TCC",),
    ),
    (
        (TWO_PHASE,),
        (
            "libs/dockyard/participant/prepare_manager.py",
            "libs/dockyard/participant/prepared_transactions.py",
            "libs/dockyard/participant/two_phase.py",
            "services/order/saga.py::CHECKOUT_TWO_PHASE",
        ),
    ),
    ((NAIVE,), ("services/order/naive.py",)),
    (
        SAGA_ENGINE_MODES,
        (
            "libs/dockyard/saga/step_invoker.py",
            "libs/dockyard/saga/definition.py",
            "libs/dockyard/saga/log_entries.py",
            "libs/dockyard/saga/executor.py",
            "libs/dockyard/saga/log.py",
            "libs/dockyard/saga/state_machine.py",
            "libs/dockyard/saga/postgres_log.py",
            "libs/dockyard/saga/builder.py",
            "libs/dockyard/saga/compiler.py",
            "libs/dockyard/saga/decisions.py",
            "libs/dockyard/saga/local_steps.py",
            "services/order/saga.py::confirm_order abort_checkout reject_order",
        ),
    ),
    (
        HOLDING_MODES,
        (
            "libs/dockyard/participant/hold_resolver.py",
            "libs/dockyard/participant/transaction_outcome.py",
            "libs/dockyard/participant/coordinator_client.py",
            "libs/dockyard/saga/outcome_service.py",
            "services/payment/handlers.py::authorise capture void void_in_doubt",
        ),
    ),
    (
        RPC_MODES,
        (
            "libs/dockyard/saga/remote_participant.py",
            "services/order/saga.py::CheckoutInput",
        ),
    ),
)


@dataclass(frozen=True, slots=True)
class SourceFileOrDefinition:
    """A source file, or one top-level definition in it, and the coordination modes that need it."""

    path: str
    name: str
    modes: frozenset[str]


def list_source_units() -> list[SourceFileOrDefinition]:
    """List the source files and top-level definitions whose lines are counted for the coordination modes."""
    units = []
    for modes, entries in SOURCES_BY_MODES:
        for entry in entries:
            path, _, names = entry.partition("::")
            units += [SourceFileOrDefinition(path, name, frozenset(modes)) for name in names.split() or [""]]
    return units


def count_mode_lines(coordination: str, root: Path = ROOT) -> tuple[int, int]:
    """Count the lines of code that only one coordination mode needs, and those it shares with other modes."""
    counts = [(unit, count_lines(unit, root)) for unit in list_source_units() if coordination in unit.modes]
    own = sum(lines for unit, lines in counts if len(unit.modes) == 1)
    return own, sum(lines for _, lines in counts) - own


def find_missing_units(root: Path = ROOT) -> list[str]:
    """Return the files and definitions that are listed for the per-mode line count but no longer exist."""
    return [
        f"{unit.path}::{unit.name}".removesuffix("::") for unit in list_source_units() if not count_lines(unit, root)
    ]


def count_lines(unit: SourceFileOrDefinition, root: Path = ROOT) -> int:
    """Count the lines of code in a file or top-level definition; return 0 if it does not exist."""
    path = root / unit.path
    if not path.exists():
        return 0
    source = path.read_text()
    lines = find_code_lines(source)
    if not unit.name:
        return len(lines)
    return len({line for span in _find_definition_spans(source, unit.name) for line in span} & lines)


def find_code_lines(source: str) -> set[int]:
    """Return the line numbers of Python source that are not blank, comments or docstrings."""
    skipped = {tokenize.COMMENT, tokenize.NL, tokenize.NEWLINE, tokenize.INDENT, tokenize.DEDENT, tokenize.ENDMARKER}
    lines = {
        line
        for token in tokenize.generate_tokens(io.StringIO(source).readline)
        if token.type not in skipped
        for line in range(token.start[0], token.end[0] + 1)
    }
    return lines - {line for span in _find_docstring_spans(ast.parse(source)) for line in span}


def _find_docstring_spans(tree: ast.AST) -> Iterator[range]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            first = node.body[0] if node.body else None
            if (
                isinstance(first, ast.Expr)
                and isinstance(first.value, ast.Constant)
                and isinstance(first.value.value, str)
            ):
                yield _get_line_span(first)


def _find_definition_spans(source: str, name: str) -> Iterator[range]:
    """Yield the line ranges that define a top-level name, including decorators."""
    for node in ast.parse(source).body:
        match node:
            case (
                ast.FunctionDef(name=defined_name)
                | ast.AsyncFunctionDef(name=defined_name)
                | ast.ClassDef(name=defined_name)
            ):
                names = [defined_name]
            case ast.Assign(targets=targets):
                names = [target.id for target in targets if isinstance(target, ast.Name)]
            case ast.AnnAssign(target=ast.Name(id=defined_name)):
                names = [defined_name]
            case _:
                names = []
        if name in names:
            yield _get_line_span(node)


def _get_line_span(node: ast.stmt) -> range:
    decorators = getattr(node, "decorator_list", [])
    return range(
        min([node.lineno, *(decorator.lineno for decorator in decorators)]), (node.end_lineno or node.lineno) + 1
    )


assert {coordination for modes, _ in SOURCES_BY_MODES for coordination in modes} == set(COORDINATION_MODES)
