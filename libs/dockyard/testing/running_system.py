"""The system under test, with blocking methods to call, inspect, crash and audit its services."""

import asyncio
import json
import math
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

import httpx
import pytest
from sqlalchemy import Executable, Row, text

from dockyard.audit.databases import Databases, UnknownServiceError, open_databases
from dockyard.audit.findings import Checked, Finding, Invariant
from dockyard.audit.scan import AuditReport, audit, wait_until_settled
from dockyard.auth.identity import OPERATOR
from dockyard.clock import IdGenerator, SystemClock
from dockyard.context.framework_context import TIME_OFFSET_PATH
from dockyard.process.failpoints import FAILPOINT_PATH
from dockyard.service.fault_routes import SELECT_TIME_OFFSET
from dockyard.testing.crash_sweep import Scenario, sweep
from dockyard.testing.deadlines import advance_deadlines, end_attempts
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform, temporary_platform
from dockyard_cli.local.polling import pause, wait_until
from dockyard_cli.system import System

# Long, so that a slow machine does not fail a test. Only a failing test waits this long.
TIMEOUT_SECONDS = 90.0
RETRY_INTERVAL_SECONDS = 0.05
RETRIED_STATUSES = frozenset({502, 503, 504})
# A crash point can lie just after the last commit, so the process may still be alive when the system looks settled.
LATE_CRASH_SECONDS = 10.0
# The identity with which tests send commands to participants. No service can have this name.
TEST_CALLER = "dockyard-testing"
EMBEDDED_REMEDY = "so `system` does not run it: test the application with its own test client"
TEST_SETTINGS = {
    # Tests sign their tokens with the development key, even if the system is configured with an identity provider.
    "auth_issuer": "",
    "shutdown_delay_seconds": 0,
    # Repeat an external call soon after a crash has interrupted it.
    "recovery_min_age_seconds": 1,
    "recovery_interval_seconds": 1,
}


