"""The supervisor of an instance: starts it, keeps it alive, fulfils requests, and leaves no process behind.

    orphans → ports → servers → databases → schemas → services → up … → order → the other services → servers

It runs inside `dockyard up`, or in a session of its own (see dockyard.local.detached). If it is killed, the kernel
ends its children (see dockyard.local.children). Nothing that happens to a process, a file or a disk ends it: once it is
up it goes on with what it knows, and writes that down when it can.
"""

import asyncio
import os
import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import replace
from functools import partial

from dockyard.local import logfiles, orphans, requests, state
from dockyard.local.databases import Wanted, database_name, provide
from dockyard.local.home import Home
from dockyard.local.keeper import Exits, Keeper, ProcessSpec
from dockyard.local.options import Options
from dockyard.local.ports import Claims
from dockyard.local.problems import EnvironmentProblem
from dockyard.local.process_specs import (
    check_secrets,
    choose,
    claim_ports,
    postgres_plan,
    postgres_spec,
    redis_plan,
    redis_spec,
    service_spec,
    traces_endpoint,
    traces_spec,
)
from dockyard.local.provisioner import check_redis, with_secrets
from dockyard.local.schemas import migrate_all
from dockyard.local.services import (
    at_offset,
    check_not_set,
    process_names,
    processes,
    replica_ports,
    service_of,
    settings,
)
from dockyard.local.state import Kept, Running, State
from libs.runtime.clock import Clock
from libs.runtime.loops import KeptLoop, Loop
from libs.runtime.processes import identify
from libs.telemetry.logs import get_logger
from libs.topology import COORDINATOR, PARTICIPANTS

LOGS_CHECKED_SECONDS = 10.0
# How soon what could not be saved is tried again.
SAVED_AGAIN_SECONDS = 1.0
# The order service first: what it is about to finish needs the others.
STOP_STAGES = ((COORDINATOR,), PARTICIPANTS, ("psp",), ("redis", "traces"), ("postgres",))
SERVERS = frozenset({"redis", "postgres", "traces"})

log = get_logger(__name__)

Report = Callable[[str], None]


class AlreadyUp(Exception):
    """Another supervisor holds this home."""


