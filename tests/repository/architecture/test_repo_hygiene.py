"""Tests of the repository itself: pinned dependencies, valid Make targets, valid links, and no secrets."""

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.repository.architecture.pinned_requirements import pinned_versions
from tests.repository.architecture.source_files import (
    MENTION,
    ROOT,
    defined_names,
    files,
    text_files,
)
from tests.repository.checks.stages import STAGES
from tests.repository.docs.file_copies import FILE_COPY

THIS_FILE = "tests/repository/architecture/test_repo_hygiene.py"
# The package registry is configured on the machine, never in the repository.
REGISTRIES = re.compile(
    r"pypi\.org|pythonhosted\.org|/simple/|registry\.npmjs|proxy\.golang\.org|crates\.io"
    r"|--(extra-)?index-url\s*[=h]|--find-links\s*[=/h]|--trusted-host",
)
SECRETS = re.compile(
    r"AKIA[0-9A-Z]{16}|-----BEGIN [A-Z ]*PRIVATE KEY|gh[pousr]_[A-Za-z0-9]{36}|xox[abprs]-[A-Za-z0-9-]{10,}"
    r"|[sr]k_live_[A-Za-z0-9]{16,}|eyJ[A-Za-z0-9_-]{20,}\.eyJ[A-Za-z0-9_-]{20,}\.|AIza[0-9A-Za-z_-]{35}",
)
LINK = re.compile(r"\[[^\]]+\]\((?!https?://|#|mailto:)(?P<path>[^)#\s]+)(#[^)]*)?\)")
PAGES_ABOUT_A_NEW_SHOP = (
    "add-a-checkout-participant.md",
    "add-a-read-model.md",
    "use-the-shop-as-a-template.md",
)


def markdown_pages() -> Iterator[tuple[Path, str]]:
    for path in files():
        if path.suffix == ".md":
            yield path, path.read_text(encoding="utf-8")


def project_requirements(*extras: str) -> list[Requirement]:
    """Return the dependencies of the framework and the shop, including the optional groups named in `extras`."""
    framework = tomllib.loads((ROOT / "libs/pyproject.toml").read_text())["project"]
    groups = tomllib.loads((ROOT / "pyproject.toml").read_text())["dependency-groups"]
    groups |= framework["optional-dependencies"]
    lists = [framework["dependencies"], *(groups[name] for name in ("shop", *extras))]
    return [Requirement(text) for group in lists for text in group]


def make_targets() -> set[str]:
    """Return the targets of this repository and of a generated project, which the guides also describe."""
    files = (
        ROOT / "Makefile",
        ROOT / "libs/dockyard_cli/generator/templates/project/Makefile.jinja",
    )
    return {
        name
        for path in files
        for name in re.findall(r"^([a-z][a-z0-9-]*):", path.read_text(), re.MULTILINE)
    }


@pytest.mark.parametrize(
    ("name", "extras"),
    [
        ("runtime.txt", ("cassandra",)),
        ("runtime-kafka.txt", ("kafka", "cassandra")),
        ("tools.txt", ("cli",)),
        ("dev.txt", ("testing", "kafka", "plots", "dev")),
    ],
)
def test_project_requirements_are_pinned_and_hashed(name: str, extras: tuple[str, ...]) -> None:
    pinned = pinned_versions(name)
    for requirement in project_requirements(*extras):
        version = pinned.get(canonicalize_name(requirement.name))
        assert version, f"requirements/{name} lacks {requirement.name}: run make lock"
        assert requirement.specifier.contains(version, prereleases=True), (
            f"{requirement} but {version}: run make lock"
        )


@pytest.mark.parametrize(
    ("name", "extra"), [("pins/runtime.txt", "cli"), ("pins/dev.txt", "testing")]
)
def test_generated_projects_pin_every_requirement_of_the_framework(name: str, extra: str) -> None:
    project = tomllib.loads((ROOT / "libs/pyproject.toml").read_text())["project"]
    required = [
        Requirement(text)
        for text in (*project["dependencies"], *project["optional-dependencies"][extra])
    ]
    assert {canonicalize_name(item.name) for item in required} <= pinned_versions(name).keys(), (
        "run make lock"
    )


def test_the_images_python_gets_every_requirement() -> None:
    """The tests may run on another Python, where a package that the images lack is installed."""
    (version,) = re.findall(r"library/python:([\d.]+)", (ROOT / "deploy/Dockerfile").read_text())
    python = {"python_version": version, "python_full_version": f"{version}.0"}
    assert [
        item.name
        for item in project_requirements("cli")
        if item.marker and not item.marker.evaluate(python)
    ] == []


