"""Transcripts: what was said, `----`, what happened; a blank line between two exchanges, `#` before a remark.

The format is that of cockroachdb's datadriven tests. `make transcripts` rewrites what happened; the diff is the review.
"""

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

SEPARATOR = "----"

# Takes what is said, line by line, and answers with the lines of what happened.
Interpreter = Callable[[list[str]], list[str]]


@dataclass(frozen=True, slots=True)
class TranscriptCase:
    """`remarks` stand above what was said and are kept as they are."""

    comments: tuple[str, ...]
    inputs: tuple[str, ...]
    outputs: tuple[str, ...]


def read(path: Path) -> list[TranscriptCase]:
    return [_parse_case(path, block) for block in path.read_text().strip().split("\n\n")]


def write(path: Path, cases: list[TranscriptCase]) -> None:
    blocks = ["\n".join([*case.comments, *case.inputs, SEPARATOR, *case.outputs]) for case in cases]
    path.write_text("\n\n".join(blocks) + "\n")


def run_cases(cases: list[TranscriptCase], interpret: Interpreter) -> list[TranscriptCase]:
    """The same exchanges with what really happened."""
    return [TranscriptCase(case.comments, case.inputs, tuple(interpret(list(case.inputs)))) for case in cases]


def _parse_case(path: Path, block: str) -> TranscriptCase:
    lines = block.split("\n")
    assert lines.count(SEPARATOR) == 1, (
        f"{path.name}: one {SEPARATOR} between what is said and what happens, not in:\n{block}"
    )
    separator_index = lines.index(SEPARATOR)
    comments = tuple(line for line in lines[:separator_index] if line.startswith("#"))
    inputs = tuple(line for line in lines[:separator_index] if not line.startswith("#"))
    assert inputs, f"{path.name}: nothing is said in:\n{block}"
    return TranscriptCase(comments, inputs, tuple(lines[separator_index + 1 :]))
