"""Checks of the CLI with an embedded service. They start many processes, so CI omits them."""

import json
import re
from collections.abc import AsyncIterator

import asyncpg
import pytest

from dockyard_cli.console.links import sign_in_link
from dockyard_cli.local.ports import free_port
from tests.repository.examples.existing_app import (
    MIGRATE,
    REQUEST_LOAN,
    START_PLATFORM,
    ExistingApp,
    existing_app,
    kill_all,
    read_console,
)
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import eventually

CONTRACTS = """
from pydantic import BaseModel
from dockyard import Action, Topic

class Title(BaseModel):
    title: str

PACK = Action("courier", "pack", request=Title)
NOTE = Action("library", "note", request=Title)
LOANS = Topic("loans", events=[Title], publishers=["library"], subscribers=["courier"])
DELIVERIES = Topic("deliveries", events=[Title], publishers=["courier"], subscribers=["library"])
"""
COURIER = """
from contracts import *
from dockyard import Saga, Service, Transaction

service = Service("courier")
service.publishes(DELIVERIES)
delivery = Saga("deliver", input=Title)
delivery.step(NOTE, lambda run: run.input, compensate=False)
sagas = service.coordinator(delivery)

@service.action(PACK)
async def pack(tx: Transaction, request: Title) -> None:
    tx.publish(DELIVERIES, request, key="a")

@service.subscribe(LOANS, Title)
async def deliver(tx: Transaction, event: Title) -> None:
    sagas.start(tx, delivery, tx.new_id("delivery"), event)
"""
LIBRARY = """
from contracts import *

lending.step(PACK, lambda run: Title(title=run.input.title))
sagas = service.coordinator(lending)
service.publishes(LOANS)

@service.subscribe(DELIVERIES, Title)
async def announce(tx: Transaction, event: Title) -> None:
    tx.publish(LOANS, event, key="a")

@service.action(NOTE)
async def note(tx: Transaction, request: Title) -> None:
    tx.session.add(Event(text="delivered"))
"""
SYSTEM_TEST = """
import pytest

def test_runs_only_the_other_service(system):
    assert system.http("courier").get("/readyz").is_success
    with pytest.raises(ValueError, match="its own test client"):
        system.http("library")
    assert [name for name in system.audit().counts if name.startswith("skipped")]
"""


@pytest.fixture
async def app(make_database: DatabaseFactory) -> AsyncIterator[ExistingApp]:
    with existing_app(await make_database("library")) as app:
        yield app


def refusal(app: ExistingApp, command: str) -> str:
    """Run a command that must fail, and return its output as one line."""
    return " ".join(app.run(f"if {command}; then false; fi").replace("│", "").split())


async def execute(app: ExistingApp, statement: str) -> str:
    connection = await asyncpg.connect(app.shell.environ["DATABASE_URL"].replace("+asyncpg", ""))
    result: str = await connection.execute(statement)
    await connection.close()
    return result


async def test_an_embedded_service_and_an_ordinary_one_call_each_other_and_exchange_events(
    app: ExistingApp,
) -> None:
    files = {"contracts.py": CONTRACTS, "courier.py": COURIER, "test_system.py": SYSTEM_TEST}
    for name, text in files.items():
        (app.shell.directory / name).write_text(text)
    app.edit("library/sagas.py", "sagas = service.coordinator(lending)", LIBRARY)
    app.edit(
        "dockyard.toml",
        "8080",
        '8080\npeers = ["courier"]\n[services.courier]\nport = 8102\npeers = ["library"]',
    )
    app.run(START_PLATFORM)
    app.start_server()

    app.run(REQUEST_LOAN)

    assert "no violations" in app.run("dockyard audit")
    assert await execute(app, "SELECT FROM events WHERE text = 'delivered'") == "SELECT 1"
    assert app.run("dockyard restart").splitlines()[-1] == "restarted courier"
    assert "library.receive.deliveries" in app.run("dockyard asyncapi")
    app.run("dockyard check --accept; pytest test_system.py")


