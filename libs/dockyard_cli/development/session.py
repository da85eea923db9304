"""One session of the platform under `dockyard dev`, which restarts services when their files change.

The supervisor runs in a child process, as for `dockyard up --detach`, and stops when this process exits. Every start of
a service is a new interpreter, so no old code can survive it.
"""

import asyncio
import os
import socket
import subprocess
from collections import Counter
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import closing, suppress
from pathlib import Path

from dockyard.errors import DockyardError
from dockyard_cli.console.links import sign_in_link
from dockyard_cli.development.changes import (
    delete_bytecode,
    files_used_by,
    list_migrations,
    watch_files,
)
from dockyard_cli.development.output import MergedOutput
from dockyard_cli.errors import HostEnvironmentError
from dockyard_cli.local.migrate import MigrationTask, get_urls, migrate_all
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.state import RecordedProcessState
from dockyard_cli.local.supervisor_launcher import SupervisorArgs, launch_supervisor
from dockyard_cli.system import FILE_NAME, HOST, System, SystemFileError

READS_BEFORE_ERROR = 2


class DevelopmentSession:
    """A running platform whose services follow their source files, until `dockyard.toml` changes or it is stopped.

    Args:
        platform: The instance to start.
        options: Its options, with `development` set.
        output: Prints the logs and this session's messages.
        seed: Loads the sample data. It is called once, when all services are serving.
    """

    def __init__(
        self,
        platform: LocalPlatform,
        options: PlatformOptions,
        output: MergedOutput,
        seed: Callable[[], Coroutine[None, None, object]],
    ) -> None:
        self._platform = platform
        self._options = options
        self._system = options.system
        self._output = output
        self._seed = seed
        self._managed = options.managed_names
        self._reported: dict[str, RecordedProcessState] = {}
        self._applied_migrations: dict[str, set[Path]] = {}
        self._has_seeded = False
        self._system_errors: Counter[str] = Counter()

    def run(self) -> System | None:
        """Start the platform, follow the changes, and stop the platform, also if an exception is raised.

        Returns:
            The new system if `dockyard.toml` has changed, or None if another command has stopped the platform.

        Raises:
            HostEnvironmentError: If the platform is already running, cannot start, or has lost its supervisor.
        """
        with closing(watch_files(self._system.sources)) as changes:
            # Watch from before the services start, so that no save is missed.
            delete_bytecode(next(changes))
            supervisor = self._launch()
            try:
                system = self._follow(supervisor, changes)
            finally:
                self._stop(supervisor)

        if supervisor.returncode:
            raise HostEnvironmentError(
                "the supervisor has exited unexpectedly: see `dockyard logs supervisor`"
            )
        return system

    def _follow(
        self, supervisor: subprocess.Popen[bytes], changes: Iterator[Collection[Path]]
    ) -> System | None:
        self._prepare_excepted()

        while supervisor.poll() is None:
            changed = next(changes)
            system = self._reload_system()
            if system != self._system:
                self._output.report(f"{FILE_NAME} has changed: restarting the platform")
                return system

            if changed and self._platform.state.phase == "up":
                self._apply(changed)

            self._output.print_new_lines()
            self._report_phases()
            self._seed_once_serving()

        return None

    def _launch(self) -> subprocess.Popen[bytes]:
        home = self._platform.home
        home.create()
        self._output.follow(self._managed)

        arguments = SupervisorArgs(self._options, stop_with_parent=True)
        supervisor = launch_supervisor(home, arguments, self._output.report)
        if supervisor is None:
            raise HostEnvironmentError(
                f"{home.path} is already up: run `dockyard down` first, or choose another --home"
            )
        return supervisor

    def _stop(self, supervisor: subprocess.Popen[bytes]) -> None:
        """Stop the platform. Ctrl-C during this sends a second signal, at which the supervisor kills the services."""
        assert supervisor.stdin is not None
        is_interrupted = False
        while supervisor.poll() is None:
            try:
                supervisor.terminate()
                supervisor.wait()
            except KeyboardInterrupt:
                is_interrupted = True

        supervisor.stdin.close()
        if supervisor.returncode:
            self._platform.down()

        # The terminal may be closed.
        with suppress(OSError):
            self._output.report("the platform has stopped")
        if is_interrupted:
            raise KeyboardInterrupt

    def _reload_system(self) -> System:
        """Return the system that `dockyard.toml` now describes, or the running one if the file is invalid."""
        try:
            system = System.find()
        except SystemFileError as error:
            self._system_errors[str(error)] += 1
            # The first failure may have read the file while an editor was writing it.
            if self._system_errors[str(error)] == READS_BEFORE_ERROR:
                self._output.report(f"{error}. The platform keeps running as it is", "ERROR")
            return self._system

        self._system_errors.clear()
        return system

    def _apply(self, changed: Collection[Path]) -> None:
        """Restart the services that use the changed files, and apply the new migrations of the excepted ones."""
        home = self._platform.home
        running = self._platform.state.running

        affected = []
        for name in self._managed:
            has_failed = running[name].phase == "failed"
            used = files_used_by(name, changed, self._system, home, has_failed=has_failed)
            if used:
                more = f" and {len(used) - 1} more" if len(used) > 1 else ""
                self._output.report(f"restarting {name}: {self._relative(used[0])}{more} changed")
                affected.append(name)

        for name in affected:
            self._platform.stop(name)
        # Only now, because a process that was still starting could have cached an older version.
        delete_bytecode(changed)
        for name in affected:
            self._platform.start(name)

        applied = [path for paths in self._applied_migrations.values() for path in paths]
        for path in sorted(path for path in applied if path in changed):
            message = "was already applied, so the database does not change: restore it and write a new migration"
            self._output.report(f"{self._relative(path)} {message}", "WARNING")

        for name in self._options.excepted:
            migrations = list_migrations(name, self._system)
            pending = migrations - self._applied_migrations.get(name, set())
            if pending and files_used_by(name, changed, self._system, home, has_failed=False):
                self._migrate_excepted(name)

    def _prepare_excepted(self) -> None:
        for name in self._options.excepted:
            self._migrate_excepted(name)

        for name in self._platform.state.excepted:
            self._output.report(
                self._system.services[name].start_hint,
                fields={"event": "excepted", "process": name},
            )

    def _migrate_excepted(self, name: str) -> None:
        migrations = list_migrations(name, self._system)
        task = MigrationTask(self._system, {name: get_urls(self._platform.state, name)})
        try:
            asyncio.run(migrate_all(task, self._output.report))
        except HostEnvironmentError as error:
            self._output.report(str(error), "ERROR")
        else:
            self._applied_migrations[name] = migrations

    def _report_phases(self) -> None:
        for name, process in self._platform.state.running.items():
            if process != self._reported.get(name):
                self._reported[name] = process
                self._report_phase(name, process)

    def _report_phase(self, name: str, process: RecordedProcessState) -> None:
        fields = {"event": process.phase, "process": name}
        match process.phase:
            case "ready" if name in self._managed:
                self._applied_migrations[name] = list_migrations(name, self._system)
                url = self._platform.urls[name]
                self._output.report(f"{name} is serving at {url}", fields=fields | {"url": url})
            case "ready" if name == "console":
                link = sign_in_link(self._platform, self._platform.console_url)
                self._output.report(
                    f"the web console is at {link}", fields={"event": "console", "url": link}
                )
            case "failed":
                self._output.report(
                    f"{name} failed to start: correct the error above and save", "ERROR", fields
                )
            case "restarting":
                self._output.report(
                    f"{name} exited ({process.last_exit}) and is restarting", "WARNING", fields
                )
            case "unresponsive":
                self._output.report(f"{name} is not responding", "WARNING", fields)

    def _seed_once_serving(self) -> None:
        if self._has_seeded or any(self._reported[name].phase != "ready" for name in self._managed):
            return

        ports = (self._platform.services[name].http_port for name in self._platform.state.excepted)
        if not all(map(_is_listening, ports)):
            return

        self._has_seeded = True
        try:
            asyncio.run(self._seed())
        except DockyardError as error:
            self._output.report(f"the sample data could not be loaded: {error}", "ERROR")

        self._output.report(
            "all services are serving; press Ctrl-C to stop", fields={"event": "up"}
        )

    def _relative(self, path: Path) -> str:
        return os.path.relpath(path, self._system.root)


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex((HOST, port)) == 0
