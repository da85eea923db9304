"""Tests of `dockyard dev` and `dockyard env` on a copy of the travel example.

They run the commands and the launch configuration of docs/how-to/develop-and-debug.md.
"""

import asyncio
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import asyncpg
import httpx
import pytest
from dotenv import dotenv_values

from dockyard.clock import SystemClock
from dockyard.process.liveness import is_alive
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.polling import wait_until
from tests.support.cli_processes import clean_environ, error_message, run_cli, run_json
from tests.support.port_ranges import private_port_offset
from tests.support.waiting import eventually

# A start under pdb is several times slower, because pdb traces the imports.
TIMEOUT_SECONDS = 300
ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/how-to/develop-and-debug.md").read_text()
COMMANDS = re.findall(r"```sh\n(.*)\n```", PAGE)
DEV, MIGRATE_NEW, DEV_ABANDON, DEV_EXCEPT, START_UNDER_PDB, WRITE_DOTENV = COMMANDS
(LAUNCH_CONFIGURATION,) = json.loads(PAGE.partition("```json")[2].partition("```")[0])[
    "configurations"
]
QUERY_ROUTE = """
from sqlalchemy import text
from dockyard import anonymous

@service.app.get("/query", dependencies=[Security(anonymous)])
async def query() -> str:
    async with service.session() as session:
        return await session.scalar(text({sql!r}))
"""
LOCAL_STEP = """
@booking.local(compensate=False, {options})
async def check(tx: Transaction, run: SagaRun[TripRequest]) -> None:
    await tx.load(Trip, run.id)
"""

pytestmark = pytest.mark.sweep


class Project:
    """A copy of the travel example, and the shell commands that run in it."""

    def __init__(self, directory: Path, home: Path) -> None:
        shutil.copytree(
            ROOT / "examples/travel", directory, ignore=shutil.ignore_patterns(".*", "__pycache__")
        )
        self.directory = directory
        self.platform = LocalPlatform.open(home)
        self.variables = {
            "DOCKYARD_SYSTEM": str(directory / "dockyard.toml"),
            "DOCKYARD_HOME": str(home),
        }
        self.processes: list[subprocess.Popen[bytes]] = []

    def start(self, command: str, output: str, **variables: str) -> subprocess.Popen[bytes]:
        """Start a shell command in its own process group, as a terminal does, with its output in a file."""
        path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
        with (self.directory.parent / output).open("wb") as file:
            process = subprocess.Popen(
                ["/bin/bash", "-c", command],
                cwd=self.directory,
                env=clean_environ(
                    PATH=path, PYTHONDONTWRITEBYTECODE="", **self.variables, **variables
                ),
                stdin=subprocess.PIPE,
                bufsize=0,
                stdout=file,
                stderr=file,
                process_group=0,
            )
        self.processes.append(process)
        return process

    def run(self, command: str) -> None:
        assert self.start(command, "run").wait(TIMEOUT_SECONDS) == 0, self.read("run")

    def read(self, output: str) -> str:
        return (self.directory.parent / output).read_text()

    def expect(self, pattern: str, count: int = 1, output: str = "dev") -> None:
        """Wait until a command's output has at least `count` matches of a regular expression."""
        found = wait_until(
            lambda: len(re.findall(pattern, self.read(output))) >= count,
            SystemClock(),
            TIMEOUT_SECONDS,
        )
        assert found, self.read(output)

    def edit(self, name: str, old: str, new: str) -> None:
        """Save a file as many editors do, by renaming a new one. Its modification time stays the same."""
        path, temporary = self.directory / name, self.directory.parent / "saved"
        assert old in path.read_text()
        temporary.write_text(path.read_text().replace(old, new, 1))
        shutil.copystat(path, temporary)
        temporary.replace(path)

    def add_query_route(self, service: str, sql: str) -> None:
        with (self.directory / service / "main.py").open("a") as main:
            main.write(QUERY_ROUTE.format(sql=sql))

    def request(self, service: str, method: str, path: str, **options: Any) -> Any:
        """Return the body of a successful response. A service that does not listen fails an assertion."""
        headers = self.platform.auth_headers("ada", "staff:hotels", "staff:flights") | options.pop(
            "headers", {}
        )
        url = self.platform.urls[service] + path
        try:
            response = httpx.request(
                method, url, headers=headers, timeout=TIMEOUT_SECONDS, **options
            )
        except httpx.ConnectError as error:
            raise AssertionError(f"{service} is not listening") from error
        assert response.is_success, response.text
        return response.json()

    def pids(self, *names: str) -> list[int]:
        return [self.platform.pid(name) for name in names]


