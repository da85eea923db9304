"""Python API to start, inspect and stop the platform on this machine, and to kill or restart its processes.

Example:
    ```python
    platform = LocalPlatform.open(home)
    platform.up()
    pid = platform.kill("hotels")  # SIGKILL. The supervisor restarts the service.
    platform.wait_ready("hotels", not_pid=pid)
    platform.down()
    ```
"""

import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from dockyard.clock import SystemClock, random_fraction
from dockyard.errors import NotFoundError, UnavailableError
from dockyard.process.liveness import ProcessIdentity, is_alive
from dockyard_cli.credentials import TokenSource, bearer_headers, with_admin_scheme
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local import state
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform_home import PlatformHomeDirectory, default_home
from dockyard_cli.local.polling import startup_error_line, wait_until
from dockyard_cli.local.processes import send_signal, terminate_orphans, wait_for_exit
from dockyard_cli.local.service_config import (
    PORT_OFFSET_STEP,
    claim_free_offset,
    list_processes,
    process_environ,
)
from dockyard_cli.local.state import (
    RecordedPlatformState,
    RecordedProcessState,
    StopOrRestartRequest,
)
from dockyard_cli.local.supervisor_launcher import SupervisorArgs, launch_supervisor
from dockyard_cli.remote_deployment import ServiceAddress
from dockyard_cli.system import HOST, ServiceSpec, System

# Covers all shutdown stages: the services, group by group, and then the servers.
STOP_TIMEOUT_SECONDS = 60.0
READY_TIMEOUT_SECONDS = 180.0
# The new process becomes ready, then the old one drains and exits.
ROLLING_RESTART_TIMEOUT_SECONDS = READY_TIMEOUT_SECONDS + 25.0
MIN_PORT_OFFSET = 2000
# A random starting offset keeps the search short while other instances run.
OFFSET_CHOICES = 200


def _ignore(_: str) -> None:
    """Discard a progress message. This is the default callback when the caller wants no progress output."""


