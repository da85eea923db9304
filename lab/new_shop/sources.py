"""The files of this repository that a new shop gets, and what changes in them because the project lacks the others."""

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

import tomlkit

from dockyard_cli.deployment.render import MARKER
from dockyard_cli.errors import HostEnvironmentError
from lab.new_shop.parts import PARTS, Edits, Part

# Nothing else is copied, and no hidden file. So the `.env` files and `secrets` directories of a checkout stay there.
PATTERNS = (
    "LICENSE",
    "dockyard.toml",
    "services/README.md",
    "services/**/*.py",
    "services/**/*.cql",
    "services/*/templates/**/*.html",
    "services/*/static/**/*.*",
    "libs/shop/**/*.py",
    "libs/shop_cli/**/*.py",
    "proto/**/*.proto",
    "tests/shop/**/*.py",
    "tests/test_*.py",
    "docs/how-to/add-a-checkout-participant.md",
    "docs/how-to/add-a-field-to-an-order.md",
    "docs/how-to/add-a-read-model.md",
    "docs/how-to/replace-the-payment-provider.md",
    "deploy/backup",
    "deploy/digests",
    "deploy/images",
    "deploy/restore",
    "deploy/*.yml",
    "deploy/keycloak/realm.json",
    "deploy/observability/**/*.json",
    "deploy/observability/**/*.y*ml",
    "k8s/README.md",
    "k8s/components/*/*.yaml",
    "k8s/overlays/*/*.yaml",
    "k8s/values/*.yaml",
)
# The framework's protobuf files, and the stubs, which are compiled again.
LEFT_OUT = re.compile(r"proto/dockyard/.*|.*_pb2(_grpc)?\.py")
# The directories that have another place in a project.
MOVES = {"libs/shop": "services/shop", "tests/shop/": "tests/", "tests.shop": "tests"}

# The changes in every copy.
EDITS: Edits = {
    "dockyard.toml": {
        r"; docs/reference/configuration.md describes its format": "",
        r'\["services", "libs"\]': '["services"]',
        r'#.*\nplugin = "lab.plugin"': 'plugin = "shop_cli.plugin"',
        r"snapshot = .*\n": "",
        r"dockerfile = .*\n": "",
    },
    "deploy/digests": {"deploy/Dockerfile": "Dockerfile"},
    "deploy/images": {"deploy/Dockerfile": "Dockerfile", r"# .*deploy/offline/bases.*\n": ""},
    # The project's only image has the Kafka client.
    "deploy/docker-compose.kafka.yml": {r"  service-image:\n.*\n.*runtime-kafka.*\n\n": ""},
    "k8s/README.md": {
        r"# Dockyard on Kubernetes": "# Kubernetes",
        r" \(\[ADR \d+\]\S+\)\)": "",
        r"These examples are rendered by .*, but have": "These examples have",
        r"(?s)\n## Tests\n.*": "",
    },
    "services/README.md": {r"(?s)\nTo make the shop your own.*": ""},
    "services/cart/parts.py": {"make install-cassandra-driver": "make install"},
}

LINK = re.compile(r"\[(?P<text>[^]]+)\]\((?!https?:)(?P<path>[^)#]+)(#[^)]*)?\)")
PAGE = r"docs/[\w/-]+\.md"
# A sentence or a parenthesis that only refers to a page or to a decision record.
REFERENCE = re.compile(rf"\s+See[\s#]+({PAGE}|ADR \d+)\.| \(see ({PAGE})\)")


def find_sources(repository: Path, parts: Collection[str]) -> Iterator[Path]:
    """Yield the hand-written files of a copy that has these optional parts, relative to the repository."""
    omitted = [part for name, part in PARTS.items() if name not in parts]
    for pattern in PATTERNS:
        for file in sorted(repository.glob(pattern)):
            path = file.relative_to(repository)
            if any(part.startswith(".") for part in path.parts):
                continue

            if LEFT_OUT.fullmatch(path.as_posix()) or any(part.has_file(path) for part in omitted):
                continue

            first_line = file.read_bytes().partition(b"\n")[0]
            if MARKER.encode() not in first_line:
                yield path


