"""Real servers for the tests: one PostgreSQL and one Redis a session, a fresh database a test."""

import gc
import os
import secrets
import shutil
import socket
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol
from urllib.parse import urlsplit

import certifi
import hypothesis
import pytest
import pytest_asyncio
import redis.asyncio as redis_client
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from redis import Redis

from dockyard.local import ports
from dockyard.local.options import PlatformOptions
from dockyard.local.platform import LocalPlatform
from dockyard.local.ports import free_port
from dockyard.local.redis import RedisConfig, find_redis, start_redis, stop_redis
from dockyard.local.service_config import PORT_OFFSET_STEP, find_free_offset
from libs.runtime.proxies import no_proxy_with_loopback
from libs.topology import HOST
from tests import forked_platform, process_logs, tracing
from tests.databases import DatabaseAdmin
from tests.servers import running_postgres, server_directory


def _create_context_without_public_cas(*args: Any, **kwargs: Any) -> ssl.SSLContext:
    """httpx reads the list of them for each of its clients, which takes longer than most tests."""
    if kwargs == {"cafile": certifi.where()}:
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return _create_default_context(*args, **kwargs)


_create_default_context = ssl.create_default_context
ssl.create_default_context = _create_context_without_public_cas

tracing.install_provider()

# The tests' own clients must reach the local servers on a machine that has a proxy.
os.environ["no_proxy"] = no_proxy_with_loopback(os.environ)

# An export that times out loses its spans, and a busy machine can exceed the default of 2 s.
os.environ["OTEL_EXPORTER_OTLP_TIMEOUT"] = "30"

# By default Hypothesis fails an example that takes over 200 ms, and a test whose data is slow to generate.
hypothesis.settings.register_profile("untimed", deadline=None, suppress_health_check=[hypothesis.HealthCheck.too_slow])
hypothesis.settings.load_profile("untimed")

MakeDatabase = Callable[..., Awaitable[str]]


class StartPlatform(Protocol):
    """`anew`: every process is a Python of its own, as outside of tests; else they are forked from one, and soon up."""

    def __call__(self, options: PlatformOptions, *, spawn: bool = False) -> AbstractContextManager[LocalPlatform]: ...


# Processes that test at once have ports of their own: one that is free for the moment in which its service is started
# again would be taken. Room for twenty platforms each.
PORT_RANGES = 15


def _reserve_port_range() -> int:
    """The first offset of a room that is ours: its door, a port that no platform uses, stays taken until we end."""
    for number in range(PORT_RANGES):
        offset = 2_000 + (os.getpid() + number) % PORT_RANGES * 20 * PORT_OFFSET_STEP
        guard_socket = socket.socket()
        try:
            guard_socket.bind((HOST, 8_000 + offset))
        except OSError:
            guard_socket.close()
        else:
            guard_socket.detach()
            return offset
    raise RuntimeError(f"{PORT_RANGES} processes test here already")


FIRST_OFFSET = _reserve_port_range()
# Each process of the tests has servers and platforms of its own.
PROCESSES_MAX = 5
# Nor does one draw a port from which a server of another one has just been killed.
ports.PORT_COUNT //= PROCESSES_MAX
ports.FIRST_PORT += int(os.environ.get("PYTEST_XDIST_WORKER", "gw0")[2:]) % PROCESSES_MAX * ports.PORT_COUNT
REDIS_DATABASES = 16


def private_port_offset(slot: int = 0) -> int:
    """For an instance that a test starts by itself: in our room, behind those of `start_platform`.

    One that stops and comes back has a `place` (up to 3) that no other one takes meanwhile.
    """
    return find_free_offset(FIRST_OFFSET + (REDIS_DATABASES + slot) * PORT_OFFSET_STEP)


