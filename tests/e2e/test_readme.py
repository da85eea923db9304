"""Tests that run the commands of the README and docs/shop.md, and check their output and links."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from dockyard.runtime.clock import IdGenerator, SystemClock
from tests.conftest import private_port_offset
from tests.waiting import eventually

ROOT = Path(__file__).parents[2]
BLOCK = re.compile(r"^```sh\n(?P<commands>.*?)^```\n(\n```text\n(?P<output>.*?)^```$)?", re.MULTILINE | re.DOTALL)
PATTERN_ROW = re.compile(r"^\| (?P<pattern>[^|]+) \| \[[^|]+\.py\) \| `(?P<command>[^`]+)`", re.MULTILINE)
LINK = re.compile(r"\]\((?!https?://)(?P<path>[^)#]*)(?:#(?P<anchor>[^)]+))?\)")
ADDRESS = re.compile(r"127\.0\.0\.1:(?P<port>[89]10\d)")
ORDER_ID = re.compile(r"\bord_\w+")
ASSIGNMENT = re.compile(r"(?P<name>[A-Z_]+)=\$\((?P<command>[^)]+)\)\s*(#.*)?")
COMMAND_TIMEOUT_SECONDS = 900
# Blocks that call these programs need Docker or a cluster, so tests/deploy runs them.
DEPLOYMENT_PROGRAMS = ("docker", "kubectl")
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
    "make test": "make test ARGS=tests/docs/test_builder.py",
    "bench --seconds 5": "bench --seconds 1",
}

# What each command in the README's table of patterns must print. For `order place`, this includes the order's trace.
PATTERN_OUTPUT: Mapping[str, Sequence[str]] = {
    "Four coordination modes": ["Refund 49.99 EUR", "Hold of 49.99 EUR", "1 passed"],
    "Orchestrated saga": ["rejected", "saga checkout", "compensate charge", "compensate deduct-stock"],
    "Choreographed saga": ["confirmed", "process OrderPlaced", "process StockDeducted", "process PaymentCharged"],
    "Try-confirm-cancel (TCC)": ["rejected", "try hold-stock", "cancel hold-stock"],
    "Two-phase commit": ["confirmed", "prepare-stock", "commit-stock"],
    "CQRS": ["The new table is at event", "1 passed"],
    "Event sourcing": ["OrderPlaced", "OrderConfirmed"],
    "Transactional outbox": ["publish OrderPlaced"],
    "Idempotency": ["confirmed"],
    "Retry with backoff": ["Attempt 6 failed", "1 passed"],
    "Circuit breaker": ["The breaker is half-open", "1 passed"],
    "Rate limiting": ["429 rate-limited", "Retry-After", "1 passed"],
    "Backpressure": ["429 backpressure", "Backlog: 0", "1 passed"],
    "Crash recovery": ["takes the saga over", "1 passed"],
    "Sagas that wait": ["The saga is waiting", "Refund 49.99 EUR", "1 passed"],
    "Repair": ["is parked", "dockyard tx retry", "1 passed"],
    "OpenTelemetry tracing": ["POST /v1/orders", "inventory", "payment", "shipping"],
    "Authentication and authorisation": ["HTTP/1.1 401", "www-authenticate: Bearer", "unauthenticated"],
}


@dataclass(frozen=True, slots=True)
class MarkdownCommandBlock:
    """A shell code block from a Markdown page, and the expected output in the `text` block below it."""

    commands: list[str]
    output: list[str]

    def calls(self, program: str) -> bool:
        return any(command.startswith(f"{program} ") for command in self.commands)


class DocumentedCommandRunner:
    """A shell that runs documented commands against a private platform, and fills in the latest ORDER_ID."""

    def __init__(self, home: Path) -> None:
        # MAKEFLAGS and ARGS of an outer `make test ARGS=…` must not reach the documented make commands.
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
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
        assert result.returncode == (1 if "# exit code 1" in command else 0), f"{command}\n{result.stdout}"
        if re.search("order place|Idempotency-Key", command) and (placed := ORDER_ID.search(result.stdout)):
            self.order_id = placed[0]
        return result.stdout

    def follow(self, page: str) -> None:
        """Run a Markdown page's shell blocks in order and check their output, skipping Docker and kubectl blocks."""
        local = [block for block in blocks(page) if not any(map(block.calls, DEPLOYMENT_PROGRAMS))]
        assert local, f"{page} has no commands"
        for block in local:
            self.check(block.commands, [line.replace("ORDER_ID", self.order_id) for line in block.output])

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
        command = ADDRESS.sub(lambda match: f"127.0.0.1:{int(match['port']) + self._port_offset}", command)
        replacements = {"dockyard up": f"dockyard up --port-offset {self._port_offset}", "ORDER_ID": self.order_id}
        for documented, actual in (replacements | LONGER_WAITS | SHORTER_COMMANDS).items():
            command = command.replace(documented, actual)
        return command


