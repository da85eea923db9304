"""Tests that the documents' copies of whole files equal their sources.

With `DOCKYARD_REWRITE_TRANSCRIPTS` set, the copies are refreshed first.
"""

import os
from pathlib import Path

from tests.repository.architecture.source_files import ROOT
from tests.repository.docs.file_copies import FILE_COPY, PAGES


def refresh_copies(page: Path) -> str:
    return FILE_COPY.sub(
        lambda copy: f"{copy['start']}{(page.parent / copy['source']).read_text()}```\n",
        page.read_text(),
    )


def test_every_copy_is_its_whole_source_file() -> None:
    for page in (ROOT / name for name in PAGES):
        if os.environ.get("DOCKYARD_REWRITE_TRANSCRIPTS"):
            page.write_text(refresh_copies(page))

        assert page.read_text() == refresh_copies(page), f"run `make transcripts` to refresh {page}"