class Supervisor:
    """One run of one instance. `report` is told in a few words what happens."""

    def __init__(self, home: Home, options: Options, clock: Clock, report: Report) -> None:
        self._home = home
        self._options = options
        self._clock = clock
        self._tell = report
        self._exits = Exits()
        self._claims = Claims()
        self._wished = asyncio.Event()
        self._keepers: dict[str, Keeper] = {}
        self._names = process_names(options.services, options.replicas)
        self._environ = {name: dict(options.environ.get(service_of(name), {})) for name in self._names}
        self._once = {name: dict(options.once.get(name, {})) for name in self._names}
        self._state = State()
        self._is_saved = True
        self._main: asyncio.Task[None] | None = None
        self._stopping = False

    async def run(self, up: Callable[[State], None]) -> None:
        """Starts everything, calls `up`, and returns when it was asked to stop and everything is gone.

        Raises AlreadyUp, EnvironmentProblem.
        """
        self._home.create()
        with self._home.held() as ours, self._signals():
            if not ours:
                raise AlreadyUp
            self._state = state.load(self._home)
            orphans.end(self._state, self._clock)
            try:
                await self._until_stopped(up)
            finally:
                await self._stop_all()
                self._claims.release()
                requests.forget(self._home)
                self._remember(self._state.stopped())
                log.info("down")

    def stop(self) -> None:
        """Asks the run to end; the second time it shall not wait for anything."""
        if self._stopping:
            for name in self._keepers.keys() - SERVERS:
                self._keepers[name].kill()
            return
        self._stopping = True
        if self._main is not None:
            self._main.cancel()

    async def _until_stopped(self, up: Callable[[State], None]) -> None:
        """Returns after `stop`. The processes still run then, but nobody starts them again."""
        self._main = asyncio.current_task()
        assert self._main is not None
        try:
            async with asyncio.TaskGroup() as group:
                await self._start(group)
                self._remember(replace(self._state, phase="up"))
                log.info("up")
                up(self._state)
                # Until `stop` cancels us.
                await asyncio.Event().wait()
        except asyncio.CancelledError:
            if not self._stopping:
                raise
            self._main.uncancel()
        except BaseExceptionGroup as problems:
            raise _first(problems) from problems

    async def _start(self, group: asyncio.TaskGroup) -> None:
        offset = self._state.persistent.port_offset if self._options.port_offset is None else self._options.port_offset
        services = {name: one for name, one in at_offset(offset).items() if name in self._options.services}
        for name in services:
            check_not_set(settings(name, at_offset(offset), "", "", "", Kept()), os.environ)
        claim_ports(services, self._claims)
        kept = self._state.persistent.at_offset(offset)
        logfiles.bound(self._home.logs)
        self._remember(
            replace(
                self._state,
                persistent=kept,
                phase="starting",
                supervisor=identify(os.getpid()),
                otlp_endpoint=self._options.otlp_endpoint,
                running={},
            )
        )
        for loop in (self._bound_logs, self._fulfil_wishes, self._save_again):
            self._run(group, loop.__name__, loop)
        await self._start_servers(group)
        ports = replica_ports(self._names, kept.replica_ports, self._claims.take_one)
        self._remember(replace(self._state, persistent=replace(self._state.persistent, replica_ports=ports)))
        await self._provide_databases(tuple(services))
        if not self._options.provide_only:
            await self._start_services(group)

    async def _start_servers(self, group: asyncio.TaskGroup) -> None:
        """Starts the servers that were not given, all at once."""
        options, kept = self._options, self._state.persistent
        if not options.postgres_url:
            check_secrets(self._home, kept)
        kept = self._secure(choose(kept, self._claims))
        own: list[Keeper] = []
        redis_url, postgres_url = options.redis_url, options.postgres_url
        if redis_url:
            await check_redis(redis_url, kept.redis_namespace)
        else:
            redis_url = redis_plan(self._home, kept).url
            own.append(self._keep(group, redis_spec(redis_plan(self._home, kept))))
            # It starts while the data directory is made.
            await asyncio.sleep(0)
        if not postgres_url:
            plan = postgres_plan(self._home, kept, len(self._names))
            postgres_url = plan.admin_url
            own.append(self._keep(group, postgres_spec(self._home, plan, self._report)))
        otlp_endpoint = options.otlp_endpoint
        if options.keeps_traces:
            otlp_endpoint = traces_endpoint(kept)
            own.append(self._keep(group, traces_spec(self._home, kept.traces_port)))
        for keeper in own:
            await keeper.first_ready()
        self._remember(
            replace(self._state, redis_url=redis_url, postgres_url=postgres_url, otlp_endpoint=otlp_endpoint)
        )

    async def _provide_databases(self, names: tuple[str, ...]) -> None:
        suffix = (
            f"_{self._state.persistent.port_offset}"
            if self._options.postgres_url and self._state.persistent.port_offset
            else ""
        )
        kept = self._secure(with_secrets(self._state.persistent, names))
        wanted = [Wanted(name, database_name(name, suffix), kept.role_passwords[name]) for name in names]
        urls = await provide(self._state.postgres_url, wanted)
        await migrate_all(urls, self._report, None if self._options.postgres_url else self._home.path)
        self._remember(replace(self._state, database_urls=urls))

    async def _start_services(self, group: asyncio.TaskGroup) -> None:
        """Starts all services at once; returns when all are ready."""
        kept = self._state.persistent
        everywhere = processes(at_offset(kept.port_offset), kept.replica_ports)
        decided = {
            name: settings(
                name,
                everywhere,
                self._state.database_urls[service_of(name)],
                self._state.redis_url,
                self._state.otlp_endpoint,
                kept,
            )
            for name in self._names
        }
        self._report("starting " + ", ".join(self._names))
        keepers = [
            self._keep(
                group,
                service_spec(
                    name,
                    everywhere[name],
                    self._home,
                    partial(self._variables, name, decided[name]),
                    len(self._names),
                    self._options.without.get(service_of(name), ""),
                ),
            )
            for name in self._names
        ]
        for keeper in keepers:
            await keeper.first_ready()

    def _variables(self, name: str, decided: Mapping[str, str]) -> dict[str, str]:
        """The settings of the service's next process."""
        once, self._once[name] = self._once[name], {}
        return {**decided, **self._environ[name], **once}

    def _keep(self, group: asyncio.TaskGroup, spec: ProcessSpec) -> Keeper:
        spec = replace(spec, patience_seconds=self._options.patience_seconds)
        keeper = self._keepers[spec.name] = Keeper(spec, self._exits, self._clock, self._on_change)
        self._run(group, spec.name, keeper.run)
        return keeper

    def _run(self, group: asyncio.TaskGroup, name: str, loop: Loop) -> None:
        """Only a start that cannot succeed ends the others."""
        group.create_task(KeptLoop(name, loop, self._clock, (EnvironmentProblem,)).run())

    def _on_change(self, name: str, running: Running) -> None:
        self._remember(self._state.with_running(name, running))
        if running.phase == "restarting":
            self._report(f"{name} ended ({running.last_exit}) and is started again")
        elif running.phase == "unresponsive":
            self._report(f"{name} does not answer")

    def _report(self, what: str) -> None:
        # Whoever listened may have closed the terminal, or written it to a disk that is full.
        with suppress(OSError):
            self._tell(what)

    def _remember(self, changed: State) -> None:
        """What is known is known here; the file tells others, as soon as it can be written."""
        self._state = changed
        try:
            state.save(self._home, changed)
        except EnvironmentProblem as problem:
            if self._is_saved:
                log.warning("the state is not saved: %s", problem)
            self._is_saved = False
        else:
            self._is_saved = True

    def _secure(self, kept: Kept) -> Kept:
        """Saves passwords before they are used: data whose password is lost is lost. Raises EnvironmentProblem."""
        self._state = replace(self._state, persistent=kept)
        state.save(self._home, self._state)
        return kept

    async def _save_again(self) -> None:
        while True:
            await self._clock.sleep(SAVED_AGAIN_SECONDS)
            if not self._is_saved:
                self._remember(self._state)

    async def _bound_logs(self) -> None:
        while True:
            await self._clock.sleep(LOGS_CHECKED_SECONDS)
            logfiles.bound(self._home.logs)

    async def _fulfil_wishes(self) -> None:
        while True:
            await self._wished.wait()
            self._wished.clear()
            for name, request in requests.load(self._home).items():
                keeper = self._keepers.get(name)
                if keeper is not None and request.serial > keeper.running.serial:
                    if request.environ is not None:
                        self._environ[name] = request.environ
                    self._once[name] = request.once
                    if request.rolling:
                        await keeper.renew(request.serial)
                    else:
                        await keeper.fulfil(request.serial, wanted=request.wanted)

    async def _stop_all(self) -> None:
        self._stopping = True
        if self._keepers:
            self._report("stopping")
            self._remember(replace(self._state, phase="stopping"))
        for stage in STOP_STAGES:
            await asyncio.gather(*(one.stop() for name, one in self._keepers.items() if service_of(name) in stage))

    @contextmanager
    def _signals(self) -> Iterator[None]:
        loop = asyncio.get_running_loop()
        reactions = {
            signal.SIGCHLD: self._exits.child_ended,
            signal.SIGINT: self.stop,
            signal.SIGTERM: self.stop,
            # The terminal was closed.
            signal.SIGHUP: self.stop,
            signal.SIGUSR1: self._wished.set,
        }
        for number, reaction in reactions.items():
            loop.add_signal_handler(number, reaction)
        try:
            yield
        finally:
            for number in reactions:
                loop.remove_signal_handler(number)


def _first(problems: BaseExceptionGroup[BaseException]) -> BaseException:
    """The problem that people can do something about, if there is one among them."""
    found: BaseException | None = problems.subgroup(EnvironmentProblem)
    while isinstance(found, BaseExceptionGroup):
        found = found.exceptions[0]
    return found or problems
