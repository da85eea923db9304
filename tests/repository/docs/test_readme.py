"""Tests that run the commands of the README, its chapters and docs/shop/README.md, and check their output and links."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path

import pytest

from dockyard.clock import IdGenerator, SystemClock
from tests.repository.docs.readme_blocks import (
    BLOCK,
    REJECTED_ORDER,
    ROOT,
    blocks,
    local_blocks,
    missing_from_run,
    missing_lines,
    pattern_rows,
    tour_blocks,
)
from tests.support.port_ranges import private_port_offset
from tests.support.waiting import eventually

LINK = re.compile(r"\]\((?!https?://)(?P<path>[^)#]*)(?:#(?P<anchor>[^)]+))?\)")
ADDRESS = re.compile(r"127\.0\.0\.1:(?P<port>[89]10\d)")
ORDER_ID = re.compile(r"\bord_\w+")
ASSIGNMENT = re.compile(r"(?P<name>[A-Z_]+)=\$\((?P<command>[^)]+)\)\s*(#.*)?")
COMMAND_TIMEOUT_SECONDS = 900
# Spans and log lines arrive in the background, so the output of these commands grows for a while.
EVENTUALLY_COMPLETE = ("dockyard trace", "dockyard logs", "dockyard order show")
# A busy machine can exceed the documented waits for an order.
LONGER_WAITS = {
    "order place": "order place --wait 60",
    "order cancel": "order cancel --wait 60",
    "wait=10": "wait=60",
    '"wait_seconds": 10': '"wait_seconds": 25',
}
SHORTER_COMMANDS = {
    "make demo": "make demo ARGS='--orders 60'",
    "make test": "make test ARGS=tests/repository/docs/test_builder.py",
    "bench --seconds 5": "bench --seconds 1",
}


class DocumentedCommandRunner:
    """A shell that runs documented commands against a private platform, and fills in the latest ORDER_ID."""

    def __init__(self, home: Path) -> None:
        # MAKEFLAGS and ARGS of an outer `make test ARGS=…` must not reach the documented make commands.
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("MAKE", "MFLAGS"))
        }
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        self._environ = {**inherited, "PATH": path, "DOCKYARD_HOME": str(home), "ARGS": ""}
        self._port_offset = private_port_offset()
        self.order_id = "ORDER_ID"

    def run(self, command: str) -> str:
        """Run a documented shell command and return its output. It must exit with 0, or 1 if its comment says so.

        Each command has its own process, so `NAME=$(command)` stores the output in the environment of later commands.
        """
        if assignment := ASSIGNMENT.fullmatch(command):
            self._environ[assignment["name"]] = self.run(assignment["command"]).rstrip("\n")
            return ""
        result = subprocess.run(
            ["bash", "-c", self._adapt(command)],
            cwd=ROOT,
            env=self._environ,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_TIMEOUT_SECONDS,
            check=False,
        )
        exit_code = 1 if "# exit code 1" in command or command == REJECTED_ORDER else 0
        assert result.returncode == exit_code, f"{command}\n{result.stdout}"
        if re.search("order place|Idempotency-Key", command) and (
            placed := ORDER_ID.search(result.stdout)
        ):
            self.order_id = placed[0]
        return result.stdout

    def follow(self, page: str) -> None:
        """Run a Markdown page's shell blocks in order and check their output, skipping Docker and kubectl blocks."""
        local = local_blocks(page)
        assert local, f"{page} has no commands"
        for block in local:
            self.check(
                block.commands, [line.replace("ORDER_ID", self.order_id) for line in block.output]
            )

    def check(self, commands: Sequence[str], expected: Sequence[str]) -> None:
        """Run shell commands, and check that their output contains the expected lines.

        If the last command reads traces, logs or an order, it is repeated until the lines appear.
        """
        earlier = "".join(self.run(command) for command in commands[:-1])

        def check_last() -> None:
            output = earlier + self.run(commands[-1])
            assert missing_lines(expected, output) == [], "\n".join([*commands, output])

        if commands[-1].startswith(EVENTUALLY_COMPLETE):
            eventually(check_last)
        else:
            check_last()

    def _adapt(self, command: str) -> str:
        command = ADDRESS.sub(
            lambda match: f"127.0.0.1:{int(match['port']) + self._port_offset}", command
        )
        replacements = {
            "dockyard up": f"dockyard up --port-offset {self._port_offset}",
            "ORDER_ID": self.order_id,
        }
        for documented, actual in (replacements | LONGER_WAITS | SHORTER_COMMANDS).items():
            command = command.replace(documented, actual)
        return command


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub generates for a page's headings."""
    headings = re.findall(r"^#+ (.+)$", page.read_text(), re.MULTILINE)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.fixture