async def test_each_command_works_or_gives_the_remedy(app: ExistingApp) -> None:
    assert "set DOCKYARD_LIBRARY_DATABASE_URL" in refusal(app, "dockyard up --detach")
    assert "dockyard env library" in app.run(START_PLATFORM)
    assert "postgres" not in app.platform.state.running
    assert app.platform.urls["library"] == "http://127.0.0.1:8080"
    for command, remedy in {
        "dockyard status": "library is not responding: start library yourself",
        "dockyard restart library": "restart it there",
        "dockyard fault kill library": "signal it there",
        "dockyard logs library": "in the output of your command",
        "dockyard migrate new library more": "the application's own migration tool",
        "dockyard deploy generate": "the application's own deployment",
        "dockyard secrets create secrets": "the application's own deployment",
        "DOCKYARD_LIBRARY_DATABASE_URL=postgresql://other/db dockyard up --detach": "with another database",
    }.items():
        assert remedy in refusal(app, command)

    # The platform also starts again from a shell that has the service's variables, and while the application runs.
    server = app.start_server()
    app.run('eval "$(dockyard env library)"; dockyard down; dockyard up --detach')
    app.wait_for_status(int(app.run(REQUEST_LOAN)), "lent")

    def is_traced() -> None:
        assert "take-copy" in app.run("dockyard trace || true")

    eventually(is_traced)
    assert re.search(r"library +ready", app.run("dockyard status"))
    app.run(
        "dockyard dead-letters list; dockyard timers; dockyard token ada; dockyard check --accept"
    )
    app.run(f"dockyard tx show --url {app.platform.admin_urls['library']}")
    overview = read_console(sign_in_link(app.platform, app.platform.console_url), "/")
    assert ("node-library" in overview, "Kill library" in overview) == (True, False)
    await execute(app, "UPDATE loans SET status = 'requested'")
    assert "neither lent nor refused" in refusal(app, "dockyard audit")

    kill_all(server)
    app.edit("dockyard.toml", "embedded = true", "")
    app.run("dockyard down; unset ${!DOCKYARD_LIBRARY_*}")
    for command in ("dockyard check", "dockyard up --detach"):
        assert "disagree about whether library is embedded" in refusal(app, command)


def test_dev_leaves_the_application_to_the_user(app: ExistingApp) -> None:
    url = app.shell.environ["DATABASE_URL"]
    app.start(
        f"exec dockyard dev --port-offset {app.port_offset}", DOCKYARD_LIBRARY_DATABASE_URL=url
    )
    app.wait_for_log("start library yourself")
    app.start_server()

    app.wait_for_status(int(app.run(REQUEST_LOAN)), "lent")


def test_the_tools_reach_a_deployment_that_was_migrated_before_its_start(app: ExistingApp) -> None:
    app.edit("library/main.py", ", migrate=True", "")
    app.run(START_PLATFORM + MIGRATE)
    app.start_server()
    app.wait_for_status(int(app.run(REQUEST_LOAN)), "lent")
    admin_url, port = app.platform.admin_urls["library"], free_port()
    target = {
        "services": {
            "library": {
                "host": "127.0.0.1",
                "http_port": 8080,
                "grpc_port": 0,
                "admin_url": admin_url,
            }
        },
        "database_urls": {"library": app.shell.environ["DATABASE_URL"]},
        "development_key": app.platform.issuer.private_key,
    }
    (app.shell.directory / "target.json").write_text(json.dumps(target))
    app.run("dockyard down")

    output = app.run(
        "for command in status audit 'tx show'; do dockyard $command --target target.json; done"
    )
    admin_urls = json.dumps({"library": [admin_url]})
    command = "exec dockyard console serve --target target.json"
    app.start(command, DOCKYARD_CONSOLE_PORT=str(port), DOCKYARD_CONSOLE_ADMIN_URLS=admin_urls)
    app.wait_for_log("ready")

    assert all(text in output for text in ("1 sagas", "take-copy")), output
    link = sign_in_link(app.platform, f"http://127.0.0.1:{port}")
    assert "lend-book" in read_console(link, "/transactions?state=all")


def test_the_application_tests_its_saga_with_its_own_client(app: ExistingApp) -> None:
    app.run("pytest")
