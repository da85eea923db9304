"""The files of this repository that a new shop gets, and what changes in them because the project lacks the others."""

import os
import re
from collections.abc import Collection, Iterator
from pathlib import Path

from dockyard_cli.deployment.render import MARKER
from dockyard_cli.errors import HostEnvironmentError

# Nothing else is copied, and no hidden file. So the `.env` files and `secrets` directories of a checkout stay there.
PATTERNS = (
    "LICENSE",
    "dockyard.toml",
    "services/README.md",
    "services/**/*.py",
    "services/**/*.cql",
    "libs/shop/**/*.py",
    "libs/shop_cli/**/*.py",
    "proto/**/*.proto",
    "tests/shop/**/*.py",
    "tests/test_*.py",
    "docs/how-to/add-a-checkout-participant.md",
    "docs/how-to/add-a-field-to-an-order.md",
    "docs/how-to/add-a-read-model.md",
    "docs/how-to/remove-parts-of-the-shop.md",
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

# For each file, regular expressions and their replacements. Each must match.
EDITS = {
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
    "services/cart/handlers.py": {
        "run `make install-cassandra-driver`": "add scylla-driver to requirements.in",
    },
}

LINK = re.compile(r"\[(?P<text>[^]]+)\]\((?!https?:)(?P<path>[^)#]+)(#[^)]*)?\)")
PAGE = r"docs/[\w/-]+\.md"
# A sentence or a parenthesis that only refers to a page or to a decision record.
REFERENCE = re.compile(rf"\s+See[\s#]+({PAGE}|ADR \d+)\.| \(see ({PAGE})\)")


def find_sources(repository: Path) -> Iterator[Path]:
    """Yield the hand-written files to copy, relative to the repository."""
    for pattern in PATTERNS:
        for file in sorted(repository.glob(pattern)):
            path = file.relative_to(repository)
            if any(part.startswith(".") for part in path.parts):
                continue

            first_line = file.read_text(encoding="utf-8").partition("\n")[0]
            if not LEFT_OUT.fullmatch(path.as_posix()) and MARKER not in first_line:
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


def read_source(repository: Path, path: Path, sources: Collection[Path]) -> str:
    """Return the text of a file for a project that has only the `sources`. It still has the shop's old name."""
    text = (repository / path).read_text(encoding="utf-8")

    for pattern, replacement in EDITS.get(path.as_posix(), {}).items():
        text, count = re.subn(pattern, replacement, text)
        if not count:
            raise HostEnvironmentError(
                f"{path} no longer matches {pattern!r}: restore the file, or update EDITS in {__file__}"
            )

    if path.suffix == ".md":
        text = LINK.sub(lambda link: _replace_link(link, repository, path, sources), text)
    else:
        text = _remove_references(text, sources)
    return move(text)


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