def shell(server_directory: Path) -> Iterator[DocumentedCommandRunner]:
    shell = DocumentedCommandRunner(server_directory / IdGenerator(SystemClock()).new("docs"))
    yield shell
    shell.run("dockyard down")


@pytest.mark.sweep
def test_the_readmes_commands_print_the_documented_output(shell: DocumentedCommandRunner) -> None:
    demo, order, api = local_blocks("README.md")
    shell.check(demo.commands, demo.output)
    assert missing_from_run(order.output, "".join(map(shell.run, order.commands))) == []
    shell.check(
        ["dockyard trace"], ["POST /v1/orders", "compensate charge", "compensate deduct-stock"]
    )
    shell.check(api.commands, api.output)


@pytest.mark.sweep
@pytest.mark.parametrize("row", pattern_rows(), ids=lambda row: row["pattern"])
def test_a_chapters_commands_print_its_outputs_and_spans(
    shell: DocumentedCommandRunner, row: re.Match[str]
) -> None:
    without, demonstration = tour_blocks(row["chapter"])
    shell.run("dockyard up --detach")
    assert missing_from_run(without.output, shell.run(*without.commands)) == []
    output = shell.run(*demonstration.commands)
    assert missing_from_run(demonstration.output, output) == [], output

    advice = (ROOT / row["chapter"]).read_text().rpartition("```\n")[2].partition("##")[0]
    quoted = re.findall(r"`([^`]+)`", advice)
    commands = [text for text in quoted if text.startswith("dockyard ")]
    shell.check(commands, [text for text in quoted if text not in commands])


@pytest.mark.sweep
def test_the_shops_commands_print_the_documented_output(shell: DocumentedCommandRunner) -> None:
    shell.follow("docs/shop/README.md")


@pytest.mark.sweep
def test_the_commands_for_authentication_the_console_and_carts_work(
    shell: DocumentedCommandRunner,
) -> None:
    shell.run("dockyard up --detach")
    shell.follow("docs/operate/authentication.md")
    shell.follow("docs/shop/console.md")
    shell.follow("docs/shop/carts.md")


def test_the_quick_start_begins_with_the_demo_and_the_tests() -> None:
    first_block = BLOCK.search((ROOT / "README.md").read_text().partition("\n## Quick start\n")[2])
    assert first_block
    assert first_block["commands"] == "make demo\nmake test\n"


def test_the_readmes_commands_have_no_comments_or_placeholders() -> None:
    """An interactive zsh, the default shell of macOS, passes a pasted comment to the command as arguments."""
    commands = [command for block in blocks("README.md") for command in block.commands]
    assert [command for command in commands if re.search("#|ORDER_ID", command)] == []


def test_each_pattern_has_a_chapter_a_plain_file_and_a_file_in_the_shop() -> None:
    folder = ROOT / "docs/patterns"
    chapters = set(folder.iterdir()) - {folder / "README.md"}
    assert {ROOT / row["chapter"] for row in pattern_rows()} == chapters

    services_page = (ROOT / "services/README.md").read_text()
    for row in pattern_rows():
        assert row["plain"] in (ROOT / row["chapter"]).read_text()
        assert re.search(rf"{row['chapter']}\)[^|]*\| \[{row['shop']}\]", services_page), row[0]


def test_a_recorded_run_matches_other_times_but_not_other_words_or_amounts() -> None:
    recorded = [" 0.4 s  Charge 49.99 EUR for ord_" + "a" * 32 + "  ███"]
    assert missing_from_run(recorded, "12.0 s  Charge 49.99 EUR\n   for ord_" + "b" * 32) == []
    assert missing_from_run(recorded, " 0.4 s  Charge 99.98 EUR for ord_") == recorded
    assert missing_from_run(recorded, " 0.4 s  Refund 49.99 EUR for ord_") == recorded


@pytest.mark.parametrize(
    "page",
    [
        "README.md",
        ".github/CONTRIBUTING.md",
        "docs/shop/README.md",
        "docs/reference/configuration.md",
        "docs/operate/authentication.md",
        "docs/shop/console.md",
        ".github/SECURITY.md",
    ],
)
def test_links_point_to_existing_files_and_headings(page: str) -> None:
    source = ROOT / page
    for link in LINK.finditer(source.read_text()):
        target = source.parent / link["path"] if link["path"] else source
        assert target.exists(), link[0]
        assert not link["anchor"] or link["anchor"] in anchors(target), link[0]
