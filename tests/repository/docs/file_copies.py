"""The pages of the documentation, and the form of a code block that copies a whole file."""

import re

from tests.repository.architecture.source_files import ROOT

PAGES = [
    "README.md",
    *sorted(str(path.relative_to(ROOT)) for path in (ROOT / "docs").rglob("*.md")),
]
# The caption has the name that the reader gives the file, and a link to the source. GitHub shows no title of a block.
FILE_COPY = re.compile(
    r"^(?P<start>\*\*`(?P<name>[^`\n]+)`\*\* \(\[source\]\((?P<source>[^)\n]+)\)\):\n\n```\w+\n)(?P<code>.*?)^```\n",
    re.MULTILINE | re.DOTALL,
)


def read_block(page: str, language: str) -> str:
    (code,) = re.findall(
        rf"^```{language}\n(.*?)\n```$", (ROOT / page).read_text(), re.MULTILINE | re.DOTALL
    )
    return str(code)
