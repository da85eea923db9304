"""Tests that the saga state machine's output matches the golden transcript files.

`DOCKYARD_REWRITE_TRANSCRIPTS=1` regenerates the expected output.
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.transcripts.golden_file_format import (
    SEPARATOR,
    TranscriptCase,
    TranscriptInterpreter,
    read,
    run_cases,
    write,
)
from tests.transcripts.saga_interpreter import SagaTranscriptInterpreter

HERE = Path(__file__).parent
REWRITE = "DOCKYARD_REWRITE_TRANSCRIPTS"

# The first word of a transcript's file name selects its interpreter, as in saga-rejected.txt.
INTERPRETERS: dict[str, Callable[[], TranscriptInterpreter]] = {"saga": SagaTranscriptInterpreter}

TRANSCRIPTS = sorted(HERE.glob("*.txt"))


@pytest.mark.parametrize("path", TRANSCRIPTS, ids=lambda path: path.stem)
def test_output_matches_the_transcript(path: Path) -> None:
    expected = read(path)
    actual = run_cases(expected, INTERPRETERS[path.stem.partition("-")[0]]())
    if os.environ.get(REWRITE):
        write(path, actual)
    else:
        assert actual == expected, "run `make transcripts` and review the diff"


def test_every_interpreter_has_transcripts() -> None:
    assert {path.stem.partition("-")[0] for path in TRANSCRIPTS} == set(INTERPRETERS)


def test_transcript_round_trips(tmp_path: Path) -> None:
    path = tmp_path / "demo.txt"
    path.write_text("# comment\nfirst\nsecond\n----\noutput\n\nthird\n----\n")
    exchanges = read(path)
    assert exchanges == [
        TranscriptCase(("# comment",), ("first", "second"), ("output",)),
        TranscriptCase((), ("third",), ()),
    ]
    write(path, run_cases(exchanges, lambda inputs: [line.upper() for line in inputs]))
    assert path.read_text() == "# comment\nfirst\nsecond\n----\nFIRST\nSECOND\n\nthird\n----\nTHIRD\n"


def test_case_without_a_separator_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "demo.txt"
    path.write_text("input\n")
    with pytest.raises(AssertionError, match=SEPARATOR):
        read(path)
