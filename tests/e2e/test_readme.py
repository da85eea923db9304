"""Every command of the README is run, in order, against an instance of its own; what it shows is what came out."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.conftest import own_offset

ROOT = Path(__file__).parents[2]
BLOCK = re.compile(r"^```(?P<language>\w+)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)
ADDRESS = re.compile(r"127\.0\.0\.1:(?P<port>[89]10\d)")
BLOCK_SECONDS_MAX = 300
# Blocks with these need an engine, or the tools of a cluster: tests/deploy/ has tests that run them.
DEPLOYING = ("docker", "kubectl")
# The README's demo and its measurement are the real ones; here they need not be as long.
DEMO_ARGUMENTS = "--orders 60"
BENCH_SECONDS = ("--seconds 5", "--seconds 1")


@dataclass(frozen=True, slots=True)
class Step:
    """One block of commands, and the lines the README says it shows; `…` stands for anything."""

    line: int
    commands: str
    shown: tuple[str, ...]

    def calls(self, program: str) -> bool:
        return re.search(rf"^{program}\b", self.commands, re.MULTILINE) is not None


@dataclass(frozen=True, slots=True)
class Instance:
    """An environment in which the README's commands meet an instance of their own."""

    environ: Mapping[str, str]
    port_offset: int

    def run(self, commands: str) -> subprocess.CompletedProcess[str]:
        moved = ADDRESS.sub(lambda match: f"127.0.0.1:{int(match['port']) + self.port_offset}", commands)
        moved = moved.replace(*BENCH_SECONDS)
        return subprocess.run(
            ["bash", "-euo", "pipefail", "-c", moved],
            cwd=ROOT,
            env=self.environ,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=BLOCK_SECONDS_MAX,
            check=False,
        )


def steps(text: str) -> list[Step]:
    """The `sh` blocks in order, each with the `text` block that follows it directly."""
    blocks = list(BLOCK.finditer(text))
    found = []
    for number, block in enumerate(blocks):
        if block["language"] == "sh":
            following = blocks[number + 1] if number + 1 < len(blocks) else None
            shows = following is not None and following["language"] == "text"
            between = text[block.end() : following.start()] if following else ""
            shown = following["text"].splitlines() if following and shows and not between.strip() else []
            found.append(Step(text[: block.start()].count("\n") + 1, block["text"], tuple(shown)))
    return found


def way_in(program: str) -> list[str]:
    """The commands by which the README leads there."""
    (step,) = (one for one in steps((ROOT / "README.md").read_text()) if one.calls(program))
    return step.commands.splitlines()


def missing(shown: tuple[str, ...], output: str) -> list[str]:
    """The lines that the README shows and the output lacks."""
    patterns = {line: ".*".join(re.escape(part.strip()) for part in line.strip().split("…")) for line in shown}
    return [line for line, pattern in patterns.items() if not re.search(pattern, output)]


@pytest.fixture
def instance(server_directory: Path) -> Iterator[Instance]:
    binaries = Path(sys.executable).parent
    # What `make test ARGS=…` tells the makes below it is not meant for the README's.
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
    environ = {
        **inherited,
        "PATH": f"{binaries}{os.pathsep}{os.environ['PATH']}",
        "DOCKYARD_HOME": str(server_directory / "readme"),
        "ARGS": DEMO_ARGUMENTS,
    }
    started = Instance(environ, own_offset())
    up = started.run(f"dockyard up --detach --port-offset {started.port_offset}")
    assert up.returncode == 0, up.stdout
    yield started
    down = started.run("dockyard down")
    assert down.returncode == 0, down.stdout


@pytest.mark.sweep
@pytest.mark.parametrize("page", ["README.md", "docs/walkthrough.md"])
def test_documented_commands_succeed_and_print_the_documented_output(instance: Instance, page: str) -> None:
    readme = [one for one in steps((ROOT / page).read_text()) if not any(map(one.calls, DEPLOYING))]
    assert readme
    for step in readme:
        done = instance.run(step.commands)
        where = f"{page}:{step.line}\n{step.commands}\n{done.stdout}"
        assert done.returncode == 0, where
        assert missing(step.shown, done.stdout) == [], where


@pytest.mark.parametrize("program", ["make demo", *DEPLOYING])
def test_each_way_in_takes_three_commands_at_most(program: str) -> None:
    assert 1 <= len(way_in(program)) <= 3


def test_a_block_goes_with_the_output_right_below_it() -> None:
    text = "# T\n```sh\none\n```\n\n```text\nfirst … line\n```\nwords\n```sh\ntwo\n```\nmore\n```text\nnot two's\n```\n"
    assert steps(text) == [Step(2, "one\n", ("first … line",)), Step(10, "two\n", ())]


def test_a_line_that_did_not_come_out_is_missing() -> None:
    assert missing(("order … confirmed",), "order ord_1 is confirmed") == []
    assert missing(("order … confirmed",), "order ord_1 is rejected") == ["order … confirmed"]
