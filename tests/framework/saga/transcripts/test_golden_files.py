"""Tests that the saga state machine's output matches the golden transcript files.

`DOCKYARD_REWRITE_TRANSCRIPTS=1` regenerates the expected output.
"""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.framework.saga.transcripts.golden_file_format import (
    TranscriptInterpreter,
    read,
    run_cases,
    write,
)
from tests.framework.saga.transcripts.saga_interpreter import SagaTranscriptInterpreter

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
