"""Checks of a generated project, made from the installed wheel as a user would. The stage `examples` runs them."""

import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from tests.cli.generator.library import add_library
from tests.repository.architecture.source_files import ROOT
from tests.support.user_shell import FEW_CRASHES, WHEEL_VENV
from tests.support.waiting import eventually

HOW_TO = (ROOT / "docs/how-to/add-a-service.md").read_text()
DOCUMENTED_ADDRESS = "127.0.0.1:8201"


class Project:
    """A shell in a new project. Only the command that generates the project comes from outside it."""

    def __init__(self, parent: Path) -> None:
        self.directory = parent / "my-system"
        self.directory.mkdir()
        self.address = DOCUMENTED_ADDRESS
        ignored = ("PYTHON", "PYTEST", "MAKE", "MFLAGS", "ARGS", "DOCKYARD", "VIRTUAL_ENV")
        self.environ = {
            name: value for name, value in os.environ.items() if not name.startswith(ignored)
        }
        self.environ |= {"DOCKYARD_HOME": str(parent / "home")}
        self.environ["PYTEST_ADDOPTS"] = FEW_CRASHES

    def run(self, command: str) -> str:
        # As the README says: if the default port is busy, use the address that `make up` has printed.
        command = command.replace(DOCUMENTED_ADDRESS, self.address)
        result = subprocess.run(
            ["bash", "-ec", command],
            cwd=self.directory,
            env=self.environ,
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
        if started := re.search(r"^bookings +http://(\S+)", result.stdout, re.MULTILINE):
            self.address = started[1]
        return result.stdout

    def activate(self) -> None:
        self.environ["PATH"] = f"{self.directory / '.venv/bin'}{os.pathsep}{self.environ['PATH']}"

    def add_step(self, printed: str) -> None:
        """Make the edit that `dockyard new service` has printed."""
        match = re.search(r"import to (\S+), .* pivot of (\w+):\n\n +(.*)\n +(.*)\n", printed)
        assert match, printed
        file, saga, import_line, step_line = match.groups()
        text = (
            (self.directory / file)
            .read_text()
            .replace("from dockyard ", f"{import_line}\nfrom dockyard ", 1)
        )
        (self.directory / file).write_text(
            re.sub(rf"\n\n(#.*\n@{saga}\.pivot)", rf"{step_line}\n\n\n\1", text)
        )


def read_blocks(page: str, language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)\n```$", page, re.MULTILINE | re.DOTALL)


def read_commands(page: str) -> list[list[str]]:
    """Return the commands of each shell block of a page."""
    return [re.split(r"(?<!\\)\n", block) for block in read_blocks(page, "sh")]


@contextmanager
def generate_project(options: str = "") -> Iterator[Project]:
    with tempfile.TemporaryDirectory(prefix="dockyard-project-") as directory:
        # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
        Path(directory).chmod(0o711)
        project = Project(Path(directory))
        project.run(f"{WHEEL_VENV}/bin/dockyard new project . {options}")
        yield project
        project.run(f"{WHEEL_VENV}/bin/dockyard down")


@pytest.fixture(scope="module")
def project() -> Iterator[Project]:
    with generate_project() as project:
        yield project


def test_a_user_adds_the_first_service_to_an_empty_project() -> None:
    with generate_project("--empty") as project:
        (install, *add_service), add_deployment = read_commands(
            (project.directory / "README.md").read_text()
        )
        project.run(install)
        assert " 1 skipped in " in project.run("make check test")
        assert "run `dockyard new service NAME`" in project.run("! make up 2>&1")
        for command in (*add_service, *add_deployment):
            project.run(command)
        check_deployment_files(project.directory, "trips")
        assert "skipped" not in project.run("make check test ARGS=\"-k 'not crash'\"")


def test_a_user_runs_the_project_and_adds_services(project: Project) -> None:
    follow_the_readme(project)
    follow_the_instructions_for_assistants(project)
    project.activate()
    add_a_participant(project)
    add_a_coordinator_and_grpc(project)
    add_services_without_a_saga(project)
    add_packages(project)
    upgrade_the_framework(project)


def follow_the_readme(project: Project) -> None:
    readme = (project.directory / "README.md").read_text()
    (start, request), add_deployment = read_commands(readme)
    project.run(start)
    assert [re.sub(r"booking_\w+", "booking_…", project.run(request))] == read_blocks(
        readme, "text"
    )
    assert re.search(
        r"^=+ \d+ passed, \d+ deselected in ", project.run("make check test"), re.MULTILINE
    )
    assert not (project.directory / "k8s").exists()
    for command in add_deployment:
        project.run(command)


def follow_the_instructions_for_assistants(project: Project) -> None:
    (commands,) = read_blocks((project.directory / "AGENTS.md").read_text(), "sh")
    project.run("make down")
    project.run(commands.replace("SERVICE", "notes"))
    project.run("make up")


def add_a_participant(project: Project) -> None:
    (generate,), (accept, format_code, restart, request), (trace, test), _ = read_commands(HOW_TO)
    printed = project.run(generate)
    assert read_blocks(HOW_TO, "text")[0] in printed
    check_deployment_files(project.directory, "loyalty")
    project.add_step(printed)
    assert "step reserve-loyalty was added" in project.run("! dockyard check")
    project.run(accept)
    project.run(format_code)
    # The system that is still running cannot load the new service, and must say so.
    for command in ("dockyard up --detach", "dockyard restart"):
        assert "run `dockyard down`" in project.run(f"! {command} 2>&1")
    project.run(restart)
    booking = json.loads(project.run(request))
    assert booking["status"] == "confirmed"

    def check_trace() -> None:
        assert re.search(r" loyalty ", project.run(trace.replace("BOOKING_ID", booking["id"])))

    eventually(check_trace)
    project.run("dockyard audit")
    project.run("make down")
    project.run(test)
    project.run("pytest tests/test_bookings.py -k confirmed_or_rejected")


def check_deployment_files(directory: Path, service: str) -> None:
    assert service in yaml.safe_load((directory / "docker-compose.yml").read_text())["services"]
    base = directory / "k8s/base"
    resources = yaml.safe_load((base / "kustomization.yaml").read_text())["resources"]
    objects = [item for name in resources for item in yaml.safe_load_all((base / name).read_text())]
    assert {"Deployment", "Service"} <= {
        item["kind"] for item in objects if item["metadata"]["name"] == service
    }
    assert service in yaml.safe_load((directory / "k8s/chart/values.yaml").read_text())["services"]


def add_a_coordinator_and_grpc(project: Project) -> None:
    coordinator, participant = read_commands(HOW_TO)[-1]
    project.run(coordinator)
    project.add_step(project.run(participant))
    # This coordinator has no participant.
    project.run("dockyard new service name_of_twenty_eight_letters --coordinator --grpc")
    stubs = {path: path.read_text() for path in project.directory.glob("services/*/v1/*_pb2*")}
    assert stubs
    for path in stubs:
        path.unlink()
    project.run("make proto fmt && dockyard check --accept && make check")
    assert {path: path.read_text() for path in stubs} == stubs
    project.run("pytest tests/test_{rentals,bikes,name_of*}.py -k 'not crash and not TestReserve'")


def add_services_without_a_saga(project: Project) -> None:
    add_library(project.directory)
    project.run("dockyard new service mail --subscriber bookings --grpc")
    project.run("dockyard new service loan_counts --read-model loans --grpc")
    project.run("dockyard new service memos --plain --grpc")

    project.run("dockyard check --accept && make check")
    project.run("pytest tests/test_{mail,loan_counts,memos}.py")


def add_packages(project: Project) -> None:
    """Pin a package for the image and one for development. Each needs a package that the framework has pinned too."""
    project.run("echo httpx-retries >>requirements.in; echo pytest-timeout >requirements-dev.in")
    project.run(
        "make lock install && python -c 'import httpx_retries, pytest_timeout' && python -m pip check"
    )
    assert "://" not in project.run("cat requirements.txt requirements-dev.txt")


def upgrade_the_framework(project: Project) -> None:
    """Damage the installed framework, to see that an upgrade replaces it although the version number is the same."""
    (module,) = project.directory.glob(".venv/lib/*/site-packages/dockyard/errors.py")
    module.unlink()
    project.run(f"{WHEEL_VENV}/bin/dockyard vendor && make install")
    assert module.exists()
