"""Tests that every code block in the documents is compared with a file or checked by a test, and shows on GitHub."""

import ast
import re
import shlex
import subprocess
import textwrap
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from typing import Any

import pytest
import typer
from markdown_it import MarkdownIt
from typer.core import TyperGroup

from dockyard_cli.cli import load_all_commands
from tests.repository.architecture.source_files import ROOT, modules
from tests.repository.docs.file_copies import FILE_COPY, PAGES
from tests.repository.examples import tutorial_pages

# The blocks that a test runs or compares, by page and language. The test's file must name the page.
TESTED_BLOCKS = {
    ("README.md", "text"): "tests/repository/docs/test_readme.py",
    ("docs/operate/authentication.md", "text"): "tests/repository/docs/test_readme.py",
    ("docs/shop/carts.md", "text"): "tests/repository/docs/test_readme.py",
    ("docs/operate/data-retention.md", "sql"): "tests/framework/erasure/test_erasure.py",
    ("docs/operate/deployment.md", "json"): "tests/repository/docs/test_examples.py",
    ("docs/how-to/add-a-checkout-participant.md", "diff"): "tests/repository/template/guides.py",
    ("docs/how-to/add-a-checkout-participant.md", "python"): "tests/repository/template/guides.py",
    ("docs/how-to/add-a-field-to-an-order.md", "diff"): "tests/repository/template/guides.py",
    ("docs/how-to/add-a-read-model.md", "diff"): "tests/repository/template/guides.py",
    ("docs/how-to/add-a-service.md", "text"): "tests/cli/generator/generator_checks.py",
    ("docs/how-to/develop-and-debug.md", "json"): "tests/cli/development/test_dev.py",
    ("docs/how-to/releases.md", "text"): "tests/repository/examples/test_how_to_guides.py",
    ("docs/shop/README.md", "text"): "tests/repository/docs/test_readme.py",
    **{
        (f"docs/tutorial/{page}", "text"): "tests/repository/examples/tutorial_pages.py"
        for page in tutorial_pages.PAGES
    },
}
# tests/repository/docs/test_framework_guide.py runs this example, which has no file.
RUN_EXAMPLE = ("docs/how-to/build-your-own-system.md", "trips/main.py")
# tests/repository/docs/test_readme.py runs the commands of these pages, and compares their outputs.
CHAPTERS = "docs/patterns/"
# Includes, titles of blocks, admonitions, tabs, mkdocstrings, definition lists, attribute lists and tables of contents.
SITE_ONLY_SYNTAX = re.compile(
    r"-8<-|^ *(```[\w-]* +\S|!!! |\?\?\?\+? |=== |::: |: +\S|\[TOC\])|\{(:| [#.])", re.MULTILINE
)
EXCERPT = re.compile(r"(?:#|//) (?P<path>[\w./-]+\.\w+)\n(?P<code>.*)", re.DOTALL)
# The command may follow variables or `$(`, or be the container of that name.
DOCKYARD_COMMAND = re.compile(
    r"(?:^(?:\w+=\S+ )*|\$\(|&& |--rm (?:-T )?|\.venv/bin/)dockyard "
    r"""((?:'[^']*'|"[^"]*"|[^|)>&;#\n'"])*)""",
    re.MULTILINE,
)


@dataclass(frozen=True, slots=True)
class CodeBlock:
    page: str
    language: str
    code: str


def code_blocks(page: str, text: str) -> Iterator[CodeBlock]:
    for token in MarkdownIt().parse(text):
        if token.type in ("fence", "code_block"):
            yield CodeBlock(page, token.info.partition(" ")[0], token.content)


def find_problems(block: CodeBlock) -> list[str]:
    excerpt = EXCERPT.fullmatch(block.code)
    if block.language == "sh":
        return list(shell_problems(block.code))
    if (block.page, block.language) in TESTED_BLOCKS:
        return []
    if excerpt and (ROOT / excerpt["path"]).is_file():
        return (
            []
            if is_excerpt(excerpt["code"], excerpt["path"])
            else [f"this is not an excerpt of {excerpt['path']}"]
        )
    # `make docs` draws the diagrams.
    is_run = excerpt is not None and (block.page, excerpt["path"]) == RUN_EXAMPLE
    is_chapter = block.page.startswith(CHAPTERS) and not block.page.endswith("README.md")
    is_run |= is_chapter and block.language == "text"
    if is_run or block.language == "mermaid":
        return []
    return [
        "nothing checks this block: make it a copy or an excerpt, or test it and add it to TESTED_BLOCKS"
    ]


