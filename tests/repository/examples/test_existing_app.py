"""Tests that follow the guide to adding Dockyard to an existing application. existing_app_checks.py has slower ones."""

import asyncio
import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import asyncpg
import pytest

from dockyard_cli.console.links import sign_in_link
from tests.repository.examples.existing_app import (
    EXAMPLE,
    GUIDE,
    INSPECT,
    REQUEST_LOAN,
    START_PLATFORM,
    ExistingApp,
    existing_app,
    kill_all,
    read_console,
)
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS, until

# A loan can be inserted, but its saga cannot take its first step.
HOLD_BACK_SAGAS = "SELECT FROM books FOR NO KEY UPDATE"
FIND_OWNER_PID = """
    SELECT split_part(process, ' ', 2) FROM dockyard.sagas JOIN dockyard.replica_leases ON token = owner_token
"""


@pytest.mark.skipif(not shutil.which("git"), reason="Git is not installed")
def test_adopting_dockyard_changes_as_few_lines_as_the_guide_says(tmp_path: Path) -> None:
    copy = shutil.copytree(EXAMPLE, tmp_path / "app")
    subprocess.run(["git", "apply", "--reverse", "adoption.diff"], cwd=copy, check=True)
    sources = [*copy.glob("library/*.py"), *copy.glob("migrations/**/*.py")]
    users = {
        path.name for path in sources if re.search(r"from .*(dockyard|sagas)", path.read_text())
    }
    changed = re.findall(r"^[+-](?![+-])", (copy / "adoption.diff").read_text(), re.MULTILINE)

    assert users == {"sagas.py", "invariants.py"}
    assert f"adds or removes {len(changed)} lines" in GUIDE


@pytest.mark.skipif(
    sys.platform != "linux", reason="requires Linux: a lease names its process only there"
)
async def test_the_guide_gives_an_application_sagas_that_survive_its_crashes(
    make_database: DatabaseFactory,
) -> None:
    url = await make_database("library")
    database = await asyncpg.connect(url)
    with existing_app(url) as app:
        app.run(START_PLATFORM)
        server = app.start_server()
        await check_that_another_worker_finishes_the_saga(app, database)

        async with database.transaction():
            await database.execute(HOLD_BACK_SAGAS)
            loan_id = app.request_loan("Dune", "ada").json()
            kill_all(server)
        assert (
            await database.fetchval("SELECT status FROM loans WHERE id = $1", loan_id)
            == "requested"
        )
        last_killed = await database.fetchval("SELECT max(token) FROM dockyard.replica_leases")
        server = app.start_server()
        app.wait_for_status(loan_id, "lent")

        await check_that_a_rollback_starts_no_saga(app, database)
        await check_that_the_tools_see_the_application(app, database)

        server.terminate()
        assert await asyncio.to_thread(server.wait, WAIT_TIMEOUT_SECONDS) == 0
        log = app.log.read_text()
        assert "Traceback" not in log, log
        assert '"POST /loans?title=Dune&member=ada HTTP/1.1" 409' in log
        assert (
            await database.fetch(
                "SELECT FROM dockyard.replica_leases WHERE token > $1", last_killed
            )
            == []
        )
    await database.close()


async def check_that_another_worker_finishes_the_saga(
    app: ExistingApp, database: asyncpg.Connection
) -> None:
    app.http.put("/books/Dune", params={"copies": 9}).raise_for_status()
    async with database.transaction():
        await database.execute(HOLD_BACK_SAGAS)
        app.request_loan("Dune", "ada").raise_for_status()
        await until(lambda: database.fetchval(FIND_OWNER_PID))
        os.kill(int(await database.fetchval(FIND_OWNER_PID)), signal.SIGKILL)

    await until(lambda: database.fetch("SELECT FROM loans WHERE status = 'lent'"))

    assert await database.fetchval("SELECT copies FROM books") == 8
    assert await database.fetch("SELECT FROM dockyard.saga_log WHERE entry->>'type' = 'TakenOver'")


async def check_that_a_rollback_starts_no_saga(
    app: ExistingApp, database: asyncpg.Connection
) -> None:
    # The guide's command needs curl. Without it, request the loan directly.
    loan_id = (
        int(app.run(REQUEST_LOAN))
        if shutil.which("curl")
        else app.request_loan("Dune", "ada").json()
    )
    app.wait_for_status(loan_id, "lent")

    assert app.request_loan("Dune", "ada").status_code == 409

    for table in ("loans", "events", "dockyard.sagas"):
        assert await database.fetchval(f"SELECT count(*) FROM {table}") == 3  # noqa: S608


async def check_that_the_tools_see_the_application(
    app: ExistingApp, database: asyncpg.Connection
) -> None:
    saga_id = await database.fetchval("SELECT max(saga_id) FROM dockyard.sagas")

    output = app.run(INSPECT)

    assert all(text in output for text in (saga_id, "take-copy", "3 sagas", "no violations")), (
        output
    )
    assert "take-copy" in read_console(
        sign_in_link(app.platform, app.platform.console_url), f"/transactions/{saga_id}"
    )
    assert "No new upgrade operations" in app.run("alembic check")
