"""Tests of docs/how-to/build-your-own-system.md: its first example and its commands run."""

import os
import re
import runpy
import subprocess
import sys
from importlib.metadata import version
from pathlib import Path

import pytest

from dockyard.db.schema import create_revision, migrate
from tests.repository.architecture.source_files import ROOT
from tests.support.port_ranges import private_port_offset
from tests.support.postgres_servers import server_directory
from tests.support.running_service import run_service
from tests.support.temp_databases import DatabaseFactory

GUIDE = (ROOT / "docs/how-to/build-your-own-system.md").read_text()
# The first line of each example is a comment with the path of its file.
EXAMPLE = re.compile(
    r"^```(?:python|toml)\n(?:# )?(?P<path>[^\n]*)\n(?P<code>.*?)^```$", re.MULTILINE | re.DOTALL
)
FIRST_EXAMPLE = EXAMPLE.findall(GUIDE)[0]


def write_first_example(directory: Path) -> Path:
    path, code = FIRST_EXAMPLE
    main: Path = directory / path
    main.parent.mkdir(parents=True)
    main.write_text(code)
    return main


async def test_the_first_example_completes_or_compensates(
    make_database: DatabaseFactory, tmp_path: Path
) -> None:
    service = runpy.run_path(str(write_first_example(tmp_path)))["service"]
    url = await make_database("guide")
    await create_revision(url, service.metadata, service.migrations, "add rooms")
    await migrate(url, service.migrations)

    async with run_service(service, url, background_tasks=True) as trips:

        async def book(key: str, budget: int) -> object:
            return (
                await trips.http.post(
                    "/trips", json={"budget": budget}, headers={"Idempotency-Key": key}
                )
            ).json()

        assert [await book("first", 100), await book("first", 100)] == ["completed", "completed"]
        reserved = await trips.rows("SELECT trip_id FROM rooms")
        assert len(reserved) == 1
        assert await book("second", 50) == "compensated"
        assert await trips.rows("SELECT trip_id FROM rooms") == reserved


@pytest.mark.sweep
def test_the_commands_run_the_first_example() -> None:
    """The commands run in this environment. The stage `examples` covers the first two, which install the wheel."""
    (block,) = re.findall(r"^```sh\n(.*?)^```$", GUIDE, re.MULTILINE | re.DOTALL)
    create_venv, install, commands = block.split("\n", 2)
    assert "-m venv" in create_venv and f"dockyard-{version('dockyard')}-py3" in install
    offset = private_port_offset()
    commands = commands.replace("dockyard up", f"dockyard up --port-offset {offset}")
    script = "trap 'dockyard down' EXIT\n" + commands.replace(":8201", f":{8201 + offset}")
    with server_directory(prefer_memory=True) as directory:
        write_first_example(directory / "project")
        environ = {
            name: value for name, value in os.environ.items() if name != "DOCKYARD_SYSTEM"
        } | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "DOCKYARD_HOME": str(directory / "home"),
            "no_proxy": "127.0.0.1",
        }
        result = subprocess.run(
            ["bash", "-ec", script],
            cwd=directory / "project",
            env=environ,
            capture_output=True,
            text=True,
            check=False,
        )
    assert result.returncode == 0 and '"compensated"' in result.stdout, (
        result.stdout + result.stderr
    )
