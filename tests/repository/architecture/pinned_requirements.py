"""A reader of the pinned requirements files."""

import re

from packaging.utils import canonicalize_name

from tests.repository.architecture.source_files import ROOT


def pinned_versions(name: str) -> dict[str, str]:
    """Return the version of each package in a requirements file. Fails if an entry is not pinned and hashed."""
    directory = "libs/dockyard_cli/local" if name == "servers.txt" else "requirements"
    directory = "libs/dockyard_cli/generator" if name.startswith("pins/") else directory
    text = (ROOT / directory / name).read_text().replace("\\\n", " ")
    found: dict[str, str] = {}
    for line in text.splitlines():
        if line.strip() and not line.lstrip().startswith("#"):
            match = re.match(r"(?P<name>[\w.-]+)==(?P<version>[\w.+!-]+)(?P<rest>.*)", line)
            assert match, f"requirements/{name} does not pin {line}"
            assert "--hash=sha256:" in match["rest"], (
                f"requirements/{name} does not hash {match['name']}"
            )
            found[canonicalize_name(match["name"])] = match["version"]
    return found