def is_excerpt(code: str, path: str) -> bool:
    """Return whether a file has the code at one depth of indentation, with a line `# ...` for each omission."""

    def normalise(text: str) -> str:
        return "".join(f"\n{line}\n" for line in text.splitlines() if line.strip())

    source = normalise((ROOT / path).read_text())
    for depth in range(4):
        parts = re.split(r"(?m)^ *# \.\.\.$", textwrap.indent(code, "    " * depth))
        if re.search(".*?".join(re.escape(normalise(part)) for part in parts), source, re.DOTALL):
            return True
    return False


def shell_problems(script: str) -> Iterator[str]:
    """Check a script's syntax, and parse its `dockyard` commands without running them."""
    if error := subprocess.run(
        ["bash", "-n"], input=script, capture_output=True, text=True, check=False
    ).stderr:
        yield error
    for arguments in DOCKYARD_COMMAND.findall(script.replace("\\\n", " ")):
        command, words = command_line(), shlex.split(arguments)
        while isinstance(command, TyperGroup) and words and not words[0].startswith("-"):
            command = command.commands.get(words.pop(0))
        if command is None:
            yield f"there is no command `dockyard {arguments}`"
            continue
        try:
            command.make_parser(typer.Context(command)).parse_args(words)
        except typer.TyperException as usage_error:
            yield f"`dockyard {arguments}`: {usage_error.format_message()}"


@cache
def command_line() -> Any:
    return load_all_commands()


def test_every_code_block_is_checked() -> None:
    """tests/repository/transcripts/test_file_copies.py checks the copies of whole files."""
    blocks = [
        block
        for page in PAGES
        for block in code_blocks(page, FILE_COPY.sub("", (ROOT / page).read_text()))
    ]
    assert {(block.page, block.language) for block in blocks} >= TESTED_BLOCKS.keys()
    assert [
        f"{block.page}: {problem}\n{block.code}"
        for block in blocks
        for problem in find_problems(block)
    ] == []


def test_no_page_has_syntax_that_github_does_not_render() -> None:
    pages = [
        *PAGES,
        *(
            str(path.relative_to(ROOT))
            for path in [*ROOT.glob("*.md"), *ROOT.glob("[a-z]*/**/README.md")]
        ),
    ]
    lines = ((page, line) for page in pages for line in (ROOT / page).read_text().splitlines())
    assert [(page, line) for page, line in lines if SITE_ONLY_SYNTAX.search(line)] == []


def test_a_generated_page_links_to_its_source() -> None:
    """On GitHub, the generated part is missing."""
    for page in PAGES:
        text = (ROOT / page).read_text()
        assert "<!-- make docs:" not in text or re.search(r"\]\([./]+/(libs|proto)/", text), page


def test_the_tests_of_blocks_name_their_pages() -> None:
    unnamed = [
        page
        for (page, _), test in TESTED_BLOCKS.items()
        if page.rpartition("/")[2] not in (ROOT / test).read_text()
    ]
    assert unnamed == []


def test_the_examples_in_docstrings_are_python() -> None:
    definitions = (ast.Module, ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
    examples = [
        (path, code)
        for path, tree in modules("libs")
        for node in ast.walk(tree)
        if isinstance(node, definitions)
        for code in re.findall(r"```python\n(.*?)```", ast.get_docstring(node) or "", re.DOTALL)
    ]
    assert examples
    for path, code in examples:
        ast.parse(textwrap.dedent(code), f"a docstring in {path}")


@pytest.mark.parametrize(
    ("language", "code"),
    [
        ("python", "print(1)\n"),
        ("python", ""),
        ("python", "# examples/travel/contracts.py\nclass Unknown(BaseModel):\n"),
        (
            "python",
            "# examples/travel/contracts.py\nclass SeatRequest(BaseModel):\nclass RoomRequest(BaseModel):\n",
        ),
        (
            "python",
            "# examples/travel/contracts.py\nclass RoomRequest(BaseModel):\nclass SeatRequest(BaseModel):\n",
        ),
        ("sh", "dockyard tx explain ID\n"),
        ("sh", "TOKEN=$(dockyard token ada --forever)\n"),
        ("sh", "if true; then\n"),
    ],
)
def test_a_wrong_block_is_reported(language: str, code: str) -> None:
    assert find_problems(CodeBlock("docs/new.md", language, code))
