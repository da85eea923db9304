"""Tests of which source files the images contain, derived from the COPY instructions of deploy/Dockerfile.

compose_checks.py lists the files of the real service image.
"""

import re
from pathlib import PurePosixPath
from string import Template

from tests.repository.architecture.source_files import ROOT, files

# The path of each file in the repository, by its path in an image.
FileList = dict[PurePosixPath, str]


def list_build_context() -> FileList:
    """List the files that .dockerignore lets through. It excludes everything, and then names the exceptions."""
    exceptions = re.findall(r"^!(.+)$", (ROOT / ".dockerignore").read_text(), re.MULTILINE)
    allowed = {path for pattern in exceptions for path in ROOT.glob(pattern)}
    names = (
        path.relative_to(ROOT).as_posix()
        for path in files()
        if not allowed.isdisjoint((path, *path.parents))
    )
    return {PurePosixPath("/", name): name for name in names}


def copy(origin: FileList, source: str, destination: str) -> FileList:
    """List the files that one source of a COPY instruction adds."""
    assert not set("*?[$") & set(source), f"this test cannot expand {source}"
    root = PurePosixPath("/", source)
    if root in origin:
        return {
            PurePosixPath(destination, root.name if destination.endswith("/") else ""): origin[root]
        }
    return {
        destination / path.relative_to(root): name
        for path, name in origin.items()
        if path.is_relative_to(root)
    }


def list_image(target: str) -> set[str]:
    """Return the repository's files that are copied into a stage, directly or through other stages."""
    stages = {"": list_build_context()}
    stage: FileList = {}
    defaults: dict[str, str] = {}
    for line in (ROOT / "deploy/Dockerfile").read_text().replace("\\\n", " ").splitlines():
        match Template(line).safe_substitute(defaults).split():
            case ["ARG", assignment]:
                name, _, defaults[name] = assignment.partition("=")
            case ["FROM", base, "AS", name]:
                stage = stages[name] = dict(stages.get(base, {}))
            case ["COPY" | "ADD", *arguments, destination]:
                origin = next(
                    (
                        item.removeprefix("--from=")
                        for item in arguments
                        if item.startswith("--from=")
                    ),
                    "",
                )
                for source in (item for item in arguments if not item.startswith("--")):
                    stage |= copy(stages[origin], source, destination)
    return set(stages[target].values())


def test_service_image_has_only_the_services_and_the_framework() -> None:
    names = list_image("service")

    assert {"services/order/main.py", "libs/shop/topics.py", "libs/dockyard/errors.py"} <= names
    assert (
        sorted(
            name
            for name in names
            if not name.startswith(("services/", "libs/dockyard/", "libs/shop/"))
        )
        == []
    )


def test_tools_image_has_the_commands_of_the_framework_the_shop_and_the_lab() -> None:
    needed = {"dockyard.toml", "libs/dockyard_cli/__main__.py", "libs/shop_cli/plugin.py"}
    needed |= {str(path.relative_to(ROOT)) for path in ROOT.glob("lab/plugin.py")}

    assert needed <= list_image("tools")
