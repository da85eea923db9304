"""An instance of the platform as programs use it: start it, find its parts, end or restart one, stop it all.

platform = Platform.open(home)
platform.up()
pid = platform.kill("payment")               # SIGKILL; the supervisor starts it again
platform.wait_ready("payment", not_pid=pid)
platform.down()
"""

import os
import signal
import subprocess
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from dockyard.client_tls import with_admin_scheme
from dockyard.local import control, orphans, state
from dockyard.local.detached import SupervisorArgs, launch_supervisor
from dockyard.local.errors import HostEnvironmentError
from dockyard.local.home import HomeDirectory, default_home
from dockyard.local.options import PlatformOptions, options_from_environ
from dockyard.local.polling import wait_until
from dockyard.local.processes import send_signal, wait_for_exit
from dockyard.local.service_config import (
    process_names,
    service_environ,
    service_name,
    services_at_offset,
    with_replicas,
)
from dockyard.local.state import PlatformState, ProcessState
from libs.kernel.errors import NotFoundError, UnavailableError
from libs.runtime.clock import Clock, SystemClock
from libs.runtime.processes import ProcessIdentity, is_alive
from libs.topology import HOST, ServiceSpec

# A service drains 10 s at most, the order service before the others, then the servers stop.
STOP_TIMEOUT_SECONDS = 60.0
READY_TIMEOUT_SECONDS = 60.0
# One process becomes ready, then the other leaves and drains.
ROLLING_RESTART_TIMEOUT_SECONDS = READY_TIMEOUT_SECONDS + 25.0


def _ignore(_: str) -> None:
    """Reports to nobody."""


@dataclass(frozen=True, slots=True)
class ServiceAddress:
    """Where a service listens; `admin_url` is the entrance for operators, "" where nobody says."""

    host: str
    http_port: int
    grpc_port: int
    admin_url: str = ""


