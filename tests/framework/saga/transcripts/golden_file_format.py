"""Reader and writer for golden transcript files, in the format of CockroachDB's datadriven tests.

A case consists of input lines, `----`, and the expected output lines. A blank line separates cases, and `#` starts a
comment. `make transcripts` regenerates the expected output; review the diff.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SEPARATOR = "----"

# A function that takes the input lines of a case and returns its output lines.
TranscriptInterpreter = Callable[[list[str]], list[str]]


@dataclass(frozen=True, slots=True)
class TranscriptCase:
    """One test case of a golden file: its comments, input lines and output lines. Regenerating keeps the comments."""

    comments: tuple[str, ...]
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]


def read(path: Path) -> list[TranscriptCase]:
    return [_parse_case(path, block) for block in path.read_text().strip().split("\n\n")]


def write(path: Path, cases: list[TranscriptCase]) -> None:
    blocks = ["\n".join([*case.comments, *case.inputs, SEPARATOR, *case.outputs]) for case in cases]
    path.write_text("\n\n".join(blocks) + "\n")


def run_cases(
    cases: list[TranscriptCase], interpret: TranscriptInterpreter
) -> list[TranscriptCase]:
    """Run the inputs of golden file test cases through `interpret`, and return the cases with their actual output."""
    return [
        TranscriptCase(case.comments, case.inputs, tuple(interpret(list(case.inputs))))
        for case in cases
    ]


def _parse_case(path: Path, block: str) -> TranscriptCase:
    lines = block.split("\n")
    assert lines.count(SEPARATOR) == 1, (
        f"{path.name}: expected exactly one {SEPARATOR} between input and output in:\n{block}"
    )
    separator_index = lines.index(SEPARATOR)
    comments = tuple(line for line in lines[:separator_index] if line.startswith("#"))
    inputs = tuple(line for line in lines[:separator_index] if not line.startswith("#"))
    assert inputs, f"{path.name}: this case has no input:\n{block}"
    return TranscriptCase(comments, inputs, tuple(lines[separator_index + 1 :]))
