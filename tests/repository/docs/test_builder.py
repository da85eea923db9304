"""Tests of the site builder's own steps. They do not need the documentation tools, which `make docs` installs."""

from pathlib import Path

from docs.builder import checks
from docs.builder.dialect import from_github
from docs.builder.pages import MOVED_PAGES, PageWriter
from docs.builder.public_api import PUBLIC_MODULES
from tests.repository.architecture.source_files import ROOT


def write_files(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_links_out_of_docs_lead_to_pages_of_their_files(tmp_path: Path) -> None:
    page = "[a](../../libs/a.py) [b](../../lab#run) [c](../../README.md) `[d](code)` [e](../../gone.py)\n"
    files = {
        "docs/how-to/x.md": page,
        "README.md": "[x](docs/how-to/x.md)",
        "libs/a.py": "A = 1\n",
        "lab/README.md": "[x](../README.md)",
    }
    write_files(tmp_path, files)
    writer = PageWriter(tmp_path, tmp_path / "out", {})

    writer.write_all()

    assert (tmp_path / "out/how-to/x.md").read_text() == (
        "[a](../repository/libs/a.py/index.md) [b](../repository/lab/README.md#run) [c](../index.md) `[d](code)` "
        "[e](../../gone.py)\n"
    )
    assert "A = 1" in (tmp_path / "out/repository/libs/a.py/index.md").read_text()
    assert (tmp_path / "out/repository/lab/README.md").read_text() == "[x](../../index.md)"
    assert (tmp_path / "out/index.md").read_text() == "[x](how-to/x.md)"
    assert writer.problems == ["docs/how-to/x.md: the link to ../../gone.py is broken"]


def test_nested_lists_get_blank_lines_and_four_spaces() -> None:
    assert (
        from_github("Steps:\n1. Set:\n   - a\n2. Run.") == "Steps:\n\n1. Set:\n\n    - a\n\n2. Run."
    )


def test_the_navigation_must_list_exactly_the_pages(tmp_path: Path) -> None:
    records = "[1](1.md), and [a page that is no record](../new.md)"
    write_files(tmp_path, {"adr/README.md": records, "adr/1.md": "", "adr/2.md": "", "new.md": ""})
    section = {"Section": ["adr/README.md", {"Old": "old.md"}]}

    problems = checks.navigation(tmp_path, [*MOVED_PAGES.values(), section])

    assert [problem.partition(":")[0] for problem in problems] == [
        "docs/adr/2.md",
        "docs/new.md",
        "docs/old.md",
    ]


def test_the_index_must_link_to_each_page_directly(tmp_path: Path) -> None:
    files = {"README.md": "[a](a/README.md)", "a/README.md": "[b](b.md)", "a/b.md": ""}
    write_files(tmp_path, files)

    assert list(checks.index(tmp_path)) == ["docs/a/b.md: link to the page from docs/README.md"]


def test_every_page_is_two_clicks_from_the_readme() -> None:
    assert "](docs/README.md)" in (ROOT / "README.md").read_text()
    assert list(checks.index(ROOT / "docs")) == []


def test_the_index_does_not_replace_the_home_page(tmp_path: Path) -> None:
    write_files(tmp_path, {"README.md": "[a](docs)", "docs/README.md": "[b](../README.md)"})

    PageWriter(tmp_path, tmp_path / "out", {}).write_all()

    pages = {page.name: page.read_text() for page in (tmp_path / "out").iterdir()}
    assert pages == {"index.md": "[a](contents.md)", "contents.md": "[b](index.md)"}


def test_built_pages_must_have_their_targets_and_load_nothing_from_other_hosts(
    tmp_path: Path,
) -> None:
    html = '<a href="a/#x"><a href="https://example.com"><a href="a/#y"><a href="b/"><script src="//cdn.example/s.js">'
    write_files(tmp_path, {"index.html": html, "a/index.html": '<h1 id="x">'})

    assert list(checks.links(tmp_path)) == [
        "index.html: loads //cdn.example/s.js from another host",
        "index.html: the anchor of a/#y does not exist",
        "index.html: the link to b/ is broken",
    ]


def test_every_public_module_has_a_reference_page() -> None:
    assert {path.stem for path in (ROOT / "docs/reference/api").glob("*.md")} >= set(PUBLIC_MODULES)