def test_no_requirement_names_the_framework() -> None:
    """An installer would fetch that name from a registry, where it may belong to another project."""
    names = {
        requirement.name for requirement in project_requirements("cli", "testing", "plots", "dev")
    }
    assert "fastapi" in names and "dockyard" not in {str(canonicalize_name(name)) for name in names}


@pytest.mark.parametrize("name", ["generator", "deploy", "servers", "peers", "docs", "build", "uv"])
def test_auxiliary_requirements_are_pinned_and_hashed(name: str) -> None:
    lines = (ROOT / "requirements" / f"{name}.in").read_text().splitlines()
    pinned = pinned_versions("pins/uv.txt" if name == "uv" else f"{name}.txt")
    for requirement in (Requirement(line) for line in lines if not line.startswith("#")):
        assert requirement.specifier.contains(pinned[canonicalize_name(requirement.name)]), (
            requirement
        )


@pytest.mark.parametrize(
    "file",
    [
        "runtime.txt",
        "runtime-kafka.txt",
        "tools.txt",
        "build.txt",
        "pins/runtime.txt",
        "pins/dev.txt",
    ],
)
def test_production_runs_the_versions_that_were_tested(file: str) -> None:
    # The stage `cassandra` adds its driver from runtime.txt.
    installed, tested = (
        pinned_versions(file),
        pinned_versions("runtime.txt") | pinned_versions("dev.txt"),
    )
    assert {name: tested.get(name) for name in installed} == installed


def test_every_documented_stage_exists() -> None:
    mentioned = {
        name
        for _, text in markdown_pages()
        for names in re.findall(r'STAGES=("[a-z -]+"|[a-z-]+)', text)
        for name in names.strip('"').split()
    }
    assert mentioned and mentioned <= STAGES.keys()


def test_every_documented_make_target_exists() -> None:
    mentioned = {
        (path.name, target)
        for path, text in markdown_pages()
        for code in re.findall(r"```sh\n.*?```|`[^`\n]+`", text, re.DOTALL)
        for target in re.findall(r"(?:^`|\n)make ([a-z][\w-]*)", code)
    }
    targets = {
        *make_targets(),
        *(f"example-{path.stem}" for path in ROOT.glob("examples/patterns/*.py")),
        *(f"plain-{path.stem}" for path in ROOT.glob("examples/plain/*.py")),
    }
    assert ("README.md", "demo") in mentioned
    assert [(name, target) for name, target in sorted(mentioned) if target not in targets] == []


def test_documents_have_no_broken_links() -> None:
    dead = [
        f"{path.relative_to(ROOT)}: {match['path']}"
        for path, text in markdown_pages()
        for match in LINK.finditer(text)
        if not (path.parent / match["path"]).exists()
    ]
    assert dead == []


def test_documents_name_files_and_functions_that_exist() -> None:
    wrong = []
    for path, text in markdown_pages():
        # tests/lab/new_shop/test_new_shop.py looks for these pages' files in a new shop.
        if path.name in PAGES_ABOUT_A_NEW_SHOP:
            continue

        # The caption of a copy names a file in the reader's project.
        for match in MENTION.finditer(FILE_COPY.sub("", text)):
            target = ROOT / match["path"]
            known = target.exists() and (
                not match["name"] or match["name"] in defined_names(target)
            )
            if not known:
                wrong.append(f"{path.relative_to(ROOT)}: {match[0]}")
    assert wrong == []


def test_no_file_names_a_package_registry() -> None:
    found = [(path, REGISTRIES.findall(text)) for path, text in text_files() if path != THIS_FILE]
    assert [path for path, hits in found if hits] == []


def test_no_file_contains_a_secret() -> None:
    assert [path for path, text in text_files() if path != THIS_FILE and SECRETS.search(text)] == []


@pytest.mark.parametrize(
    "secret",
    [
        "AKIA" + "Z" * 16,
        "-----BEGIN RSA PRIVATE KEY-----",
        "ghp_" + "a" * 36,
        "sk_live_" + "b" * 24,
    ],
)
def test_the_secret_pattern_matches_known_formats(secret: str) -> None:
    assert SECRETS.search(f"token = {secret!r}")


@pytest.mark.parametrize(
    "line", ["--index-url https://x", "https://pypi.org/p/x", "--find-links /wheels"]
)
def test_the_registry_pattern_matches_known_formats(line: str) -> None:
    assert REGISTRIES.search(line)
