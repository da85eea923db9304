"""The tests of `make test`, which tests/quick.txt lists."""

import re
from pathlib import Path

LINE = re.compile(r"^(tests/\S+)(?: +# (.+))?$", re.MULTILINE)
ROOT = Path(__file__).parents[2]


def _expand(name: str) -> list[str]:
    """Return the directories that a name with `*` matches, as the shell does for `make test`."""
    if "*" not in name:
        return [name]
    return sorted(str(path.relative_to(ROOT)) for path in ROOT.glob(name))


# The guarantees and patterns that each directory or test id covers.
QUICK_TESTS: dict[str, list[str]] = {
    test: covered.split("; ") if covered else []
    for name, covered in LINE.findall((ROOT / "tests/quick.txt").read_text())
    for test in _expand(name)
}


def selects(name: str, test_id: str) -> bool:
    """Return whether pytest runs a test when it is given `name`: a directory, a file, a function or one case."""
    return test_id == name or test_id.startswith((f"{name}/", f"{name}::", f"{name}["))