def is_among_sources(repository: Path, directory: Path) -> bool:
    """Return whether a directory is inside one from which files are copied."""
    tops = {Path(pattern).parts[0] for pattern in PATTERNS}
    return any(directory.resolve().is_relative_to(repository.resolve() / top) for top in tops)


def move(text: str) -> str:
    """Replace the repository's paths and module names in a text with those of a project."""
    for old, new in MOVES.items():
        text = text.replace(old, new)
    return text


def read_source(
    repository: Path, path: Path, sources: Collection[Path], parts: Collection[str]
) -> str:
    """Return the text of a file for a project that has only the `sources`. It still has the shop's old name."""
    text = edit((repository / path).read_text(encoding="utf-8"), path.as_posix(), parts)

    if path.suffix == ".md":
        text = LINK.sub(lambda link: _replace_link(link, repository, path, sources), text)
    else:
        text = _remove_references(text, sources)
    return move(text)


def edit(text: str, path: str, parts: Collection[str]) -> str:
    """Apply a file's edits for a copy that has these optional parts. Raises `HostEnvironmentError`."""
    omitted = {name: part for name, part in PARTS.items() if name not in parts}

    for edits in (EDITS, *(part.edits for part in omitted.values())):
        for pattern, replacement in edits.get(path, {}).items():
            text, count = re.subn(pattern, replacement, text)
            if not count:
                raise HostEnvironmentError(
                    f"{path} no longer matches {pattern!r}: restore the file, or update {Path(__file__).parent}"
                )

    services = [name for name, part in omitted.items() if part.is_service]
    if path == "dockyard.toml":
        return _remove_services(text, services)
    if path.endswith("README.md"):
        return _remove_links(text, Path(path), omitted.values())
    return text


def _remove_services(toml: str, names: Collection[str]) -> str:
    document = tomlkit.parse(toml)
    services: Any = document["services"]
    for name in names:
        del services[name]

    for service in services.values():
        for name in {*names} & {*service.get("http_peers", ())}:
            service["http_peers"].remove(name)
    return tomlkit.dumps(document).rstrip() + "\n"


def _remove_links(text: str, page: Path, omitted: Collection[Part]) -> str:
    """Remove the links to the files of omitted parts. A table's row goes too, if that is its first link to code."""

    def is_omitted(link: re.Match[str]) -> bool:
        target = Path(os.path.normpath(page.parent / link["path"]))
        return any(part.has_file(target) or part.has_file(target / "main.py") for part in omitted)

    kept = []
    for line in text.splitlines(keepends=True):
        code_links = [link for link in LINK.finditer(line) if not link["path"].endswith(".md")]
        if line.startswith("|") and code_links and is_omitted(code_links[0]):
            continue

        for link in filter(is_omitted, code_links):
            line = line.replace(f", {link[0]}", "").replace(link[0], link["text"])  # noqa: PLW2901
        kept.append(line)
    return "".join(kept)


def _replace_link(
    link: re.Match[str], repository: Path, page: Path, sources: Collection[Path]
) -> str:
    """Replace a link to a page that the project lacks with its text and the page's title."""
    target = Path(os.path.normpath(page.parent / link["path"]))
    if target.suffix != ".md" or target in sources:
        return link[0]

    heading = (repository / target).read_text(encoding="utf-8").partition("\n")[0]
    title = heading.removeprefix("# ")
    return title if link["text"] == title else f'{link["text"]} (Dockyard\'s page "{title}")'


def _remove_references(text: str, sources: Collection[Path]) -> str:
    """Remove the references in comments and messages to pages that the project lacks."""

    def remove(match: re.Match[str]) -> str:
        return match[0] if Path(match[1] or match[2]) in sources else ""

    def reword(match: re.Match[str]) -> str:
        return match[0] if Path(match[0]) in sources else "Dockyard's documentation"

    return re.sub(PAGE, reword, REFERENCE.sub(remove, text))