class RunningSystem:
    """The services of a `dockyard.toml`, running with their own PostgreSQL and Redis. The fixture `system` provides it.

    A service that exits is restarted at once. Every wait ends after 90 seconds, and then fails the test. Embedded
    services are left out.

    Attributes:
        platform: The local platform, for addresses, database URLs and further kinds of restart.
        crash_sample: The default `sample` of `crash_everywhere`.
        report_progress: Shows a line while a long method runs.
    """

    def __init__(self, description: System, platform: LocalPlatform, stack: ExitStack) -> None:
        self.platform = platform
        self.crash_sample: int | None = None
        self.report_progress: Callable[[str], None] = print
        self._description = description
        self._clock = SystemClock()
        self._ids = IdGenerator(self._clock)
        self._transport = stack.enter_context(RetryingTransport())

    def http(
        self,
        service: str,
        *,
        user: str | None = "tester",
        scopes: Sequence[str] | None = None,
        claims: Mapping[str, Any] | None = None,
        admin: bool = False,
    ) -> httpx.Client:
        """Return a client for a service's REST API, or for its admin API.

        The client adds a new `Idempotency-Key` to a write that has none. It repeats a request with the same key while
        the service is unreachable or responds with 502, 503 or 504.

        Args:
            service: The service's name.
            user: The subject of the client's token. None sends no token.
            scopes: The token's scopes. Defaults to `operator` for the admin API, and otherwise to none.
            claims: Further claims of the token, such as `{"tenant": "north"}`.
            admin: Call the admin API.
        """
        address = self.platform.services[self._check_name(service)]
        if scopes is None:
            scopes = [OPERATOR] if admin else []

        headers = {}
        if user is not None:
            token = self.platform.issuer.issue(user, scopes, claims=claims)
            headers["Authorization"] = f"Bearer {token}"

        url = address.admin_url if admin else address.url
        return httpx.Client(
            base_url=url,
            headers=headers,
            transport=self._transport,
            timeout=TIMEOUT_SECONDS,
            trust_env=False,
        )

    def query(
        self, service: str, statement: Executable | str, /, **parameters: object
    ) -> Sequence[Row[Any]]:
        """Return the rows of a read-only query on a service's database.

        Args:
            service: The service's name.
            statement: A SQLAlchemy `select`, or SQL with parameters such as `:hotel_id`.
            **parameters: The values of the parameters.
        """
        urls = {service: self.platform.database_urls[self._check_name(service)]}
        executable = text(statement) if isinstance(statement, str) else statement

        async def fetch() -> Sequence[Row[Any]]:
            async with open_databases(urls) as databases:
                result = await databases[service].execute(executable, parameters)
                return result.all()

        return _run(fetch())

    def new_id(self, prefix: str) -> str:
        """Return a unique id, so that a test's data cannot collide with that of other tests."""
        return self._ids.new(prefix)

    def kill(self, service: str) -> None:
        """Kill a service with SIGKILL, and wait until its replacement is ready."""
        pid = self.platform.kill(self._check_name(service))
        self.platform.wait_ready(service, not_pid=pid, timeout_seconds=TIMEOUT_SECONDS)

    def stop(self, service: str) -> None:
        """Stop a service gracefully. It stays down until `restart` or the next test."""
        self.platform.stop(self._check_name(service))

    def restart(self, service: str) -> None:
        """Stop a service gracefully if it is running, start it, and wait until it is ready."""
        self.platform.restart(self._check_name(service))

    def redirect(self, service: str, /, **urls: str) -> None:
        """Restart a service with other URLs for its `external_peers`, such as a fake's, until the next such call."""
        spec = self._description.services[self._check_name(service)]
        if unknown := ", ".join(urls.keys() - spec.external_peers.keys()):
            raise ValueError(f"{service} has no {unknown} in its `external_peers` in dockyard.toml")

        environment = self.platform.environment(service)
        peers = json.loads(environment.get(f"{spec.env_prefix}PEERS", "{}"))
        self.platform.restart(service, spec.to_environ({**TEST_SETTINGS, "peers": peers | urls}))

    def start_stopped_services(self) -> None:
        """Start the services that `stop` has stopped. The fixture calls this before each test."""
        for service in self._description.standalone_names:
            if self.platform.process_state(service).phase == "stopped":
                self.restart(service)

    def wait_until_settled(self) -> None:
        """Wait until no saga, hold, message or projection update is in flight. Raises `TimeoutError` otherwise.

        A waiting saga, a pending action and a timer are in flight only once they are due.
        """
        _run(wait_until_settled(self.platform.database_urls, TIMEOUT_SECONDS))

    def advance(self, duration: timedelta) -> None:
        """Let time pass for `tx.now` and all due times, and wait until the system has settled.

        Timers, schedules, waits, sleeps and the deadlines of pending actions and choreographies pass in order,
        including those that arise on the way. A pending action is polled at the start and at each deadline, not at
        every interval. All tests share the system, so its time only increases: compute dates from `now`.

        Leases, holds, tokens, ids, key lifetimes, retry delays, retention and timelines keep real time, and so do
        `datetime.now()` and SQL's `now()` in your own code.

        Raises:
            TimeoutError: If the system does not settle, or more than 5,000 deadlines pass one after another.
        """
        clients = [self.http(service, admin=True) for service in self.running_services()]

        def announce() -> None:
            for client in clients:
                client.put(TIME_OFFSET_PATH).raise_for_status()

        try:
            urls = self.platform.database_urls
            _run(advance_deadlines(urls, duration, TIMEOUT_SECONDS, announce))
        except TimeoutError as error:
            if len(clients) < len(self._description.standalone_names):
                error.add_note("A service is stopped. Restart it before its work becomes due.")
            raise

    @property
    def now(self) -> datetime:
        """The time that handlers get as `tx.now`."""
        any_service = next(iter(self.platform.database_urls))
        ((seconds,),) = self.query(any_service, SELECT_TIME_OFFSET)
        return self._clock.now() + timedelta(seconds=seconds)

    def audit(self, *, allow_warnings: bool = False) -> AuditReport:
        """Wait until the system has settled, and fail the test unless all invariants hold, as `dockyard audit` does.

        The audit covers all data, including that of earlier tests. If several tests fail, look at the first one.
        An invariant ends where it uses the database of an embedded service. The report's `counts` name it as skipped.

        Args:
            allow_warnings: Accept parked sagas, dead letters and forced operator actions. The report lists them.
        """
        __tracebackhide__ = True
        invariants = [
            self._skip_if_embedded(invariant) for invariant in self._description.load_invariants()
        ]
        urls = self.platform.database_urls
        report = _run(audit(urls, invariants, settle_seconds=TIMEOUT_SECONDS))

        problems = [
            f"{item.rule}: {' '.join(item.ids)}: {item.message}" for item in report.violations
        ]
        problems += [
            f"still in flight: {work}: {count}" for work, count in report.in_flight.items()
        ]
        if not allow_warnings:
            problems += [
                f"{item.kind}: {' '.join(item.ids)}: {item.message}" for item in report.warnings
            ]

        if problems:
            pytest.fail("\n".join(["the audit failed:", *problems]))
        return report

    def crash_everywhere(
        self,
        scenario: Scenario,
        *,
        sample: int | None = None,
        only: str = "",
        allow_warnings: bool = False,
    ) -> list[str]:
        """Run a scenario once for each point at which a service could crash during it, and kill the service there.

        A first run records the failpoints that the services pass: around each commit, saga step, outside call, event
        and projection batch. After each run, the system must settle and pass `audit`. The first failure ends the test
        with the point, the timeline and the line that reproduces it.

        Args:
            scenario: A function `(system)`, or one without arguments, that drives the system and asserts the outcome.
                It runs many times, so it must create its own data, as with `new_id`. The clients of `http` repeat a
                request whose service has died. Call `wait_until_settled` before you assert.
            sample: Crash at only this many points, evenly spread. Defaults to pytest's option `--crash-sample`, or all.
            only: Crash at only this point, as a failure has printed it.
            allow_warnings: As for `audit`.

        Returns:
            The points at which a service was killed. Batching may keep a run from reaching some that were recorded.
        """
        __tracebackhide__ = True
        if sample is None:
            sample = self.crash_sample
        return sweep(self, scenario, sample, only, strict=not allow_warnings)

    @contextmanager
    def crash_at(self, service: str, point: str, *, audit: bool = True) -> Iterator[None]:
        """Make a service kill itself with SIGKILL when the work that the `with` block starts reaches a failpoint.

        After the block, this waits until the service is ready again and the system has settled, and runs `audit`. The
        test fails if the point was never reached. An interrupted job or call to an outside system is repeated at once,
        and not after its timeout as it is after `kill`.

        Args:
            service: The service to kill.
            point: The name of a failpoint. With several comma-separated names, the service passes them in order and is
                killed at the last.
            audit: False if the block finishes its work itself and leaves the system unsettled, for example with an open
                hold. Then nothing waits for the system to settle, before or after the block.
        """
        if audit:
            self.wait_until_settled()  # Otherwise the work of an earlier test could reach the point.

        with self.crashing(service, point) as has_crashed:
            yield
            if audit:
                self.wait_until_settled()
            if not wait_until(has_crashed, self._clock, LATE_CRASH_SECONDS):
                pytest.fail(
                    f"{service} never reached the crash point {point}: check that the block runs that step"
                )

        if audit:
            self.audit()

    @contextmanager
    def crashing(self, service: str, point: str, times: int = 1) -> Iterator[Callable[[], bool]]:
        """Arm a service during the block, and yield a function that tells whether it has crashed."""
        self.platform.wait_ready(self._check_name(service), timeout_seconds=TIMEOUT_SECONDS)
        restarts = self.platform.process_state(service).restarts

        def has_crashed() -> bool:
            return self.platform.process_state(service).restarts > restarts

        self.arm(service, names=point, times=times)
        with self._ending_attempts(service, has_crashed):
            try:
                yield has_crashed
            finally:
                # Only a live process responds, so `has_crashed` is final afterwards.
                self.arm(service)
        self.platform.wait_ready(service, timeout_seconds=TIMEOUT_SECONDS)

    def running_services(self) -> list[str]:
        """Return the names of the services that `stop` has not stopped."""
        names = self._description.standalone_names
        return [
            service for service in names if self.platform.process_state(service).phase != "stopped"
        ]

    def arm(self, service: str, **parameters: str | int) -> list[str]:
        """Call a service's failpoint route, and return what it has recorded. Without parameters, this disarms it."""
        response = self.http(service, admin=True).put(FAILPOINT_PATH, params=parameters)
        if response.is_error:
            pytest.fail(f"{service}: {response.json()['detail']}")
        return list(response.json())

    @contextmanager
    def _ending_attempts(self, service: str, has_crashed: Callable[[], bool]) -> Iterator[None]:
        """End a service's attempts once it has crashed. This needs a thread, because the block may wait for them."""
        is_over = threading.Event()

        def watch() -> None:
            wait_until(lambda: is_over.is_set() or has_crashed(), self._clock, math.inf)
            if has_crashed():
                asyncio.run(end_attempts(self.platform.database_urls[service], is_over))

        with ThreadPoolExecutor(1) as thread:
            watcher = thread.submit(watch)
            try:
                yield
            finally:
                is_over.set()
        watcher.result()

    def _skip_if_embedded(self, invariant: Invariant) -> Invariant:
        async def check(databases: Databases) -> AsyncIterator[Finding]:
            try:
                async for finding in invariant.check(databases):
                    yield finding
            except UnknownServiceError as error:
                if error.service not in self._description.services:
                    raise
                yield Checked({f"skipped {invariant.name}": 1})

        return replace(invariant, check=check)

    def _check_name(self, service: str) -> str:
        if service not in self._description.services:
            raise ValueError(
                f"there is no service named {service}: choose from {', '.join(self._description.services)}"
            )
        if self._description.services[service].is_embedded:
            raise ValueError(f"{service} is embedded, {EMBEDDED_REMEDY}")
        return service


