"""The tests of `make test`, which tests/quick.txt lists."""

import re
from pathlib import Path

LINE = re.compile(r"^(tests/\S+)(?: +# (.+))?$", re.MULTILINE)
# The guarantees and patterns that each directory or test id covers.
QUICK_TESTS: dict[str, list[str]] = {
    test: covered.split("; ") if covered else []
    for test, covered in LINE.findall((Path(__file__).parents[1] / "quick.txt").read_text())
}


def selects(name: str, test_id: str) -> bool:
    """Return whether pytest runs a test when it is given `name`: a directory, a file, a function or one case."""
    return test_id == name or test_id.startswith((f"{name}/", f"{name}::", f"{name}["))