class LocalPlatform:
    """One instance, by its home. Every answer is read from the home's state: any process may ask."""

    def __init__(self, home: HomeDirectory, clock: Clock) -> None:
        self._home = home
        self._clock = clock
        self._supervisor: subprocess.Popen[bytes] | None = None

    @classmethod
    def open(cls, home: Path | None = None, clock: Clock | None = None) -> "LocalPlatform":
        """The instance in `home`, by default the user's; nothing need be there yet."""
        return cls(HomeDirectory((home or default_home()).absolute()), clock or SystemClock())

    @property
    def home(self) -> HomeDirectory:
        return self._home

    @property
    def state(self) -> PlatformState:
        """What the instance says about itself now. Raises EnvironmentProblem."""
        return state.load(self._home)

    def is_up(self) -> bool:
        """Whether its supervisor lives, though it may still be starting."""
        supervisor = self.state.supervisor
        return supervisor is not None and is_alive(supervisor)

    def up(
        self,
        options: PlatformOptions | None = None,
        *,
        stop_with_parent: bool = False,
        report: Callable[[str], None] = _ignore,
    ) -> bool:
        """Starts it in the background and returns when it is ready; False when it was up already.

        `tethered`: it stops when this Platform is dropped or this process ends, however that happens. Raises
        EnvironmentProblem.
        """
        options = options or options_from_environ(os.environ)
        started, process = launch_supervisor(self._home, SupervisorArgs(options, stop_with_parent), report)
        if started:
            # The one before it, if it was ours, has ended: it held the home.
            self._reap_supervisor()
            self._supervisor = process
        else:
            self._attach(options)
        return started

    def _attach(self, options: PlatformOptions) -> None:
        """Returns when the instance that somebody else started is ready, and is the one that is wanted."""
        self._wait(
            lambda: self.state.phase == "up" or not self.is_up(), READY_TIMEOUT_SECONDS, "the platform is not ready"
        )
        offset = self.state.persistent.port_offset
        running = {name for name in self.state.running if name in self.processes}
        if not self.is_up():
            raise HostEnvironmentError(
                f"another start of {self._home.path} failed just now (see {self._home.log('supervisor')}): try again"
            )
        if options.port_offset not in (None, offset):
            raise HostEnvironmentError(
                f"{self._home.path} is already up with port offset {offset}: run `dockyard down` first, "
                f"or start another instance with --home"
            )
        if options.replicas and running != {*process_names(options.services, options.replicas)}:
            raise HostEnvironmentError(
                f"{self._home.path} is already up with {', '.join(sorted(running))}: run `dockyard down` first"
            )

    def down(self) -> bool:
        """Stops it and returns when all its processes are gone; False when nothing was running."""
        supervisor = self.state.supervisor
        signalled = supervisor is not None and send_signal(supervisor, signal.SIGTERM)
        if supervisor is not None and wait_for_exit([supervisor], self._clock, STOP_TIMEOUT_SECONDS):
            send_signal(supervisor, signal.SIGKILL)
        self._reap_supervisor()
        current = self.state
        leftovers = orphans.find(current)
        orphans.terminate(current, self._clock)
        if current.phase != "down":
            # On a full disk it stays as it was: a record of processes that are gone.
            with suppress(HostEnvironmentError):
                state.save(self._home, current.stopped())
        return signalled or bool(leftovers)

    def _reap_supervisor(self) -> None:
        """Reaps it if it is our child."""
        if self._supervisor is not None:
            if self._supervisor.stdin is not None:
                self._supervisor.stdin.close()
            self._supervisor.wait()
            self._supervisor = None

    # Its parts.

    @property
    def services(self) -> Mapping[str, ServiceSpec]:
        """Every service with its ports, whether it runs or not."""
        return services_at_offset(self.state.persistent.port_offset)

    @property
    def processes(self) -> Mapping[str, ServiceSpec]:
        """Every process of every service, by its name, with its ports: those after a service's first are numbered."""
        persistent = self.state.persistent
        return with_replicas(services_at_offset(persistent.port_offset), persistent.replica_ports)

    def replicas(self, name: str) -> Mapping[str, ServiceSpec]:
        """The processes of one service."""
        return {process: service for process, service in self.processes.items() if service.name == name}

    @property
    def urls(self) -> Mapping[str, str]:
        """The HTTP base URL of each service."""
        return {name: service.url for name, service in self.services.items()}

    @property
    def addresses(self) -> Mapping[str, ServiceAddress]:
        """Host and ports of each service; a gRPC port of 0 means that it has none."""
        return {
            name: ServiceAddress(HOST, service.http_port, service.grpc_port, service.admin_url)
            for name, service in self.services.items()
        }

    @property
    def admin_urls(self) -> Mapping[str, str]:
        """The HTTP base URL for operators of each service, which has its metrics as well."""
        return {name: with_admin_scheme(service.admin_url) for name, service in self.services.items()}

    @property
    def database_urls(self) -> Mapping[str, str]:
        """Each service's own database, with its password."""
        return self.state.database_urls

    @property
    def redis_url(self) -> str:
        return self.state.redis_url

    @property
    def redis_namespace(self) -> str:
        return self.state.persistent.redis_namespace

    def environment(self, name: str) -> dict[str, str]:
        """The variables that the platform starts a service with."""
        current = self.state
        urls = current.database_urls[service_name(name)], current.redis_url, current.otlp_endpoint
        return service_environ(name, self.processes, *urls, current.persistent)

    def process_state(self, name: str) -> ProcessState:
        """How a service or a server is. Raises NotFound."""
        current = self.state.running.get(name)
        if current is None:
            raise NotFoundError(f"{name} is not part of what runs in {self._home.path}")
        return current

    def pid(self, name: str) -> int:
        """The process id of a service or of a server of ours. Raises NotFound when it is not running now."""
        return self._live_process(name).pid

    def _live_process(self, name: str) -> ProcessIdentity:
        process = self.process_state(name).process
        if process is None or not is_alive(process):
            raise NotFoundError(f"{name} is not running now")
        return process

    # Breaking and mending.

    def kill(self, name: str, signum: signal.Signals = signal.SIGKILL) -> int:
        """Signals a service or server of ours; the pid that it had. Raises NotFound."""
        process = self._live_process(name)
        if not send_signal(process, signum):
            raise NotFoundError(f"{name} ended just now")
        return process.pid

    def restart(
        self, name: str, environ: Mapping[str, str] | None = None, environ_once: Mapping[str, str] | None = None
    ) -> int:
        """Ends a service gently and starts it again; its new pid when it is ready.

        `environ` replaces the further variables it had; `once` reaches only the next process, not its successors.
        """
        self._send_request(name, should_run=True, environ=environ, environ_once=environ_once)
        return self.wait_ready(name)

    def rolling_restart(self, name: str) -> int:
        """Starts another process of a service, and ends the present one when it serves: no caller notices.

        Returns the new pid when the old process is gone. Raises Unavailable when the next one does not get ready; the
        present one stays then. Where there is none, it is started.
        """
        previous = self.process_state(name).process
        self._send_request(name, should_run=True, rolling=True, timeout_seconds=ROLLING_RESTART_TIMEOUT_SECONDS)
        pid = self.wait_ready(name)
        if previous is not None and pid == previous.pid:
            raise UnavailableError(
                f"the next {name} did not get ready and the present one stays: see `dockyard logs {name}`"
            )
        return pid

    def stop(self, name: str) -> None:
        """Ends a service gently and leaves it down until `restart`."""
        self._send_request(name, should_run=False)

    def _send_request(
        self,
        name: str,
        *,
        should_run: bool,
        environ: Mapping[str, str] | None = None,
        environ_once: Mapping[str, str] | None = None,
        rolling: bool = False,
        timeout_seconds: float = READY_TIMEOUT_SECONDS,
    ) -> None:
        """Tells the supervisor and returns when it has ended the present process."""
        self.process_state(name)
        all_requests = control.load(self._home)
        serial = all_requests[name].serial + 1 if name in all_requests else 1
        request = control.ControlRequest(
            serial, should_run, None if environ is None else dict(environ), dict(environ_once or {}), rolling
        )
        control.save(self._home, all_requests | {name: request})
        supervisor = self.state.supervisor
        if supervisor is None or not send_signal(supervisor, signal.SIGUSR1):
            raise UnavailableError(f"the platform in {self._home.path} is not up")
        self._wait(lambda: self.process_state(name).serial >= serial, timeout_seconds, f"{name} could not be ended")

    def wait_ready(self, name: str, *, not_pid: int = 0, timeout_seconds: float = READY_TIMEOUT_SECONDS) -> int:
        """Returns the pid of a service when it is ready, and is not `not_pid` any more. Raises Unavailable."""

        def is_ready() -> bool:
            current = self.process_state(name)
            return current.phase == "ready" and current.process is not None and current.process.pid != not_pid

        self._wait(is_ready, timeout_seconds, f"{name} is not ready")
        process = self.process_state(name).process
        assert process is not None
        return process.pid

    def _wait(self, condition: Callable[[], bool], timeout_seconds: float, message: str) -> None:
        if not wait_until(condition, self._clock, timeout_seconds):
            raise UnavailableError(f"{message} after {timeout_seconds:.0f} s; see {self._home.logs}")