# What tests record under these names is told when all have run: what the list is of, and how it is counted.
KILLED, EXPLORED = "killed", "explored"
SUMMARY_SECTIONS = {
    KILLED: ("killed here, and ended as if nothing had happened", "failpoints, all converged"),
    EXPLORED: ("every interleaving", "models, every promise kept in each of their states"),
}


# A test that is skipped checks nothing: only for these reasons, each of which some machine of ours does not have. What
# comes after a colon says more.
ALLOWED_SKIP_REASONS = frozenset(
    {
        "a disk of its own cannot be mounted here",
        "a given server is as it is",
        "Go is not installed",
        "conda is not installed",
        "etcd is not installed",
        "PgBouncer is not installed",
        "Prometheus is not installed",
        "needs root",
        "no Docker engine",
        "npm is not installed",
        "only Linux can choose among the listeners of a port",
        "only Linux keeps them",
        "only root's servers run as somebody else",
        "read from /proc",
        "the client generator is not installed",
        "the kernel's parent-death signal",
    }
)


# What takes minutes comes first, so that no process is left alone with it at the end; the others in their order.
LONGEST_FIRST = (
    "tests/integration/coordination/test_failpoints.py",
    "tests/faults/",
    "tests/add_service_example/",
    "tests/integration/coordination/",
    "tests/conformance/test_lease_store.py",
    "tests/simulation/",
    "tests/unit/order/test_admin_actions_exhaustive.py",
    "tests/unit/saga/test_exhaustive.py",
    "tests/e2e/",
    "tests/unit/coordination/",
    "tests/integration/",
)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(process_logs)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    def rank(item: pytest.Item) -> int:
        ranks = (index for index, path in enumerate(LONGEST_FIRST) if item.nodeid.startswith(path))
        return next(ranks, len(LONGEST_FIRST))

    items.sort(key=rank)


# Planted bugs are looked for without xdist.
@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Tests of processes wait almost half of their time: two more of them than there are cores."""
    return min((os.cpu_count() or 1) + 2, PROCESSES_MAX)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """A skip for a reason that is not on the list is a failure."""
    report = yield
    if report.skipped and isinstance(report.longrepr, tuple):
        reason = report.longrepr[2].removeprefix("Skipped: ")
        if reason.partition(":")[0] not in ALLOWED_SKIP_REASONS:
            report.outcome = "failed"
            report.longrepr = f"{item.nodeid} is skipped, and SKIPS in tests/conftest.py does not know why: {reason}"
    return report


@pytest.fixture(autouse=True)
def detect_leaked_resources() -> Iterator[None]:
    """What a test leaves open is reported by its destructor: while it is still that test's own.

    What was there before is not looked at again, so that this costs a fraction of a millisecond.
    """
    gc.freeze()
    yield
    gc.collect()


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Of tests that passed, in whichever process they ran."""
    passed = [report for report in terminalreporter.stats.get("passed", []) if report.when == "call"]
    for name, (title, count_label) in SUMMARY_SECTIONS.items():
        lines = sorted(str(value) for report in passed for key, value in report.user_properties if key == name)
        if lines:
            terminalreporter.section(title)
            for line in lines:
                terminalreporter.write_line(line)
            kinds = Counter(line.split()[0] for line in lines)
            by_kind = f": {', '.join(f'{count} {kind}' for kind, count in kinds.items())}" if len(kinds) > 1 else ""
            terminalreporter.write_line(f"{len(lines)} {count_label}{by_kind}")


@pytest.fixture
def spans() -> Iterator[InMemorySpanExporter]:
    """Every span that ended during the test."""
    with tracing.recording() as exporter:
        yield exporter


@pytest.fixture(scope="session", name="server_directory")
def session_directory() -> Iterator[Path]:
    with server_directory() as directory, process_logs.watching(directory):
        yield directory


@pytest.fixture(scope="session")
def postgres_server(server_directory: Path) -> Iterator[str]:
    """The URL of a PostgreSQL's administrator: DOCKYARD_POSTGRES_URL, or a server for this session."""
    with running_postgres(server_directory) as url:
        yield url