@pytest.fixture
def project(tmp_path: Path, server_directory: Path) -> Iterator[Project]:
    project = Project(tmp_path / "travel", server_directory / tmp_path.name)
    yield project
    for process in project.processes:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
    project.platform.down()


def test_dev_follows_saved_files_until_ctrl_c(project: Project) -> None:
    project.add_query_route("flights", "SELECT 'one'")
    project.edit("hotels/models.py", "class Hotel(Base):", "class Hotel(Base)")
    dev = project.start(f"exec {DEV} --port-offset {private_port_offset()}", "dev")
    check_error_at_first_start(project)
    check_new_migration_is_applied(project)
    check_bytecode_is_not_stale(project)
    check_new_subscription_gets_access(project)
    check_system_file_is_reloaded(project)
    check_shared_module_restarts_only_its_users(project)

    state = project.platform.state
    processes = [state.supervisor, *(item.process for item in state.running.values())]
    os.killpg(dev.pid, signal.SIGINT)
    assert dev.wait(TIMEOUT_SECONDS) == 0
    assert [process for process in processes if process and is_alive(process)] == []
    assert not re.search(r"\x1b|\{\"ts\"", project.read("dev"))


def check_error_at_first_start(project: Project) -> None:
    line = (project.directory / "hotels/models.py").read_text().splitlines().index(
        "class Hotel(Base)"
    ) + 1
    project.expect(
        rf"hotels +\| hotels cannot be imported: SyntaxError: .*hotels/models.py, line {line}\)"
    )
    project.expect("hotels failed to start")
    project.expect("(trips|flights) is serving", 2)
    assert "hotels failed to start" in run_cli("status", **project.variables).stderr
    assert "already up" in run_cli("dev", **project.variables).stderr
    assert project.read("dev").count("cannot be imported") == 1
    assert "Traceback" not in project.read("dev")
    others = project.pids("trips", "flights")
    project.edit(
        "hotels/models.py", "class Hotel(Base)", "class Hotel(Base):\n    stars: Mapped[int | None]"
    )
    project.expect("all services are serving")
    assert project.pids("trips", "flights") == others


def check_new_migration_is_applied(project: Project) -> None:
    project.run(f"{MIGRATE_NEW} --json 2>/dev/null")
    assert "stars" in Path(json.loads(project.read("run"))["path"]).read_text()
    project.expect("hotels is serving", 2)
    eventually(
        lambda: project.request("hotels", "PUT", "/hotels/ritz", json={"price": 1, "rooms": 1})
    )


def check_bytecode_is_not_stale(project: Project) -> None:
    others = project.pids("trips", "hotels")
    project.edit("invariants.py", "import", "import ")
    # The size and the modification time stay the same, so Python would use the cached bytecode.
    project.edit("flights/main.py", "SELECT 'one'", "SELECT 'two'")
    project.expect("flights is serving", 2)
    assert project.request("flights", "GET", "/query") == "two"
    assert project.pids("trips", "hotels") == others


def check_new_subscription_gets_access(project: Project) -> None:
    """Check that a service starts with a new subscription, which it refuses unless its Redis user has the rules."""
    starts = project.read("dev").count("hotels is serving")
    subscription = """
from contracts import TripBooked
from dockyard import Topic


@service.subscribe(Topic("news", events=[TripBooked], publishers=["trips"], subscribers=["hotels"]), TripBooked)
async def read_news(tx: Transaction, event: TripBooked) -> None: ...
"""
    project.edit("hotels/main.py", '/ "migrations")\n', f'/ "migrations")\n{subscription}')
    project.expect("hotels is serving", starts + 1)


def check_system_file_is_reloaded(project: Project) -> None:
    others = project.pids("trips", "hotels")
    project.edit("dockyard.toml", "[services.flights]", "[services.flights")
    project.expect("ERROR .*dockyard.toml: .* keeps running")
    assert project.pids("trips", "hotels") == others
    (project.directory / "cars").mkdir()
    (project.directory / "cars/main.py").write_text(
        "import dockyard\nservice = dockyard.Service('cars')\n"
    )
    (project.directory / "prices.py").touch()
    for service in ("cars", "flights"):
        project.edit(f"{service}/main.py", "service = ", "import prices\nservice = ")
    project.edit("dockyard.toml", "[services.flights", "[services.cars]\n[services.flights]")
    project.expect("all services are serving", 2)


def check_shared_module_restarts_only_its_users(project: Project) -> None:
    others = project.pids("trips", "hotels")
    project.edit("prices.py", "", "import misspelt\n")
    project.expect(
        r"(cars|flights) cannot be imported: ModuleNotFoundError: .*prices.py, line 1\)", 2
    )
    assert project.pids("trips", "hotels") == others


