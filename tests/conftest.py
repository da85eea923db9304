"""Shared fixtures and hooks: one PostgreSQL and one Redis server per session, and a new database per test."""

import gc
import os
import secrets
import shutil
import ssl
from collections import Counter
from collections.abc import AsyncIterator, Generator, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import certifi
import hypothesis
import pytest
import pytest_asyncio
import redis.asyncio as redis_client
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from redis import Redis

from dockyard.network.urls import no_proxy_with_loopback
from dockyard.service.serve import GC_THRESHOLD
from dockyard_cli.local.options import PlatformOptions
from dockyard_cli.local.platform import LocalPlatform
from dockyard_cli.local.ports import free_port
from dockyard_cli.local.redis import RedisConfig, find_redis
from tests.support import (
    early_failures,
    forked_platform,
    kept_connections,
    process_logs,
    skip_reasons,
    timeouts,
    tracing,
)
from tests.support.platform_factory import PlatformFactory
from tests.support.port_ranges import FIXTURE_SLOTS, private_port_offset
from tests.support.postgres_servers import running_postgres, server_directory
from tests.support.quick_tests import QUICK_TESTS, selects
from tests.support.server_processes import start_redis, stop_redis
from tests.support.shop_system import LIFTED_ORDER_LIMITS, SHOP
from tests.support.summary_sections import SUMMARY_SECTIONS
from tests.support.temp_databases import DatabaseFactory, TempDatabaseManager


def _create_context_without_public_cas(*args: Any, **kwargs: Any) -> ssl.SSLContext:
    """Create an SSL context, but skip loading the certifi bundle of public CAs.

    httpx loads the bundle for every client, which takes longer than most tests.
    """
    if kwargs == {"cafile": certifi.where()}:
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    return _create_default_context(*args, **kwargs)


_create_default_context = ssl.create_default_context
ssl.create_default_context = _create_context_without_public_cas

# By default, pytest shows the values of a failed assertion only in test files, and not in the helpers beside them.
pytest.register_assert_rewrite("tests.cli", "tests.framework", "tests.lab", "tests.repository")

tracing.install_provider()

# As in a service. With the default thresholds, imports and model checks spend much of their time on garbage collection.
gc.set_threshold(*GC_THRESHOLD)

# The tests' own clients must reach the local servers on a machine that has a proxy.
os.environ["no_proxy"] = no_proxy_with_loopback(os.environ)

# With these, Typer and Rich would colour or wrap the output that the tests capture.
for _name in (
    "GITHUB_ACTIONS",
    "FORCE_COLOR",
    "PY_COLORS",
    "TTY_COMPATIBLE",
    "TERMINAL_WIDTH",
    "COLUMNS",
):
    os.environ.pop(_name, None)

# Otherwise asyncpg creates an SSL context for every connection. An `sslmode` in a URL takes precedence.
if not os.environ.get("DOCKYARD_POSTGRES_URL"):
    os.environ["PGSSLMODE"] = "disable"

# An export that times out loses its spans, and a busy machine can exceed the default of 2 s.
os.environ["OTEL_EXPORTER_OTLP_TIMEOUT"] = "30"

# Most tests send all their requests as one user. `tests.support.shop_settings` restores the defaults for the others.
os.environ.update(SHOP.services["order"].to_environ(LIFTED_ORDER_LIMITS))
for _service in SHOP.services.values():
    os.environ.update(_service.to_environ({"rate_limit_per_10s": 100_000}))

# By default Hypothesis fails an example that takes over 200 ms, and a test whose data is slow to generate.
# Without `parent`, a CI server would inherit Hypothesis's profile `ci`, which ignores the seed of the run.
hypothesis.settings.register_profile(
    "untimed",
    parent=hypothesis.settings.get_profile("default"),
    deadline=None,
    suppress_health_check=[hypothesis.HealthCheck.too_slow],
)
hypothesis.settings.load_profile("untimed")


# The maximum number of xdist workers. Each worker has its own servers and platforms.
MAX_PROCESSES = 5


# The slowest tests run first, so that the workers finish at about the same time. The rest keep their order,
# with the unit tests at the end.
LONGEST_FIRST = (
    "tests/framework/guarantees/checkout/crash_sweep/test_failpoints.py",
    "tests/shop/",
    "tests/framework/guarantees/once_only/",
    "tests/framework/guarantees/faults/",
    "tests/framework/guarantees/checkout/contract/test_three_d_secure.py",
    "tests/framework/guarantees/checkout/crash_sweep/",
    "tests/framework/guarantees/checkout/",
    "tests/framework/guarantees/releases/",
    "tests/framework/handlers/",
    "tests/cli/local/test_platform_cli.py",
    "tests/framework/guarantees/simulation/",
    "tests/framework/with_shop/unit/order/test_admin_actions_model_check.py",
    "tests/framework/saga/unit/test_model_checking.py",
    "tests/framework/saga/unit/test_waiting_model.py",
    "tests/framework/with_shop/end_to_end/",
    "tests/lab/",
    "tests/framework/guarantees/unit/checkout_model_checking/",
)

