"""The guides to changing a new shop, as steps that a test can follow.

A `sh` block is a script. The first line of any other block is a comment with a path: a `python` block is that file's
new content, and a `diff` block edits it.
"""

import re
from dataclasses import dataclass
from pathlib import Path

from tests.repository.architecture.source_files import ROOT

TEMPLATE_GUIDE = ROOT / "docs/how-to/use-the-shop-as-a-template.md"
# The paths of a project's own copies, which have its name.
FIELD_GUIDE = "docs/how-to/add-a-field-to-an-order.md"
PARTICIPANT_GUIDE = "docs/how-to/add-a-checkout-participant.md"
READ_MODEL_GUIDE = "docs/how-to/add-a-read-model.md"

BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


@dataclass(frozen=True)
class Step:
    """One code block of a guide, and the heading of its section."""

    section: str
    language: str
    code: str

    @property
    def path(self) -> str:
        return self.code.partition("\n")[0].removeprefix("# ")

    def edit(self, text: str) -> str:
        """Return a file's text after this step. Fails unless each part of a diff matches exactly one place."""
        body = self.code.partition("\n")[2]
        if self.language != "diff":
            return body

        for hunk in body.split("@@\n"):
            lines = hunk.splitlines()
            old = "".join(f"\n{line[1:]}" for line in lines if not line.startswith("+")) + "\n"
            new = "".join(f"\n{line[1:]}" for line in lines if not line.startswith("-")) + "\n"
            assert text.count(old) == 1, (
                f"{self.path} has these lines {text.count(old)} times:{old}"
            )
            text = text.replace(old, new)
        return text

    def apply(self, root: Path) -> None:
        file = root / self.path
        file.write_text(self.edit(file.read_text() if file.exists() else ""))


def read_steps(page: Path) -> list[Step]:
    return [
        Step(section.partition("\n")[0].removeprefix("# "), language, code)
        for section in page.read_text().split("\n## ")
        for language, code in BLOCK.findall(section)
    ]


def select(guide: list[Step], *headings: str) -> list[Step]:
    """Return the steps of the sections whose headings begin with one of the texts."""
    steps = [step for step in guide if step.section.startswith(headings)]
    assert steps, f"the guide has no section {headings}"
    return steps
