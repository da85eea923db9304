"""Tests that the programs of release 0.1.0 work on today's framework. The stage `upgrade` runs them.

The release comes from Git, so the clone needs its history. A test may edit the release's code only as a step under
"Upgrading" in the changelog says.
"""

import asyncio
import json
import os
import re
import shutil
import sys
import sysconfig
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Any

import asyncpg
import httpx
import pytest

from dockyard_cli.local.platform import LocalPlatform
from shop.scopes import REPORTS
from tests.repository.architecture.source_files import ROOT
from tests.repository.formats.compose_volumes import list_volume_names
from tests.repository.upgrade.order_load import SKU, OrderLoad
from tests.shop.support.clients import euros, read_json
from tests.shop.support.settings import MODES
from tests.support.port_ranges import private_port_offset
from tests.support.postgres_servers import server_directory
from tests.support.previous_release import extract_release
from tests.support.shop_system import SHOP
from tests.support.temp_databases import DatabaseFactory
from tests.support.user_shell import FEW_CRASHES, UserShell, user_shell

TODAYS_BIN = Path(sys.executable).parent
EXAMPLE_TESTS = (
    "test_patterns.py",
    "test_how_to_guides.py",
    "test_batches_and_renewals.py",
    "test_existing_app.py",
)
PROJECT_STEP = "In a generated project"
COMMAND = re.compile(r"`((?:make|\.venv/bin/\S+) [^`]+)`")
REPLICAS = "order=2,inventory=2,payment=2,shipping=2"
# Each order of the load has one line in euros, and none is cancelled.
SALES_BY_DAY = """
    SELECT ((data->>'at')::timestamptz AT TIME ZONE 'UTC')::date::text AS day,
           count(*) AS orders,
           sum((data#>>'{lines,0,quantity}')::int) AS units,
           sum((data#>>'{total,minor_units}')::int) AS revenue
      FROM dockyard.events
     WHERE type = 'OrderPlaced'
       AND stream_id IN (SELECT stream_id FROM dockyard.events WHERE type = 'OrderConfirmed')
     GROUP BY day ORDER BY day
"""

pytestmark = pytest.mark.skipif(not shutil.which("git"), reason="Git is not installed")


@pytest.fixture(scope="module")
def release() -> Iterator[Path]:
    """Yield a checkout of the release, which is installed in its own `.venv`."""
    with server_directory() as directory, user_shell() as shell:
        extract_release(directory)
        shell.run(f"make -C {directory} setup")
        yield directory


@pytest.fixture
def shell() -> Iterator[UserShell]:
    """Yield a shell in which `dockyard`, `python` and `pytest` are today's."""
    with user_shell() as shell:
        shell.run(f"PATH={TODAYS_BIN}:$PATH GRPC_ENABLE_FORK_SUPPORT=false")
        yield shell


def test_the_examples_of_patterns_and_guides_work(shell: UserShell) -> None:
    """Their tests need private parts of the framework, so today's tests run the release's examples."""
    extract_release(shell.directory, "examples")
    shutil.copytree(ROOT / "tests", shell.directory / "tests")
    for name in ("deploy", "dockyard.toml", "docs", "libs", "proto", "pyproject.toml", "services"):
        (shell.directory / name).symlink_to(ROOT / name)

    paths = " ".join(f"tests/repository/examples/{name}" for name in EXAMPLE_TESTS)
    output = shell.run(f"python -m pytest --quiet -m 'not sweep' {paths}")
    source = shell.run("python -c 'from examples.patterns import saga; print(saga.__file__)'")

    assert " passed" in output
    assert source.startswith(str(shell.directory))


def test_the_travel_example_passes_its_own_checks(shell: UserShell) -> None:
    extract_release(shell.directory, "examples/travel")

    output = shell.run(f"cd examples/travel; dockyard check; pytest --quiet {FEW_CRASHES}")

    assert "The contracts match" in output and " passed" in output


def test_the_shop_takes_orders_in_every_mode(shell: UserShell) -> None:
    paths = ("dockyard.toml", "lab", "libs/shop", "libs/shop_cli", "proto", "services")
    extract_release(shell.directory, *paths)
    shell.run("PYTHONPATH=$PWD:$PWD/libs:$PWD/services")

    assert "The contracts match" in shell.run("dockyard check")

    shell.run(f"dockyard up --detach --port-offset {private_port_offset()}")
    for mode in MODES:
        assert "is confirmed" in shell.run(f"dockyard order place lamp=1 --coordination {mode}")
    assert "no violations" in shell.run("dockyard audit")


@pytest.mark.parametrize(
    "generate",
    [
        pytest.param(
            "dockyard new project $project; cd $project; make install;"
            " .venv/bin/dockyard new service gifts --grpc; .venv/bin/dockyard check --accept",
            id="project",
        ),
        pytest.param(
            "dockyard new shop $project --name acme; cd $project; make install", id="shop"
        ),
    ],
)
def test_a_generated_project_passes_its_checks_after_the_printed_steps(
    release: Path, generate: str
) -> None:
    with user_shell() as shell:
        shell.run(f"project=$PWD/acme; cd {release}; .venv/bin/{generate}")
        volumes = list_volume_names(shell.directory)

        steps = json.loads(shell.run(f"{TODAYS_BIN}/dockyard vendor --json"))["steps"]
        project_steps = [step for step in steps if step.startswith(PROJECT_STEP)]
        commands = COMMAND.findall(" ".join(" ".join(project_steps).split()))
        output = shell.run("\n".join(commands))

        assert "make check test" in commands
        assert "The contracts match" in output and " passed" in output
        assert volumes.items() <= list_volume_names(shell.directory).items()

        installed = shell.run(".venv/bin/python -m pip show dockyard")
        assert f"Version: {metadata.version('dockyard')}\n" in installed