# The shop's tests have no markers, because a copy of the shop runs them all. Here, these get the marker `sweep`.
SLOW_SHOP_TESTS = (
    "tests/shop/checkout/test_crashes.py::test_checkout_survives_every_crash[choreographed]",
    "tests/shop/checkout/test_crashes.py::test_checkout_survives_every_crash[tcc]",
    "tests/shop/checkout/test_crashes.py::test_checkout_survives_every_crash[twophase]",
    "tests/shop/checkout/test_crashes.py::test_cancellation_survives_every_crash",
    "tests/shop/checkout/test_crashes.py::test_order_waits_for_a_participant_that_is_down",
    "tests/shop/payment/test_participant.py::TestCharge::test_crash_changes_nothing",
    "tests/shop/shipping/test_participant.py::TestBookShipment::test_crash_changes_nothing",
)


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(early_failures)
    config.pluginmanager.register(process_logs)
    config.pluginmanager.register(skip_reasons)
    config.pluginmanager.register(timeouts)


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem(name: str) -> Generator[None, Any, Any]:
    """Give the marker `sweep` to each case of a test function that its marker `sweep_except` does not name."""
    cases = yield
    if (
        isinstance(cases, list)
        and cases
        and (marker := cases[0].get_closest_marker("sweep_except"))
    ):
        kept = {f"{name}[{case_id}]" for case_id in marker.args}
        if unknown := kept - {case.name for case in cases}:
            pytest.fail(
                f"sweep_except names cases that do not exist: {', '.join(sorted(unknown))}",
                pytrace=False,
            )
        for case in cases:
            if case.name not in kept:
                case.add_marker(pytest.mark.sweep)
    return cases


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Sort and mark the tests, and keep those of a file in one process, where they share its fixtures."""

    def rank(item: pytest.Item) -> tuple[int, bool]:
        ranks = (index for index, path in enumerate(LONGEST_FIRST) if item.nodeid.startswith(path))
        return next(ranks, len(LONGEST_FIRST)), "/unit/" in item.nodeid

    items.sort(key=rank)

    for item in items:
        if any(selects(name, item.nodeid) for name in QUICK_TESTS):
            item.add_marker(pytest.mark.quick)
        if any(selects(name, item.nodeid) for name in SLOW_SHOP_TESTS):
            item.add_marker(pytest.mark.sweep)
        # The shop's tests share one system.
        if item.nodeid.startswith("tests/shop/") and "system" in getattr(item, "fixturenames", ()):
            item.add_marker(pytest.mark.xdist_group("shop"))
        if not item.get_closest_marker("xdist_group") and not item.get_closest_marker("sweep"):
            item.add_marker(pytest.mark.xdist_group(str(item.path)))


# The hook is optional because the mutation tests run without xdist.
@pytest.hookimpl(optionalhook=True)
def pytest_xdist_auto_num_workers() -> int:
    """Return the number of pytest-xdist workers: two more than there are cores, up to `MAX_PROCESSES`.

    Tests that start processes wait almost half of the time.
    """
    return min((os.cpu_count() or 1) + 2, MAX_PROCESSES)


@pytest.fixture(autouse=True)
def detect_leaked_resources() -> Iterator[None]:
    """Collect garbage after each test, so that a `ResourceWarning` is attributed to the test that leaked.

    Freezing the existing objects first keeps the collection below a millisecond.
    """
    gc.freeze()
    yield
    gc.collect()


def pytest_terminal_summary(
    terminalreporter: pytest.TerminalReporter, exitstatus: int, config: pytest.Config
) -> None:
    """Count the crash points and the models of a successful run, and list them with `--verbose`."""
    if exitstatus != pytest.ExitCode.OK:
        return
    passed = [
        report for report in terminalreporter.stats.get("passed", []) if report.when == "call"
    ]
    for name, (title, count_label) in SUMMARY_SECTIONS.items():
        lines = sorted(
            str(value) for report in passed for key, value in report.user_properties if key == name
        )
        if lines:
            terminalreporter.section(title)
            if config.get_verbosity() > 0:
                terminalreporter.write_line("\n".join(lines))
            kinds = Counter(line.split()[0] for line in lines)
            by_kind = (
                f": {', '.join(f'{count} {kind}' for kind, count in kinds.items())}"
                if len(kinds) > 1
                else ""
            )
            terminalreporter.write_line(f"{len(lines)} {count_label}{by_kind}")


@pytest.fixture
def spans() -> Iterator[InMemorySpanExporter]:
    """Yield an exporter that collects every span that ends during the test."""
    with tracing.recording() as exporter:
        yield exporter


@pytest.fixture(scope="session", name="server_directory")
def session_directory() -> Iterator[Path]:
    with server_directory(prefer_memory=True) as directory, process_logs.watching(directory):
        yield directory


@pytest.fixture(scope="session")
def postgres_server(server_directory: Path) -> Iterator[str]:
    """Yield the admin URL of a PostgreSQL server: DOCKYARD_POSTGRES_URL, or one started for the session."""
    with running_postgres(server_directory) as url:
        yield url


@pytest.fixture(scope="session")
def redis_server(server_directory: Path) -> Iterator[str]:
    """Yield the URL of a Redis server: DOCKYARD_REDIS_URL, or one started for the session."""
    external_url = os.environ.get("DOCKYARD_REDIS_URL")
    if external_url:
        yield external_url
        return
    plan = RedisConfig(
        directory=server_directory,
        log=server_directory / "redis.log",
        port=free_port(),
        password=secrets.token_hex(16),
    )
    process = start_redis(find_redis(os.environ.get("PATH", "")), plan)
    yield plan.url
    stop_redis(process)


@pytest_asyncio.fixture
async def clean_redis(redis_server: str) -> str:
    """Flush the session's Redis database and return its URL."""
    client = redis_client.Redis.from_url(redis_server)
    await client.flushdb()
    await client.aclose()
    return redis_server