class LocalPlatform(TokenSource):
    """Handle for starting, stopping and inspecting the platform (services, PostgreSQL, Redis) on this machine.

    All information comes from the state file in the data directory, so any process can use the handle, not only the one
    that started the platform.
    """

    def __init__(self, home: PlatformHomeDirectory) -> None:
        self.home = home
        self._clock = SystemClock()
        self._supervisor: subprocess.Popen[bytes] | None = None

    @classmethod
    def open(cls, home: Path | None = None) -> LocalPlatform:
        """Return a handle for the local platform in the data directory `home`, or in the default directory.

        Nothing is started, and the directory need not exist yet.
        """
        return cls(PlatformHomeDirectory((home or default_home()).absolute()))

    @property
    def state(self) -> RecordedPlatformState:
        """The local platform's current ports, secrets and processes, read from its state file on every access.

        Raises:
            HostEnvironmentError: If the state file cannot be read.
        """
        return state.load(self.home)

    def is_up(self) -> bool:
        """Return whether the local platform's process supervisor is alive. The services may still be starting."""
        supervisor = self.state.supervisor
        return supervisor is not None and is_alive(supervisor)

    def up(
        self,
        options: PlatformOptions | None = None,
        *,
        stop_with_parent: bool = False,
        report: Callable[[str], None] = _ignore,
    ) -> bool:
        """Start the local platform's servers and services in the background, and wait until they are ready.

        With `stop_with_parent`, the platform shuts down when this object is dropped or this process exits, even if it
        is killed.

        Returns:
            False if the platform was already running.

        Raises:
            HostEnvironmentError: If the platform cannot be started.
        """
        options = options or PlatformOptions.from_environ()
        process = launch_supervisor(self.home, SupervisorArgs(options, stop_with_parent), report)
        if process is None:
            self._attach(options)
            return False

        # Any previous supervisor has exited, or the new one could not have locked the data directory.
        self._reap_supervisor()
        self._supervisor = process
        return True

    def check_services(self, system: System) -> None:
        """Raise `HostEnvironmentError` if `system` is the running one, but now has other services or peers.

        The supervisor assigns databases, addresses and credentials only when it starts.
        """
        running = self.state.system
        if running is None or running.name != system.name:
            return

        if changed := _list_wiring(system) ^ _list_wiring(running):
            names = ", ".join(sorted({name for name, *_ in changed}))
            raise HostEnvironmentError(
                f"dockyard.toml has changed since the platform started (services or peers: {names}): "
                "run `dockyard down`, and start it again"
            )

    def down(self) -> bool:
        """Stop the local instance and wait for all its processes to exit. Return False if none was running.

        A supervisor that does not stop in time is killed. Processes left by a crashed supervisor are terminated too.
        """
        supervisor = self.state.supervisor
        signalled = supervisor is not None and send_signal(supervisor, signal.SIGTERM)
        if supervisor is not None:
            still_alive = wait_for_exit([supervisor], self._clock, STOP_TIMEOUT_SECONDS)
            if still_alive:
                send_signal(supervisor, signal.SIGKILL)
        self._reap_supervisor()

        current = self.state
        had_orphans = terminate_orphans(self.home, current, self._clock)
        if current.phase != "down":
            # If the disk is full, the stale state file stays. It only lists processes that have exited.
            with suppress(HostEnvironmentError):
                state.save(self.home, current.stopped())

        return signalled or had_orphans

    # Inspection.

    @property
    def services(self) -> Mapping[str, ServiceSpec]:
        """All services of the local platform by name, with their ports, including those that are not running."""
        current = self.state
        return current.system.services_at(current.persistent.port_offset) if current.system else {}

    @property
    def processes(self) -> Mapping[str, ServiceSpec]:
        """All service processes by name, with their ports. Additional replicas are named like `trips-2`."""
        current = self.state
        return list_processes(current.system, current.persistent) if current.system else {}

    def replicas(self, name: str) -> Mapping[str, ServiceSpec]:
        """Return the processes of the service `name`, with their ports, by process name."""
        return {
            process: service for process, service in self.processes.items() if service.name == name
        }

    @property
    def urls(self) -> Mapping[str, str]:
        """The HTTP base URL of each service."""
        return {name: service.url for name, service in self.services.items()}

    @property
    def addresses(self) -> Mapping[str, ServiceAddress]:
        """The host and ports of each service. The gRPC port is 0 if a service has no gRPC API."""
        return {
            name: ServiceAddress(HOST, service.http_port, service.grpc_port, service.admin_url)
            for name, service in self.services.items()
        }

    @property
    def admin_urls(self) -> Mapping[str, str]:
        """The base URL of each service's admin API, which also serves its metrics."""
        return {
            name: with_admin_scheme(service.admin_url) for name, service in self.services.items()
        }

    @property
    def console_url(self) -> str:
        """The URL of the web console, or an empty string if the instance runs without it."""
        current = self.state
        if "console" not in current.running:
            return ""
        return f"http://{HOST}:{current.persistent.console_port}"

    @property
    def database_urls(self) -> Mapping[str, str]:
        """The URL with which each service connects to its database, including the password."""
        return self.state.database_urls

    @property
    def database_owner_urls(self) -> Mapping[str, str]:
        """The URL of the role that owns each service's database, and that alone can change the schema."""
        current = self.state
        return current.database_urls | current.database_owner_urls

    @property
    def redis_url(self) -> str:
        return self.state.redis_url

    @property
    def redis_namespace(self) -> str:
        return self.state.persistent.redis_namespace

    def peer_metadata(self, caller: str, callee: str) -> tuple[tuple[str, str], ...]:
        """Return the gRPC metadata with which the service `caller` calls the internal port of the service `callee`.

        Raises:
            NotFoundError: If neither service lists the other in `peers`.
        """
        secret = self.state.persistent.peer_secrets.get(caller, {}).get(callee)
        if secret is None:
            raise NotFoundError(
                f"{caller} and {callee} are not gRPC peers, so they share no secret"
            )
        return tuple(bearer_headers(secret).items())

    def environment(self, name: str) -> dict[str, str]:
        """Return the environment variables that the supervisor sets for a service process."""
        return process_environ(name, self.state)

    def process_state(self, name: str) -> RecordedProcessState:
        """Return the recorded state of a service or server process.

        Raises:
            NotFoundError: If the instance has no such process.
        """
        current = self.state
        if name in current.excepted:
            raise NotFoundError(f"you start {name} yourself, so stop, restart or signal it there")
        if name not in current.running:
            raise NotFoundError(f"the instance in {self.home.path} has no process named {name}")
        return current.running[name]

    def pid(self, name: str) -> int:
        """Return the pid of a local service, or of a server such as PostgreSQL that the supervisor started.

        Raises:
            NotFoundError: If the process is not running.
        """
        return self.live_process(name).pid

    def live_process(self, name: str) -> ProcessIdentity:
        """Return a service or server process. Raises `NotFoundError` unless it is running."""
        process = self.process_state(name).process
        if process is None or not is_alive(process):
            raise NotFoundError(f"{name} is not running")
        return process

    # Fault injection and restarts.

    def kill(self, name: str, signum: signal.Signals = signal.SIGKILL) -> int:
        """Send a signal, SIGKILL by default, to a local service or server process, and return its pid.

        The supervisor restarts the process if it exits.

        Raises:
            NotFoundError: If the process is not running.
        """
        process = self.live_process(name)
        if not send_signal(process, signum):
            raise NotFoundError(f"{name} exited before the signal was sent")
        return process.pid

    def restart(
        self, name: str, environ: Mapping[str, str] | None = None, *, failpoint: str = ""
    ) -> int:
        """Stop a service gracefully, start it again, and return the new pid once it is ready.

        Args:
            name: The name of the service, or of one of its replicas.
            environ: Replaces the service's extra environment variables. By default they are kept.
            failpoint: The failpoint at which the new process kills itself. The supervisor then restarts it without one.
                Wait for that with `wait_ready(name, not_pid=pid)`.
        """
        environ_once = {}
        if failpoint:
            environ_once = self.processes[name].to_environ({"failpoint": failpoint})
        extra = None if environ is None else dict(environ)

        request = StopOrRestartRequest(should_run=True, environ=extra, environ_once=environ_once)
        self._send_request(name, request)
        return self.wait_ready(name)

    def rolling_restart(self, name: str, environ: Mapping[str, str] | None = None) -> int:
        """Replace a service process without downtime, and return the new pid once the old process has exited.

        The old process is stopped only after the new one is ready. If the service is not running, it is started.

        Args:
            name: The name of the service, or of one of its replicas.
            environ: Replaces the service's extra environment variables. By default they are kept.

        Raises:
            UnavailableError: If the new process does not become ready. The old one keeps running,
                with its variables.
        """
        previous = self.process_state(name).process
        log = self.home.log(name)
        log_bytes = log.stat().st_size if log.exists() else 0

        extra = None if environ is None else dict(environ)
        self._send_request(name, StopOrRestartRequest(should_run=True, environ=extra, rolling=True))
        pid = self.wait_ready(name)
        if previous is not None and pid == previous.pid:
            raise UnavailableError(
                f"the new {name} process did not become ready, so the old one keeps running; `dockyard logs {name}`"
                f" has: {startup_error_line(log, log_bytes)}"
            )

        return pid

    def start(self, name: str) -> None:
        """Start a service that is stopped, without waiting until it is ready."""
        self._send_request(name, StopOrRestartRequest(should_run=True))

    def stop(self, name: str) -> None:
        """Stop a service gracefully. It stays down until `start` or `restart` is called."""
        self._send_request(name, StopOrRestartRequest(should_run=False))

    def wait_ready(
        self, name: str, *, not_pid: int = 0, timeout_seconds: float = READY_TIMEOUT_SECONDS
    ) -> int:
        """Wait until a service is ready with a pid other than `not_pid`, and return its pid.

        Raises:
            UnavailableError: If the timeout expires.
        """

        def is_ready() -> bool:
            current = self.process_state(name)
            return (
                current.phase == "ready"
                and current.process is not None
                and current.process.pid != not_pid
            )

        self._wait(is_ready, timeout_seconds, f"{name} is not ready")
        process = self.process_state(name).process
        assert process is not None
        return process.pid

    def _attach(self, options: PlatformOptions) -> None:
        """Wait until an already running local platform is ready, and check its ports and replicas against `options`."""
        self._wait(
            lambda: self.state.phase == "up" or not self.is_up(),
            READY_TIMEOUT_SECONDS,
            "the platform is not ready",
        )

        offset = self.state.persistent.port_offset
        running = {name for name in self.state.running if name in self.processes}
        if not self.is_up():
            raise HostEnvironmentError(
                f"a concurrent start in {self.home.path} failed (see {self.home.log('supervisor')}): try again"
            )

        system = self.state.system
        if system is not None and system.name != options.system.name:
            raise HostEnvironmentError(
                f"{self.home.path} is already up with the system {system.name}: check --home"
            )
        self.check_services(options.system)

        if options.port_offset not in (None, offset):
            raise HostEnvironmentError(
                f"{self.home.path} is already up with port offset {offset}: run `dockyard down` first, "
                f"or start another instance with --home"
            )

        for name in options.embedded_names:
            if options.get_database_url(name) not in ("", self.database_urls.get(name)):
                raise HostEnvironmentError(
                    f"{self.home.path} is already up with another database for {name}: run `dockyard down` first"
                )

        if options.high_availability is not None and not self.state.persistent.cluster_nodes:
            raise HostEnvironmentError(
                f"{self.home.path} is already up without --ha: choose another with --home"
            )
        if options.replicas and running != {*options.process_names}:
            raise HostEnvironmentError(
                f"{self.home.path} is already up with {', '.join(sorted(running))}: run `dockyard down` first"
            )

    def _reap_supervisor(self) -> None:
        """Wait for the process supervisor to exit, if it was started through this platform handle."""
        if self._supervisor is not None:
            if self._supervisor.stdin is not None:
                self._supervisor.stdin.close()
            self._supervisor.wait()
            self._supervisor = None

    def _read_development_key(self) -> str:
        return self.state.persistent.development_key

    def _send_request(self, name: str, request: StopOrRestartRequest) -> None:
        """Send a request to the supervisor with the next serial, and wait until it has been applied."""
        self.process_state(name)  # Raises if there is no such process.

        all_requests = state.load_requests(self.home)
        serial = all_requests[name].serial + 1 if name in all_requests else 1
        state.save_requests(self.home, all_requests | {name: replace(request, serial=serial)})

        supervisor = self.state.supervisor
        if supervisor is None or not send_signal(supervisor, signal.SIGUSR1):
            raise UnavailableError(f"the platform in {self.home.path} is not up")

        timeout_seconds = (
            ROLLING_RESTART_TIMEOUT_SECONDS if request.rolling else READY_TIMEOUT_SECONDS
        )
        self._wait(
            lambda: self.process_state(name).serial >= serial,
            timeout_seconds,
            f"{name} has not stopped",
        )

    def _wait(self, condition: Callable[[], bool], timeout_seconds: float, message: str) -> None:
        if not wait_until(condition, self._clock, timeout_seconds):
            raise UnavailableError(f"{message} after {timeout_seconds:.0f} s; see {self.home.logs}")


