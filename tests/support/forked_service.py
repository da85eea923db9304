"""Service processes that start in a fraction of a second, for tests that kill and restart them many times.

The `multiprocessing` forkserver imports everything once and forks each service. The child runs the service's real main
function until a failpoint or `kill` ends it.
"""

import multiprocessing
import os
import signal
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from datetime import timedelta
from http.client import HTTPConnection, HTTPException
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path
from pkgutil import resolve_name
from urllib.parse import urlsplit

from dockyard.clock import SystemClock
from dockyard.process import failpoints
from dockyard.service import serve
from dockyard_cli.local.polling import wait_until
from shop.service_names import SERVICE_NAMES
from tests.support.shop_topics import list_topics

READY_TIMEOUT_SECONDS = 60.0
EXIT_TIMEOUT_SECONDS = 60.0
# If this variable is set, each topic gets a subscriber that never runs, so no event is purged.
KEEP_EVENTS_ENV = "TEST_KEEP_EVENTS"

context = multiprocessing.get_context("forkserver")
context.set_forkserver_preload(
    [
        *(f"{service}.main" for service in SERVICE_NAMES),
        "tests.support.forked_platform",
        "dockyard_cli.cli",
        # The services import these lazily.
        "cryptography.hazmat.primitives.asymmetric.rsa",
        "dockyard.db.schema",
        "pydantic.v1",
        "opentelemetry.exporter.otlp.proto.grpc.trace_exporter",
        "tests.support.forkserver_preload",
    ]
)


def set_clock_ahead(seconds: float) -> None:
    """Simulate clock skew in this process by shifting `SystemClock`, the services' only source of time."""
    now, unix_ms, ahead = SystemClock.now, SystemClock.unix_ms, timedelta(seconds=seconds)
    SystemClock.now = lambda clock: now(clock) + ahead  # type: ignore[assignment, method-assign]
    SystemClock.unix_ms = lambda clock: unix_ms(clock) + int(seconds * 1000)  # type: ignore[assignment, method-assign]


def _arm_failpoints_from_pipe(pipe: Connection[str, str]) -> None:
    """Arm and acknowledge each crash point (failpoint) named on a pipe. Kill this process when the pipe closes."""
    with suppress(EOFError, OSError):
        while True:
            failpoints.arm(pipe.recv())
            pipe.send("armed")
    os.kill(os.getpid(), signal.SIGKILL)


def _serve(
    service: str,
    disabled_feature: str,
    environ: Mapping[str, str],
    log: str,
    clock_offset_seconds: float,
    pipe: Connection[str, str],
) -> None:
    """Run a service's main function in a forked child, with the test's environment, log file and clock offset."""
    os.environ.update(environ)
    descriptor = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
    os.dup2(descriptor, 1)
    os.dup2(descriptor, 2)
    definition = serve.load_definition(service)
    set_clock_ahead(clock_offset_seconds)
    for topic in list_topics() if environ.get(KEEP_EVENTS_ENV) else ():
        topic.subscribers += ("absent",)
    threading.Thread(target=_arm_failpoints_from_pipe, args=(pipe,), daemon=True).start()
    if disabled_feature:  # Only the lab's tests get here.
        sys.exit(resolve_name("lab.run_without_safeguards:main")(disabled_feature, service))
    sys.exit(serve.main(definition, []))


def is_ready(url: str) -> bool:
    """Return whether a service's `/readyz` endpoint responds with 200.

    Uses `http.client` because it is called hundreds of times during a start-up, and an httpx client costs more.
    """
    connection = HTTPConnection(urlsplit(url).netloc, timeout=2)
    try:
        connection.request("GET", "/readyz")
        return connection.getresponse().status == 200
    except OSError, HTTPException:
        return False
    finally:
        connection.close()


class ForkedService:
    """A service in a forked process that can be killed and started again.

    Attributes:
        disabled_feature: The names of the safeguards to run without, or "" to keep all of them.
        clock_offset_seconds: How far the service's clock is ahead of the real time.
        keeps_events: If true, the service purges no event that it has published.
    """

    def __init__(self, service: str, environ: Mapping[str, str], url: str, log: Path) -> None:
        self.service = service
        self._environ = dict(environ)
        self.url = url
        self._log = log
        self.disabled_feature = ""
        self.clock_offset_seconds = 0.0
        self.keeps_events = False
        self._process: BaseProcess | None = None
        self._pipe: Connection[str, str] | None = None

    def start(self, failpoint: str = "", **settings: str) -> None:
        """Start the service in a forked process, and wait until it is ready or has crashed at `failpoint`.

        `settings` override settings of the service, by field name.
        """
        assert self._process is None or not self._process.is_alive(), f"{self.service} is running"
        fields = {"failpoint": failpoint, **settings}
        environ = self._environ | {
            f"DOCKYARD_{self.service.upper()}_{name.upper()}": fields[name] for name in fields
        }
        environ |= {KEEP_EVENTS_ENV: "1"} if self.keeps_events else {}
        self._pipe, pipe = context.Pipe()
        arguments = (
            self.service,
            self.disabled_feature,
            environ,
            str(self._log),
            self.clock_offset_seconds,
            pipe,
        )
        self._process = context.Process(target=_serve, args=arguments, daemon=True)
        self._process.start()
        pipe.close()
        assert wait_until(self._is_ready_or_dead, SystemClock(), READY_TIMEOUT_SECONDS), (
            f"{self.service} did not become ready"
        )
        # The failpoint may have killed the process already.
        exit_code = self._process.exitcode
        assert exit_code in {None, -signal.SIGKILL}, (
            f"{self.service} exited with code {exit_code} during start-up; see {self._log}"
        )

    def _is_ready_or_dead(self) -> bool:
        assert self._process is not None
        if not self._process.is_alive():
            return True
        return is_ready(self.url)

    def arm(self, failpoint: str) -> None:
        """Make the running service crash the next time that it reaches a named point in its code (a failpoint)."""
        assert self._pipe is not None
        self._pipe.send(failpoint)
        self._pipe.recv()

    @property
    def pid(self) -> int | None:
        """The id of the service's process, or None if it is not running."""
        return self._process.pid if self._process is not None and self._process.is_alive() else None

    def signal(self, number: signal.Signals) -> None:
        assert self.pid is not None, f"{self.service} is not running"
        os.kill(self.pid, number)

    def wait_killed(self, timeout_seconds: float = EXIT_TIMEOUT_SECONDS) -> bool:
        """Wait for the service to exit, and return whether SIGKILL ended it within the timeout."""
        assert self._process is not None
        self._process.join(timeout_seconds)
        return self._process.exitcode == -signal.SIGKILL

    def kill(self) -> None:
        if self._process is not None and self._process.is_alive():
            self._process.kill()
            self._process.join(EXIT_TIMEOUT_SECONDS)
