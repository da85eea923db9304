"""The conversion of the repository's Markdown files into the pages that Zensical renders."""

import hashlib
import os
import re
import shutil
from collections.abc import Mapping
from importlib.metadata import version
from pathlib import Path

# The tests of this module run without the documentation tools.
lazy import mermaidx

from docs.builder.dialect import from_github

# Code comes first in the pattern, so that text in code is never taken for a link.
ELEMENT = re.compile(
    r"^(?P<indent> *)(?P<fence>`{3,})(?P<language>[^\n`]*)\n(?P<code>.*?)^ *(?P=fence)$"
    r"|(?P<ticks>`+)[^`]+(?P=ticks)"
    r"|\]\((?![a-z]+:)(?P<path>[^)#\s]+)(?P<anchor>#[^)\s]*)?\)",
    re.MULTILINE | re.DOTALL,
)
GENERATED = re.compile(r"^<!-- make docs: (?P<name>[\w.]+) -->$", re.MULTILINE)
# Files that have another path on the site. Zensical would take docs/README.md for the home page.
MOVED_PAGES = {
    "README.md": "index.md",
    "docs/README.md": "contents.md",
    "k8s/README.md": "operate/kubernetes.md",
}
ASSET_SUFFIXES = (".css", ".png", ".svg")
CONTENT_SUFFIXES = (".md", *ASSET_SUFFIXES)
LANGUAGES = {
    ".pyi": "python",
    ".proto": "protobuf",
    ".yml": "yaml",
    ".txt": "text",
    ".in": "text",
    "": "text",
}
SOURCE_PAGE_HEADER = "---\nsearch:\n  exclude: true\nhide: [navigation, toc]\n---\n\n"


class PageWriter:
    """A writer of the pages in docs/, and of a page under repository/ for every other file that they link to.

    The repository's README.md becomes the home page.

    Args:
        root: The repository.
        output: The directory to write to.
        generated: The Markdown that replaces each line `<!-- make docs: NAME -->`, by name.

    Attributes:
        problems: A message for each link whose target does not exist.
    """

    def __init__(self, root: Path, output: Path, generated: Mapping[str, str]) -> None:
        self._root = root
        self._docs = root / "docs"
        self._output = output
        self._generated = generated
        self._written: set[Path] = set()
        self.problems: list[str] = []

    def write_all(self) -> None:
        self._write(self._root / "README.md")
        for path in sorted(self._docs.rglob("*")):
            if path.suffix in CONTENT_SUFFIXES:
                self._write(path)

    def _write(self, source: Path) -> Path:
        """Write the page of a file or directory, unless that is done, and return the page's path."""
        if (source / "README.md").is_file():
            source /= "README.md"

        page = self._page_path(source)
        if source in self._written:
            return page

        self._written.add(source)
        page.parent.mkdir(parents=True, exist_ok=True)
        if source.suffix in ASSET_SUFFIXES:
            shutil.copyfile(source, page)
        elif source.suffix == ".md":
            page.write_text(self._render_markdown(source, page))
        else:
            page.write_text(self._render_source(source))

        return page

    def _page_path(self, source: Path) -> Path:
        name = source.relative_to(self._root)
        if str(name) in MOVED_PAGES:
            return self._output / MOVED_PAGES[str(name)]

        is_content = source.suffix in CONTENT_SUFFIXES
        if is_content and source.is_relative_to(self._docs):
            return self._output / source.relative_to(self._docs)

        # Zensical skips names that start with a dot.
        parts = [re.sub(r"^\.", "dot-", part) for part in name.parts]
        path = self._output.joinpath("repository", *parts)
        return path if is_content else path / "index.md"

    def _render_markdown(self, source: Path, page: Path) -> str:
        text = from_github(source.read_text())
        text = ELEMENT.sub(lambda match: self._convert(match, source, page), text)
        return GENERATED.sub(lambda match: self._generated[match["name"]], text)

    def _render_source(self, source: Path) -> str:
        """Return a page that shows a source file, or lists a directory."""
        if source.is_dir():
            language = "text"
            code = "\n".join(self._list_files(source)) + "\n"
        else:
            language = LANGUAGES.get(source.suffix, source.suffix[1:]) + ' linenums="1"'
            code = source.read_text()

        name = source.relative_to(self._root)
        return f"{SOURCE_PAGE_HEADER}# `{name}`\n\n``````{language}\n{code}``````\n"

    def _list_files(self, directory: Path) -> list[str]:
        """Return the names in a directory, without those of hidden files and caches."""
        hidden = (".", "__pycache__")
        paths = sorted(path for path in directory.iterdir() if not path.name.startswith(hidden))
        return [f"{path.name}/" if path.is_dir() else path.name for path in paths]

    def _convert(self, element: re.Match[str], source: Path, page: Path) -> str:
        """Replace a diagram with its image, and point a link at its target's page. Keep code."""
        if element["language"] == "mermaid":
            return element["indent"] + self._draw(element["code"], page)
        if element["path"] is None:
            return element[0]

        target = Path(os.path.normpath(source.parent / element["path"]))
        if not (target.is_relative_to(self._root) and target.exists()):
            name = source.relative_to(self._root)
            self.problems.append(f"{name}: the link to {element['path']} is broken")
            return element[0]

        target_page = self._write(target)
        link = os.path.relpath(target_page, page.parent)
        anchor = element["anchor"] or ""
        return f"]({link}{anchor})"

    def _draw(self, diagram: str, page: Path) -> str:
        """Draw a Mermaid diagram, and return the Markdown that shows it. Drawing is slow, so the files are cached."""
        digest = hashlib.sha256(f"{version('mermaidx')}{diagram}".encode()).hexdigest()
        cached = self._output.with_name("diagrams") / f"diagram-{digest[:12]}.svg"
        if not cached.exists():
            cached.parent.mkdir(exist_ok=True)
            mermaidx.render(diagram, theme="neutral").save(str(cached))

        shutil.copyfile(cached, page.with_name(cached.name))
        return f"[![Diagram]({cached.name}){{ .diagram }}]({cached.name})"