async def seconds_until_expiry(url: str, table: str) -> float:
    connection = await asyncpg.connect(url)
    query = f"SELECT extract(epoch FROM max(expires_at) - now()) FROM dockyard.{table}"  # noqa: S608  (a constant name)
    try:
        return float(await connection.fetchval(query) or 0)
    finally:
        await connection.close()


def test_saga_in_flight_is_abandoned_when_its_steps_change(project: Project) -> None:
    project.start(f"exec {DEV_ABANDON} --port-offset {private_port_offset()}", "dev")
    project.expect("all services are serving")
    project.platform.stop("hotels")
    project.platform.stop("flights")
    trip = {"hotel_id": "ritz", "flight_id": "LH400", "people": 2, "budget": 1000}
    trip_id = project.request(
        "trips", "POST", "/trips", json=trip, headers={"Idempotency-Key": "trip-1"}
    )["id"]

    project.edit("trips/saga.py", "input=TripRequest", 'input=TripRequest, first_step="begin"')

    project.expect("trips is serving", 2)
    project.expect(f"saga abandoned without compensation.*{trip_id}")
    assert run_json("tx", "versions", **project.variables) == {"versions": []}


def test_saga_waits_for_a_service_at_a_breakpoint(project: Project) -> None:
    # Every call exceeds these timeouts, and there is no second attempt.
    project.edit("trips/saga.py", "input=TripRequest", "input=TripRequest, outage_wait_seconds=0")
    strict = "timeout_seconds=0.0001, retry=RetryPolicy(max_attempts=1)"
    project.edit("trips/saga.py", "import Saga,", "import RetryPolicy, Saga,")
    project.edit("trips/saga.py", "rooms=run.input.people),", f"rooms=run.input.people), {strict},")
    project.edit(
        "trips/saga.py",
        "@booking.pivot\n",
        f"{LOCAL_STEP.format(options=strict)}\n@booking.pivot\n",
    )
    project.add_query_route("hotels", "SHOW idle_in_transaction_session_timeout")
    dev = project.start(f"exec {DEV_EXCEPT} --port-offset {private_port_offset()} --json", "dev")
    project.expect('"event": ?"excepted"')
    project.expect('"event": ?"ready"', 2)
    project.run("dockyard restart hotels 2>&1 | grep 'you started hotels yourself'")

    pdb = project.start(START_UNDER_PDB, "pdb")
    assert pdb.stdin is not None
    main = (project.directory / "hotels/main.py").read_text().splitlines()
    pdb.stdin.write(
        b"break hotels/main.py:%d\ncontinue\n"
        % (main.index("    hotel.booked += request.rooms") + 1)
    )
    project.expect('"event": ?"up"')
    project.request("hotels", "PUT", "/hotels/ritz", json={"price": 1, "rooms": 9})
    project.request("flights", "PUT", "/flights/LH400", json={"price": 1, "seats": 9})
    assert project.request("hotels", "GET", "/query") == "3603s"
    body = {"hotel_id": "ritz", "flight_id": "LH400", "people": 1, "budget": 9, "protocol": "tcc"}
    trip = project.request(
        "trips", "POST", "/trips", json=body, headers={"Idempotency-Key": "first"}
    )
    project.expect("-> hotel.booked", output="pdb")

    def hold_and_lease_outlast_the_breakpoint() -> None:
        for service, table in (("flights", "holds"), ("trips", "replica_leases")):
            assert (
                asyncio.run(seconds_until_expiry(project.platform.database_urls[service], table))
                > 3000
            )

    eventually(hold_and_lease_outlast_the_breakpoint)
    pdb.stdin.write(b"continue\n")
    assert run_json("audit", **project.variables)["violations"] == 0
    assert project.request("trips", "GET", f"/trips/{trip['id']}")["status"] == "booked"
    assert project.read("pdb").count("-> hotel.booked") == 1
    os.killpg(pdb.pid, signal.SIGKILL)

    project.run(WRITE_DOTENV)
    path = LAUNCH_CONFIGURATION["envFile"].replace("${workspaceFolder}", str(project.directory))
    variables = run_json("env", "hotels", **project.variables)
    assert dotenv_values(path) == variables
    project.start(
        f"python -m {LAUNCH_CONFIGURATION['module']} {LAUNCH_CONFIGURATION['args'][0]}",
        "ide",
        **variables,
    )
    project.expect('"message":"ready"', output="ide")
    assert "unknown service boats" in error_message(run_cli("env", "boats", **project.variables), 2)

    assert run_json("down", **project.variables)["was_up"]
    assert dev.wait(TIMEOUT_SECONDS) == 0
    assert {json.loads(line)["service"] for line in project.read("dev").splitlines()} == {
        "dockyard",
        "trips",
        "flights",
    }
