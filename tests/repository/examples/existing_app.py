"""A copy of examples/existing_app, which runs with the commands of docs/how-to/add-to-an-existing-app.md."""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import httpx

from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.ports import free_port
from tests.repository.architecture.source_files import ROOT
from tests.support.port_ranges import private_port_offset
from tests.support.user_shell import UserShell, user_shell
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, eventually

EXAMPLE = ROOT / "examples/existing_app"
GUIDE = (ROOT / "docs/how-to/add-to-an-existing-app.md").read_text()
START_PLATFORM, START_SERVER, REQUEST_LOAN, INSPECT, MIGRATE = re.findall(
    r"^```sh\n(.*?)^```", GUIDE, re.M | re.S
)
WORKERS = 2
# A worker joins the cluster just before it listens.
CONNECT_RETRIES = 6


class ExistingApp:
    """The application, with a shell in its directory. It has other ports than in the guide."""

    def __init__(self, shell: UserShell, stack: ExitStack, database_url: str) -> None:
        self.shell, self._stack, self._port = shell, stack, free_port()
        self.port_offset = private_port_offset()
        self.log = shell.directory / "server.log"
        self.platform = LocalPlatform.open(Path(shell.environ["DOCKYARD_HOME"]))
        transport = httpx.HTTPTransport(
            retries=CONNECT_RETRIES, limits=httpx.Limits(max_keepalive_connections=0)
        )
        self.http = stack.enter_context(
            httpx.Client(
                base_url=f"http://127.0.0.1:{self._port}",
                timeout=WAIT_TIMEOUT_SECONDS,
                transport=transport,
            )
        )
        shutil.copytree(
            EXAMPLE,
            shell.directory,
            dirs_exist_ok=True,
            ignore=shutil.ignore_patterns("__pycache__"),
        )
        # With this port, the admin port is the one that the console prefers. It is also in the tests' range of ports.
        self.edit("dockyard.toml", "port = 8000", "port = 8080")
        shell.environ |= {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "DATABASE_URL": database_url.replace("postgresql://", "postgresql+asyncpg://"),
            "UVICORN_PORT": str(self._port),
            # On a busy machine, a worker may need longer than the default to start.
            "UVICORN_TIMEOUT_WORKER_HEALTHCHECK": f"{WAIT_TIMEOUT_SECONDS:.0f}",
        }
        shell.run("alembic upgrade head")

    def edit(self, name: str, old: str, new: str) -> None:
        path = self.shell.directory / name
        assert old in path.read_text()
        path.write_text(path.read_text().replace(old, new))

    def run(self, commands: str) -> str:
        """Run commands, of which `dockyard up` and `curl` get this test's ports."""
        commands = commands.replace("dockyard up", f"dockyard up --port-offset {self.port_offset}")
        return self.shell.run(commands.replace(":8000", f":{self._port}"))

    def start(self, command: str, **variables: str) -> subprocess.Popen[bytes]:
        """Start a command in a process group of its own, which writes to a new `log` and is killed in the end."""
        self.log.unlink(missing_ok=True)
        with self.log.open("wb") as log:
            process = subprocess.Popen(
                ["bash", "-ec", command],
                cwd=self.shell.directory,
                env=self.shell.environ | variables,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        self._stack.callback(kill_all, process)
        return process

    def start_server(self) -> subprocess.Popen[bytes]:
        server = self.start(START_SERVER.replace("uvicorn", "exec uvicorn"))
        self.wait_for_log("replica joined the cluster", WORKERS)
        self.http.get("/docs")
        return server

    def wait_for_log(self, text: str, count: int = 1) -> None:
        def is_logged() -> None:
            assert (log := self.log.read_text()).count(text) >= count, log

        eventually(is_logged)

    def request_loan(self, title: str, member: str) -> httpx.Response:
        return self.http.post("/loans", params={"title": title, "member": member})

    def wait_for_status(self, loan_id: int, status: str) -> None:
        def has_status() -> None:
            assert self.http.get(f"/loans/{loan_id}").json() == status

        eventually(has_status)


def kill_all(process: subprocess.Popen[bytes]) -> None:
    """Kill a process and its children with SIGKILL."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def read_console(link: str, path: str) -> str:
    """Sign in to the console with a link, and return one of its pages."""
    with httpx.Client(follow_redirects=True, timeout=WAIT_TIMEOUT_SECONDS) as browser:
        browser.get(link)
        return browser.get(httpx.URL(link).join(path)).raise_for_status().text


@contextmanager
def existing_app(database_url: str) -> Iterator[ExistingApp]:
    with user_shell() as shell, ExitStack() as stack:
        yield ExistingApp(shell, stack, database_url)