@pytest.fixture(scope="session")
def administrator(postgres_server: str) -> Iterator[TempDatabaseManager]:
    """Yield the manager of temporary test databases, and drop all of its databases when the session ends."""
    administrator = TempDatabaseManager(postgres_server)
    try:
        administrator.run_sync(administrator.create_role())
        yield administrator
        administrator.run_sync(administrator.drop_all())
    finally:
        administrator.close()


@pytest_asyncio.fixture
async def make_database(administrator: TempDatabaseManager) -> AsyncIterator[DatabaseFactory]:
    """Yield a function that creates a temporary database and returns its URL. The database is dropped after the test.

    Call it as `await make_database(hint, migrations_dir=None, seed_sql=())`. An unprivileged role owns the database.
    With `migrations_dir` or `seed_sql`, it is a copy of a template that is migrated and seeded once per session. For
    only the framework's tables, pass `seed_sql=["SELECT 1"]`: that is much faster than migrating an empty database.
    """
    names: list[str] = []

    async def make(
        hint: str, migrations_dir: Path | None = None, seed_sql: Sequence[str] = ()
    ) -> str:
        names.append(await administrator.create_database(hint, migrations_dir, seed_sql))
        url = administrator.url_for(names[-1])
        kept_connections.keep(url)
        return url

    yield make
    for name in names:
        await kept_connections.close(administrator.url_for(name))
    await administrator.drop(*names)


@pytest.fixture(scope="session")
def shared_database(administrator: TempDatabaseManager) -> DatabaseFactory:
    """Return a function that gives the URL of a migrated template database, for tests that only read.

    Call it as `await shared_database(migrations_dir, seed_sql=())`.
    """

    async def share(migrations_dir: Path, seed_sql: Sequence[str] = ()) -> str:
        return await administrator.get_template_url(migrations_dir, seed_sql)

    return share


@pytest.fixture(scope="session")
def start_platform(
    server_directory: Path, administrator: TempDatabaseManager, redis_server: str
) -> PlatformFactory:
    """Return a context manager factory that runs a local platform on the session's PostgreSQL and Redis.

    Use it as `with start_platform(PlatformOptions(services=("psp",))) as platform`. Each platform has its own data
    directory, ports, databases and Redis database. It stops when the block exits or the test session is killed.
    """
    free_slots = list(FIXTURE_SLOTS)

    @contextmanager
    def start(options: PlatformOptions, *, spawn: bool = False) -> Iterator[LocalPlatform]:
        options = timeouts.with_platform_timeouts(options)
        assert free_slots, "all slots are in use; let some tests share a platform"
        slot = free_slots.pop(0)
        offset = private_port_offset(slot, options.system)
        redis_url = (
            urlsplit(redis_server)._replace(path=f"/{slot + 1}").geturl()
        )  # Database 0 is `clean_redis`.
        platform = LocalPlatform.open(server_directory / f"platform-{slot}")
        try:
            resolved = replace(
                options, port_offset=offset, postgres_url=administrator.url, redis_url=redis_url
            )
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
