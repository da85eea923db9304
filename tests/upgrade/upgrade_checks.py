"""A project of a development version, with sagas in flight, upgrades by following CHANGELOG.md.

The stage `upgrade` runs this. It needs the repository's history.
"""

import json
import re
import signal
import subprocess
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest
from markdown_it import MarkdownIt

from tests.architecture.source_files import ROOT
from tests.checks.stages import DEVELOPMENT_COMMIT
from tests.examples.user_shell import FEW_CRASHES, UserShell, user_shell
from tests.waiting import WAIT_TIMEOUT_SECONDS, eventually

# The part of the changelog whose commands and edits apply to a local system.
PROCEDURE = re.compile(r"^## Upgrade from a development version$.*?^### 4\. ", re.MULTILINE | re.DOTALL)

# These two programs run on the development version, whose code no longer changes.
STOP_COORDINATOR = """
import json, os, pathlib, dockyard_cli
platform = dockyard_cli.LocalPlatform.open(pathlib.Path(os.environ["DOCKYARD_HOME"]))
platform.stop("bookings")
print(json.dumps({"url": platform.urls["bookings"], "environ": platform.environment("bookings")}))
"""
# Without this change, each process would finish the sagas that the one before it has left.
RUN_COORDINATOR_WITHOUT_RECOVERY = """
import asyncio, runpy
from dockyard.saga.executor import SagaExecutor
assert SagaExecutor._take_over
SagaExecutor._take_over = lambda *_: asyncio.sleep(0)
runpy.run_module("dockyard", run_name="__main__")
"""


@dataclass(frozen=True, slots=True)
class Booking:
    """A booking, the crash point at which its coordinator is killed, and the statuses in which it may end."""

    protocol: str
    quantity: int
    crash_point: str
    statuses: tuple[str, ...]

    @property
    def key(self) -> str:
        return re.sub(r"\W", "-", f"{self.protocol}-{self.quantity}-{self.crash_point}")

    def post(self, client: httpx.Client) -> httpx.Response:
        body = {"item": self.key, "quantity": self.quantity, "protocol": self.protocol}
        return client.post("/v1/bookings", json=body, headers={"Idempotency-Key": self.key, "Prefer": "wait=30"})


CONFIRMED, REJECTED = ("confirmed",), ("rejected",)
# A hold or a prepared transaction may time out during the upgrade, unless the coordinator has decided.
EITHER = (*CONFIRMED, *REJECTED)
# The pivot rejects a quantity of 11.
BOOKINGS = (
    Booking("saga", 2, "saga.before-call:reserve-capacity.do", CONFIRMED),
    Booking("saga", 2, "saga.after-call:reserve-capacity.do", CONFIRMED),
    Booking("saga", 11, "saga.after-write:UndoDecided", REJECTED),
    Booking("saga", 11, "saga.after-call:reserve-capacity.undo", REJECTED),
    Booking("tcc", 2, "saga.after-call:hold-capacity.do", EITHER),
    Booking("tcc", 2, "saga.after-write:PivotDecided", CONFIRMED),
    Booking("tcc", 11, "saga.after-write:UndoDecided", REJECTED),
    Booking("twophase", 2, "saga.after-call:prepare-capacity.do", EITHER),
    Booking("twophase", 2, "saga.after-write:PivotDecided", CONFIRMED),
)


def test_a_project_with_sagas_in_flight_upgrades_by_following_the_changelog() -> None:
    with user_shell() as shell:
        start_old_project(shell)
        url = leave_sagas_in_flight(shell)
        follow_changelog(shell)
        check_bookings(shell, url)


def start_old_project(shell: UserShell) -> None:
    """Generate and start a project. Its participant does not ask about expired holds, which would end their sagas."""
    shell.run(f"""
        mkdir old
        git -C {ROOT} archive {DEVELOPMENT_COMMIT} | tar -x -C old
        make -C old install
        old/.venv/bin/dockyard new project my-system
        cd my-system
        make install
        source .venv/bin/activate
        dockyard new service loyalty --grpc
        dockyard up --detach --set capacity.hold_resolve_interval_seconds=600
    """)


def leave_sagas_in_flight(shell: UserShell) -> str:
    """Kill a coordinator in the middle of each booking, and return the URL of its API."""
    coordinator = json.loads(shell.run(f"python -c '{STOP_COORDINATOR}'"))
    log = shell.directory.parent / "coordinator.log"
    with create_client(shell, coordinator["url"]) as client:
        for booking in BOOKINGS:
            environ = shell.environ | coordinator["environ"] | {"DOCKYARD_BOOKINGS_FAILPOINT": booking.crash_point}
            command = ["python", "-c", RUN_COORDINATOR_WITHOUT_RECOVERY, "bookings"]
            directory = shell.directory / "services"
            with log.open("w") as file, subprocess.Popen(command, cwd=directory, env=environ, stderr=file) as process:
                try:
                    eventually(lambda: check_ready(client, log))
                    with pytest.raises(httpx.TransportError):
                        pytest.fail(f"{booking} did not kill the coordinator: {booking.post(client).text}")
                    assert process.wait(WAIT_TIMEOUT_SECONDS) == -signal.SIGKILL
                finally:
                    process.kill()
    report = json.loads(shell.run("! dockyard audit --settle-seconds 0 --json"))
    assert report["violations"] and not report["settled"]
    return str(client.base_url)


def follow_changelog(shell: UserShell) -> None:
    (procedure,) = PROCEDURE.findall((ROOT / "CHANGELOG.md").read_text())
    shell.environ |= {"CHECKOUT": str(ROOT), "PYTEST_ADDOPTS": f"-k '{FEW_CRASHES}'"}
    for block in MarkdownIt().parse(procedure):
        if block.info == "diff":
            shell.run(f"git apply --unidiff-zero <<'END'\n{block.content}END")
        elif block.info == "sh":
            print(shell.run(block.content))
    # The temporary directory that the first step has created.
    shell.run('rm -r "$(dirname "${new:?}")"')


def check_bookings(shell: UserShell, url: str) -> None:
    report = json.loads(shell.run("dockyard audit --json"))
    assert (report["settled"], report["violation_details"], report["warnings"]) == (True, [], [])
    sagas = json.loads(shell.run("dockyard tx list --state all --json"))["transactions"]
    ids = sorted(saga["transaction_id"] for saga in sagas)
    with create_client(shell, url) as client:
        for booking, booking_id in zip(BOOKINGS, ids, strict=True):
            stored = client.get(f"/v1/bookings/{booking_id}").json()
            assert stored["item"] == booking.key and stored["status"] in booking.statuses
            # The idempotency key is still recognised. The changelog has removed two-phase commit from the API.
            assert booking.protocol == "twophase" or booking.post(client).json() == stored


def create_client(shell: UserShell, url: str) -> httpx.Client:
    headers = {"Authorization": f"Bearer {shell.run('dockyard token ada').strip()}"}
    return httpx.Client(base_url=url, headers=headers, timeout=WAIT_TIMEOUT_SECONDS, trust_env=False)


def check_ready(client: httpx.Client, log: Path) -> None:
    # A saga that starts before the replica has a lease waits for the recovery, which is off.
    assert "replica joined the cluster" in log.read_text()
    try:
        assert client.get("/v1/bookings/unknown").status_code == 404
    except httpx.TransportError as error:
        raise AssertionError("the coordinator has not started") from error
