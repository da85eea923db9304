"""A check that follows the tutorial from its first line to its last. It installs from PyPI, so CI omits it.

It writes each code block that has a file name, runs each shell block, and compares the output with the block below it.
"""

import re
from pathlib import Path

from tests.repository.architecture.source_files import ROOT
from tests.repository.docs.file_copies import FILE_COPY
from tests.repository.examples.tutorial_pages import PAGES
from tests.support.port_ranges import private_port_offset
from tests.support.travel_copy import TRAVEL
from tests.support.user_shell import UserShell, user_shell
from tests.support.waiting import eventually

TUTORIAL = ROOT / "docs/tutorial"
COMMANDS = r"^```sh\n(?P<commands>.*?)^```\n(?:\n```text\n(?P<output>.*?)^```\n)?"
BLOCK = re.compile(f"{FILE_COPY.pattern}|{COMMANDS}", FILE_COPY.flags)
PORT = re.compile(r"(?<=127\.0\.0\.1:)[89]2\d\d")
TRIP_ID = re.compile(r"trip_[0-9a-f]{32}")
# What differs between two runs: ids, dates, times, durations, and the numbers and bars of a trace or a timeline.
VARIABLE_TEXT = re.compile(
    r"[0-9a-f]{32}|\d{4}-\d\d-\d\d \d\d:\d\d:\d\d|[\d,]+ (ms|spans)\b|^\d[\d,. ]*█*"
)


class Reader:
    """A runner of the tutorial that departs from it only to use free ports and the tested versions of packages."""

    def __init__(self, shell: UserShell, constraints: Path) -> None:
        self._shell = shell
        self._port_offset = private_port_offset()
        self._trip_id = ""
        pins = re.findall(
            r"^([\w.-]+==[^\\\n]+)", (ROOT / "requirements/dev.txt").read_text(), re.MULTILINE
        )
        constraints.write_text("\n".join(pins))
        shell.environ["PIP_CONSTRAINT"] = str(constraints)

    def follow(self, page: str) -> None:
        for block in BLOCK.finditer(page):
            if block["name"]:
                (self._shell.directory / block["name"]).write_text(block["code"])
            else:
                self._run(block["commands"], block["output"] or "")

    def _run(self, commands: str, expected: str) -> None:
        commands = self._move_ports(commands).replace(
            "dockyard up", f"dockyard up --port-offset {self._port_offset}"
        )
        commands = commands.replace("CHECKOUT", str(ROOT)).replace("TRIP_ID", self._trip_id)

        def run_and_compare() -> str:
            output = self._shell.run(commands)
            assert missing_lines(self._move_ports(expected), output) == [], f"{commands}\n{output}"
            return output

        # The tutorial tells the reader to repeat this command until all spans have arrived.
        output = (
            eventually(run_and_compare)
            if commands.startswith("dockyard trace")
            else run_and_compare()
        )
        print(f"$ {commands}{output}")
        if "Idempotency-Key" in commands:
            (self._trip_id,) = TRIP_ID.findall(output)

    def _move_ports(self, text: str) -> str:
        return PORT.sub(lambda port: str(int(port[0]) + self._port_offset), text)


def missing_lines(expected: str, output: str) -> list[str]:
    """Return the expected lines that the output lacks. `…` matches any text, and spacing and order are ignored."""
    printed = [" ".join(line.split()) for line in output.splitlines()]

    def is_printed(line: str) -> bool:
        parts = VARIABLE_TEXT.sub("…", " ".join(line.split())).split("…")
        pattern = ".*".join(re.escape(part.strip()) for part in parts)
        return any(re.fullmatch(pattern, candidate) for candidate in printed)

    return [line for line in expected.splitlines() if line and not is_printed(line)]


def source_files(directory: Path) -> dict[Path, str]:
    """Return a project's files by relative path, without its README, environment and caches."""
    paths = (
        path.relative_to(directory)
        for path in directory.rglob("*")
        if path.suffix in {".py", ".toml", ".ini"}
    )
    return {path: (directory / path).read_text() for path in paths if path.parts[0] != ".venv"}


def test_the_tutorial_works_and_ends_with_the_example(tmp_path: Path) -> None:
    assert set(PAGES) == {page.name for page in TUTORIAL.glob("*.md")}
    with user_shell() as shell:
        reader = Reader(shell, tmp_path / "constraints.txt")
        for page in PAGES:
            reader.follow((TUTORIAL / page).read_text())
        written, example = source_files(shell.directory), source_files(TRAVEL)

    assert written.keys() == example.keys()
    # The example's migrations were edited after they were generated.
    assert [
        path
        for path in example
        if written[path] != example[path] and "migrations" not in path.parts
    ] == []