class RetryingTransport(httpx.HTTPTransport):
    """A transport that adds an `Idempotency-Key` to writes, and retries with that key until a service responds.

    A test's request therefore survives a crash of its service.
    """

    def __init__(self) -> None:
        # The URLs are plain HTTP, and loading the CA certificates is slow.
        super().__init__(verify=False)
        self._clock = SystemClock()
        self._ids = IdGenerator(self._clock)

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        """Send a request. After the timeout, return the last response or raise the last error."""
        if request.method not in {"GET", "HEAD", "OPTIONS"}:
            request.headers.setdefault("Idempotency-Key", self._ids.new("test"))

        deadline = self._clock.monotonic() + TIMEOUT_SECONDS
        while self._clock.monotonic() < deadline:
            with suppress(httpx.NetworkError, httpx.RemoteProtocolError):
                response = self._send(request)
                if response.status_code not in RETRIED_STATUSES:
                    return response
            pause(RETRY_INTERVAL_SECONDS)

        return self._send(request)

    def _send(self, request: httpx.Request) -> httpx.Response:
        """Read the body too, because a service can crash between its headers and its body."""
        response = super().handle_request(request)
        content = b"".join(response.iter_raw())
        return httpx.Response(response.status_code, headers=response.headers, content=content)


def _run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        pass
    else:
        coroutine.close()
        raise TypeError(
            "the methods of `system` block: declare the test with `def` instead of `async def`, or call them as in"
            " `await asyncio.to_thread(system.audit)`"
        )

    return asyncio.run(coroutine)


@contextmanager
def run_system(description: System) -> Iterator[RunningSystem]:
    """Run a system in a temporary directory, with the settings for tests, for the duration of a `with` block."""
    names = description.standalone_names
    if not names:
        raise ValueError(f"every service is embedded, {EMBEDDED_REMEDY}")

    options = PlatformOptions(
        system=description, services=names, fast_restarts=True, extra_caller=TEST_CALLER
    )
    for service in names:
        options = options.with_settings(service, **TEST_SETTINGS)

    with temporary_platform(options) as platform, ExitStack() as stack:
        yield RunningSystem(description, platform, stack)