async def test_each_release_recognises_the_retry_of_a_request_to_the_other(
    release: Path, shell: UserShell, make_database: DatabaseFactory
) -> None:
    url = await make_database("billing", seed_sql=["SELECT 1"])
    script = Path(__file__).with_name("retried_requests.py")

    def send(checkout: Path, python: Path, keys: str) -> dict[str, dict[str, list[str]]]:
        output = shell.run(f"cd {checkout}; PYTHONPATH=. {python} {script} '{url}' {keys}")
        return json.loads(output.splitlines()[-1])

    first = send(ROOT, TODAYS_BIN / "python", "new")
    old = send(release, release / ".venv/bin/python", "new old")
    last = send(ROOT, TODAYS_BIN / "python", "new old")

    assert first["new"] == old["new"] and old == last
    for responses in last.values():
        for receipt_id, other_body in responses.values():
            assert receipt_id.startswith(("receipt", "saga"))
            assert other_body == "idempotency-key-reused"


def test_a_loaded_shop_is_replaced_replica_by_replica_without_a_failed_order(
    release: Path, shell: UserShell
) -> None:
    options = f"--detach --no-seed --replicas {REPLICAS} --port-offset {private_port_offset()}"
    shell.run(f"cd {release}; .venv/bin/dockyard up {options}; cd {ROOT}")
    platform = LocalPlatform.open(Path(shell.environ["DOCKYARD_HOME"]))

    # The release's supervisor starts each new replica. These directories hide its code and its libraries.
    todays_path = os.pathsep.join([*SHOP.sources, sysconfig.get_path("purelib")])

    load = OrderLoad(platform)
    with load.running():
        load.wait_for_progress()

        for service in map(SHOP.services.__getitem__, platform.database_urls):
            url = platform.database_urls[service.name]
            owner_url = platform.database_owner_urls[service.name]
            prefix = service.env_prefix
            shell.run(
                f"{prefix}DATABASE_URL='{url}' {prefix}DATABASE_OWNER_URL='{owner_url}'"
                f" python -m dockyard {service.package} migrate"
            )
        load.wait_for_progress()

        # First each service has replicas of both releases, and then only today's.
        for name in sorted(platform.processes, key=lambda name: name not in SHOP.services):
            # PYTHONVERBOSE logs the file of each module that is imported.
            platform.rolling_restart(name, {"PYTHONPATH": todays_path, "PYTHONVERBOSE": "1"})
            assert f"{ROOT}/libs/dockyard/service/" in platform.home.log(name).read_text()

            load.wait_for_progress()

    print(f"orders by mode: {dict(load.completed)}")
    shell.run(f"cd {release}")
    assert "no violations" in shell.run(".venv/bin/dockyard audit --settle-seconds 120")

    shell.run(f".venv/bin/dockyard down; cd {ROOT}; dockyard up {options}")
    check_that_reports_has_all_orders(shell)


def check_that_reports_has_all_orders(shell: UserShell) -> None:
    """Compare the new service with the order service's events, also after kills and a rebuild under load."""
    platform = LocalPlatform.open(Path(shell.environ["DOCKYARD_HOME"]))

    def read_report(name: str) -> Any:
        url = f"{platform.urls['reports']}/v1/reports/{name}"
        headers = platform.auth_headers("clerk", REPORTS)
        return read_json(httpx.get(url, headers=headers, trust_env=False))

    def compare() -> int:
        assert "no violations" in shell.run("dockyard audit --settle-seconds 120")
        rows = asyncio.run(query_sales_by_day(platform))
        units = sum(row["units"] for row in rows)
        revenue = euros(sum(row["revenue"] for row in rows))

        assert read_report("daily-sales")["days"] == [
            {"day": row["day"], "orders": row["orders"], "revenue": euros(row["revenue"])}
            for row in rows
        ]
        assert read_report("best-sellers")["products"] == [
            {"sku": SKU, "units": units, "revenue": revenue}
        ]
        return sum(row["orders"] for row in rows)

    past_orders = compare()
    assert past_orders > len(MODES)

    load = OrderLoad(platform)
    with load.running():
        for name in ("reports", "order", "reports"):
            load.wait_for_progress()
            platform.wait_ready(name, not_pid=platform.kill(name))
        shell.run("dockyard rebuild-projection sales")
        load.wait_for_progress()

    assert compare() > past_orders


async def query_sales_by_day(platform: LocalPlatform) -> list[asyncpg.Record]:
    connection = await asyncpg.connect(platform.database_urls["order"])
    try:
        return await connection.fetch(SALES_BY_DAY)
    finally:
        await connection.close()
