"""A generated project's Compose file on a real Docker engine. The stage `project-compose` runs this."""

import json
import os
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest

from tests.repository.deploy.compose_helpers import (
    TRACE_TIMEOUT_SECONDS,
    DockerCli,
    DockerUnavailableError,
    adapt_to_this_machine,
)
from tests.repository.deploy.console_visit import sign_in, wait_for_replicas
from tests.repository.deploy.external_tools import eventually
from tests.repository.deploy.jaeger_api import find_traces

PORT_PREFIX = 85
ENVIRON = {"DOCKYARD_PORT_PREFIX": str(PORT_PREFIX), "DOCKYARD_GRPC_PORT_PREFIX": "95"}
DOCKYARD = (sys.executable, "-m", "dockyard_cli")


class Project:
    def __init__(self, docker: DockerCli, directory: Path) -> None:
        self.docker = docker
        self.directory = directory

    def run(self, *command: str) -> str:
        environ = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("DOCKYARD", "COMPOSE"))
        }
        result = subprocess.run(
            command,
            cwd=self.directory,
            env=environ | ENVIRON,
            capture_output=True,
            text=True,
            check=False,
        )
        assert result.returncode == 0, f"{' '.join(command)}\n{result.stdout}{result.stderr}"
        return result.stdout

    def compose(self, *arguments: str) -> str:
        return self.run(*self.docker.compose, *arguments)

    def cli(self, *arguments: str) -> str:
        return self.compose("run", "--rm", "-T", "dockyard", *arguments).strip()

    def add_participant(self, name: str) -> None:
        """Generate a participant, and add its step to the saga before the pivot."""
        self.run(*DOCKYARD, "new", "service", name)
        saga = self.directory / "services/bookings/saga.py"
        step = f"BOOKING.step({name}.RESERVE, lambda run: {name}.ReserveRequest(item='card', quantity=1))"
        pivot = "@BOOKING.pivot"
        saga.write_text(
            saga.read_text().replace(pivot, f"from contracts import {name}\n{step}\n{pivot}")
        )

    def book(self, key: str, rooms: int) -> dict[str, Any]:
        headers = {
            "Authorization": f"Bearer {self.cli('token', 'ada')}",
            "Idempotency-Key": key,
            "Prefer": "wait=30",
        }
        url, body = f"http://127.0.0.1:{PORT_PREFIX}01/v1/bookings", {"rooms": rooms}
        return dict(
            httpx.post(url, json=body, headers=headers, timeout=60, trust_env=False)
            .raise_for_status()
            .json()
        )


def has_trace_of(*services: str) -> bool:
    """Return whether Jaeger has a trace with spans of exactly these services."""
    traces = find_traces(f"http://127.0.0.1:{PORT_PREFIX}86", services[0])
    return {*services} in [{span.service for span in spans} for spans in traces]


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    try:
        docker = DockerCli.find()
    except DockerUnavailableError as error:
        pytest.skip(f"no Docker engine: {error}")
    project = Project(docker, tmp_path / "dockyard-generated")
    project.directory.mkdir()
    project.run(*DOCKYARD, "new", "project", ".")
    adapt_to_this_machine(project.directory)
    yield project
    print(project.compose("logs", "--tail", "30"))
    project.compose("down", "--volumes", "--remove-orphans")


def test_a_saga_runs_in_compose_before_and_after_a_service_is_added(project: Project) -> None:
    project.compose("up", "--build", "--detach")
    assert project.book("first", rooms=2)["status"] == "confirmed"
    assert eventually(lambda: has_trace_of("bookings", "rooms", "billing"), TRACE_TIMEOUT_SECONDS)

    # The volumes, with their secrets and databases, are kept.
    project.add_participant("gift_cards")
    project.compose("up", "--build", "--detach")
    assert project.book("second", rooms=2)["status"] == "confirmed"
    assert project.book("third", rooms=6)["status"] == "rejected"
    assert eventually(
        lambda: has_trace_of("bookings", "rooms", "billing", "gift_cards"), TRACE_TIMEOUT_SECONDS
    )
    assert json.loads(project.cli("audit", "--json"))["violations"] == 0
    with sign_in(project.cli("console", "link")) as console:
        wait_for_replicas(console, Counter(["bookings", "rooms", "billing", "gift_cards"]))