def blocks(page: str) -> list[MarkdownCommandBlock]:
    return [
        MarkdownCommandBlock(split_commands(match["commands"]), (match["output"] or "").splitlines())
        for match in BLOCK.finditer((ROOT / page).read_text())
    ]


def split_commands(text: str) -> list[str]:
    """Split a shell code block into commands. Indented lines continue the command above them."""
    return re.split(r"\n(?=\S)", text.strip())


def quick_start_commands(program: str) -> list[str]:
    """Return the commands of the README's quick start that uses `program`."""
    (block,) = (block for block in blocks("README.md") if block.calls(program))
    return block.commands


def pattern_commands() -> dict[str, str]:
    """Return the example command for each design pattern in the README's table, by pattern name."""
    return {row["pattern"]: row["command"] for row in PATTERN_ROW.finditer((ROOT / "README.md").read_text())}


def missing_lines(expected: Sequence[str], output: str) -> list[str]:
    """Return the expected lines that are not in the output. `…` matches any text."""
    patterns = {line: ".*".join(re.escape(part.strip()) for part in line.split("…")) for line in expected}
    return [line for line, pattern in patterns.items() if not re.search(pattern, output)]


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
def test_readme_commands_work_and_demonstrate_their_patterns(shell: DocumentedCommandRunner) -> None:
    shell.follow("README.md")

    commands = pattern_commands()
    for pattern, expected in PATTERN_OUTPUT.items():
        command = commands[pattern] + (" # exit code 1" if "rejected" in expected else "")
        shell.check([command, "dockyard trace ORDER_ID"] if "order place" in command else [command], expected)

    shell.run(commands["Idempotency"])
    shell.check([commands["Idempotency"]], [shell.order_id])


@pytest.mark.sweep
def test_the_shops_commands_print_the_documented_output(shell: DocumentedCommandRunner) -> None:
    shell.follow("docs/shop.md")


@pytest.mark.sweep
def test_authentication_and_tracing_commands_work(shell: DocumentedCommandRunner) -> None:
    shell.run("dockyard up --detach")
    shell.follow("docs/authentication.md")
    shell.follow("docs/console.md")
    shell.follow("docs/carts.md")

    (example,) = (block for block in blocks("docs/observability.md") if block.output)
    # The times differ in every run, so only the text after each bar is compared.
    spans = [line.rpartition("█")[2] for line in example.output if "█" in line]
    # On a busy machine, the request returns before the checkout has ended, and the command then polls.
    spans = [span.removesuffix(" rejected 201") for span in spans]
    shell.check(example.commands, spans)


def test_the_quick_start_begins_with_the_demo_and_the_tests() -> None:
    first_block = BLOCK.search((ROOT / "README.md").read_text().partition("\n## Quick start\n")[2])
    assert first_block
    assert re.fullmatch(r"make demo +# .*\d minutes.*\nmake test +# .*\d minutes.*\n", first_block["commands"])


def test_every_row_of_the_pattern_table_is_tested() -> None:
    assert pattern_commands().keys() == PATTERN_OUTPUT.keys()


@pytest.mark.parametrize(
    "page",
    [
        "README.md",
        "CONTRIBUTING.md",
        "docs/shop.md",
        "docs/configuration.md",
        "docs/authentication.md",
        "docs/console.md",
        "SECURITY.md",
    ],
)
def test_links_point_to_existing_files_and_headings(page: str) -> None:
    source = ROOT / page
    for link in LINK.finditer(source.read_text()):
        target = source.parent / link["path"] if link["path"] else source
        assert target.exists(), link[0]
        assert not link["anchor"] or link["anchor"] in anchors(target), link[0]
