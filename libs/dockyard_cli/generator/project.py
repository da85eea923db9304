"""Generation of a new project: two sample services or none, their tests, and the files to build and deploy them."""

import shutil
import sys
import tempfile
from pathlib import Path

from dockyard_cli.deployment import create_deployment
from dockyard_cli.generator.files import GeneratorError, check_absent, render, undo_on_error, write_files
from dockyard_cli.generator.framework import Framework
from dockyard_cli.generator.service import COORDINATOR, PARTICIPANT, NewService, render_contracts_package
from dockyard_cli.system import FILE_NAME, SNAPSHOT_FILE_NAME, System, default_name

REQUIREMENTS_FILES = ("requirements.in", "requirements.txt", "requirements-dev.in", "requirements-dev.txt")
# The template of each file that belongs to no service.
TEMPLATES = {
    **{name: name for name in (FILE_NAME, "README.md", "Makefile", "pyproject.toml", *REQUIREMENTS_FILES)},
    # The output of `dockyard check --accept` in a new project. A test compares them.
    SNAPSHOT_FILE_NAME: SNAPSHOT_FILE_NAME,
    ".gitignore": "gitignore",
    ".github/workflows/ci.yml": "workflow.yml",
}
SAMPLES = (NewService("bookings", COORDINATOR, participant="capacity"), NewService("capacity", PARTICIPANT))


def create_project(directory: Path, framework: Framework, *, samples: bool = True) -> list[Path]:
    """Write a new project, and return the paths of its files. After an error, nothing has changed.

    Args:
        directory: A directory that does not exist, or has only hidden entries such as `.git` and `.venv`.
        framework: Where the project gets the framework from.
        samples: False for a project without services.

    Raises:
        GeneratorError: If the directory is not empty.
        HostEnvironmentError: If a file cannot be written.
    """
    root = directory.resolve()
    if root.exists() and (not root.is_dir() or any(not path.name.startswith(".") for path in root.iterdir())):
        raise GeneratorError(f"{root} is not an empty directory: choose another")
    # The project is built elsewhere first, so that all its files are known before one is written.
    with tempfile.TemporaryDirectory(prefix="dockyard-project-") as temporary:
        staging = Path(temporary).resolve()
        _write_project(staging, default_name(root), framework, samples=samples)
        staged = {root / path.relative_to(staging): path for path in sorted(staging.rglob("*")) if path.is_file()}
        check_absent(staged)
        with undo_on_error(staged):
            write_files({path: source.read_bytes() for path, source in staged.items()})
            for path, source in staged.items():
                shutil.copymode(source, path)
    return [*staged]


def _write_project(root: Path, name: str, framework: Framework, *, samples: bool) -> None:
    python_version = "{}.{}".format(*sys.version_info)
    values = {"name": name, "framework": framework, "python_version": python_version, "samples": samples}
    # pytest and mypy fail in a project that has no test.
    extra = "services/invariants.py" if samples else "tests/test_services.py"
    templates = TEMPLATES | {extra: extra}
    write_files({root / path: render(f"project/{template}", **values) for path, template in templates.items()})
    (root / "services").mkdir(exist_ok=True)
    write_files(framework.create_files(root))
    system, source = System.load(root / FILE_NAME), root / "services"
    write_files(render_contracts_package(system, source))
    for service in SAMPLES if samples else ():
        write_files(service.render(system, source))
    create_deployment(system)