def _list_wiring(system: System) -> set[tuple[str, bool, frozenset[str]]]:
    services = system.services.values()
    return {(service.name, service.is_embedded, frozenset(service.callees)) for service in services}


@contextmanager
def temporary_platform(
    options: PlatformOptions | None = None,
    report: Callable[[str], None] = _ignore,
    *,
    keep: bool = False,
) -> Iterator[LocalPlatform]:
    """Run a system in a temporary directory, on free ports and empty databases, for the duration of a `with` block.

    The block starts when all services are ready. They stop when it ends, or when this process is killed.

    Args:
        options: What to run. Defaults to all services of the system that `System.find` finds.
        report: Receives progress messages, and the path of the directory if that is kept.
        keep: True to keep the directory with its data and logs. It is always kept if the block fails.

    Raises:
        HostEnvironmentError: If PostgreSQL, Redis or a service cannot be started.
    """
    options = options or PlatformOptions()

    temp_dir = Path(tempfile.mkdtemp(prefix=f"dockyard-{options.system.name}-"))
    # Under root, PostgreSQL runs as another user, which needs permission to traverse this directory.
    temp_dir.chmod(0o711)
    platform = LocalPlatform.open(temp_dir / "home")

    succeeded = False
    try:
        start = MIN_PORT_OFFSET + PORT_OFFSET_STEP * int(OFFSET_CHOICES * random_fraction())
        with claim_free_offset(options.system, start) as offset:
            platform.up(replace(options, port_offset=offset), stop_with_parent=True, report=report)
            yield platform
        succeeded = True
    finally:
        platform.down()
        if succeeded and not keep:
            shutil.rmtree(temp_dir, ignore_errors=True)
        else:
            report(f"data and logs are in {platform.home.path}")