@pytest.fixture(scope="session")
def redis_server(server_directory: Path) -> Iterator[str]:
    """The URL of a Redis: DOCKYARD_REDIS_URL, or a server for this session."""
    external_url = os.environ.get("DOCKYARD_REDIS_URL")
    if external_url:
        yield external_url
        return
    plan = RedisConfig(
        directory=server_directory, log=server_directory / "redis.log", port=free_port(), password=secrets.token_hex(16)
    )
    process = start_redis(find_redis(os.environ.get("PATH", "")), plan)
    yield plan.url
    stop_redis(process)


@pytest_asyncio.fixture
async def clean_redis(redis_server: str) -> str:
    """The URL of a Redis that holds nothing."""
    client = redis_client.Redis.from_url(redis_server)
    await client.flushdb()
    await client.aclose()
    return redis_server


@pytest.fixture(scope="session")
def administrator(postgres_server: str) -> Iterator[DatabaseAdmin]:
    """Of the session's server; what the tests made there goes with him."""
    administrator = DatabaseAdmin(postgres_server)
    try:
        administrator.run_sync(administrator.create_role())
        yield administrator
        administrator.run_sync(administrator.drop_all())
    finally:
        administrator.close()


@pytest_asyncio.fixture
async def make_database(administrator: DatabaseAdmin) -> AsyncIterator[MakeDatabase]:
    """`await make_database(hint, migrations_dir=None, told=())` makes a fresh database of an ordinary role; its URL.

    With a migrations directory the schema is there, and what the statements of `told` wrote: a template that is made
    once a session and then copied.
    """
    names: list[str] = []

    async def make(hint: str, migrations_dir: Path | None = None, seed_sql: Sequence[str] = ()) -> str:
        names.append(await administrator.create_database(hint, migrations_dir, seed_sql))
        return administrator.url_for(names[-1])

    yield make
    await administrator.drop(*names)


@pytest.fixture(scope="session")
def shared_database(administrator: DatabaseAdmin) -> MakeDatabase:
    """`await shared_database(migrations_dir, told)`: the template of such databases, for tests that only read it."""

    async def share(migrations_dir: Path, seed_sql: Sequence[str] = ()) -> str:
        return await administrator.get_template_url(migrations_dir, seed_sql)

    return share


@pytest.fixture(scope="session")
def start_platform(server_directory: Path, administrator: DatabaseAdmin, redis_server: str) -> StartPlatform:
    """`with start_platform(PlatformOptions(services=("psp",), environ=…)) as platform` runs services on the session's servers.

    Each platform has its own home, ports, databases and Redis database. It stops with its block, so that it costs those
    nothing who come after it, or when the session is killed.
    """
    free_slots = [*range(1, REDIS_DATABASES)]

    @contextmanager
    def start(options: PlatformOptions, *, spawn: bool = False) -> Iterator[LocalPlatform]:
        assert free_slots, "Redis has no database left; let tests share a platform"
        slot = free_slots.pop(0)
        offset = find_free_offset(FIRST_OFFSET + slot * PORT_OFFSET_STEP)
        redis_url = urlsplit(redis_server)._replace(path=f"/{slot}").geturl()
        platform = LocalPlatform.open(server_directory / f"platform-{slot}")
        try:
            resolved = replace(options, port_offset=offset, postgres_url=administrator.url, redis_url=redis_url)
            if spawn:
                platform.up(resolved, stop_with_parent=True)
                yield platform
            else:
                with forked_platform.start(platform.home, resolved):
                    yield platform
        finally:
            urls = platform.database_urls.values()
            platform.down()
            administrator.run_sync(administrator.drop_with_roles(urls))
            process_logs.save(platform.home.path)
            shutil.rmtree(platform.home.path, ignore_errors=True)
            with Redis.from_url(redis_url) as redis:
                redis.flushdb()
            free_slots.append(slot)

    return start
