"""Tests of the Docker Compose deployment: first start, upgrade, rollback, backup, restore and replicas.

They build images and need a Docker engine, so the stage `compose` runs them and CI does not.
"""

import json
import os
import re
import shutil
import subprocess
from collections import Counter
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import httpx
import pytest
from alembic.script import ScriptDirectory
from packaging.utils import canonicalize_name

from dockyard.clock import SystemClock
from dockyard_cli.local.polling import wait_until
from shop.service_names import MESSAGING_SERVICES, SERVICE_NAMES
from tests.repository.architecture.pinned_requirements import pinned_versions
from tests.repository.deploy.compose_helpers import (
    ORDERS,
    ROOT,
    UP_TIMEOUT_SECONDS,
    ComposeProject,
    DockerCli,
    background_orders,
    compose_project,
    find_failures,
    repeat_in_background,
)
from tests.repository.deploy.console_visit import sign_in, use_playground, wait_for_replicas
from tests.repository.deploy.jaeger_api import get_trace
from tests.repository.deploy.storefront_visit import buy_a_lamp
from tests.repository.docs.readme_blocks import quick_start_commands
from tests.support.platform_client import SERVED_ADDRESS
from tests.support.shop_system import SERVICES

MAX_GATEWAY_MIB = 128
MAX_IDLE_SERVICE_MIB = 152
MAX_REPORTS_MIB = 180
# For PostgreSQL, Redis and the five services that take part in a checkout.
MAX_CHECKOUT_MIB = 1144
NEXT_VERSION = "next"
# A backward-compatible migration, as the next version of a service might have.
MIGRATION = """
from alembic import op

revision = "{revision}"
down_revision = "{before}"


def upgrade():
    op.execute("CREATE TABLE added_in_next_version (id int)")
"""


def test_image_contains_exactly_the_pinned_packages(docker: DockerCli) -> None:
    sbom = subprocess.run(
        ["make", "--silent", "sbom"], cwd=ROOT, stdout=subprocess.PIPE, check=True
    ).stdout
    # Ignore the packages of the base image.
    packages = [
        item
        for item in json.loads(sbom)["packages"]
        if "/opt/dockyard/" in item.get("sourceInfo", "")
    ]
    installed: dict[str, str] = {
        canonicalize_name(item["name"]): item["versionInfo"] for item in packages
    }
    del installed["dockyard"]
    pinned = (ROOT / "requirements/runtime.txt").read_text()
    for_some_pythons = {
        canonicalize_name(name) for name in re.findall(r"^([\w.-]+)==\S+ ;", pinned, re.MULTILINE)
    }
    expected = pinned_versions("runtime.txt")
    assert installed.items() <= expected.items()
    assert expected.keys() - installed.keys() <= for_some_pythons


def test_service_image_has_only_the_services_and_the_framework(docker: DockerCli) -> None:
    image = f"{os.environ.get('DOCKYARD_IMAGE', 'dockyard')}:local"
    script = "import glob; print(*glob.glob('**/*.py', root_dir='/srv', recursive=True))"
    names = docker.run(
        "run", "--rm", "--network=none", "--entrypoint=python", image, "-c", script
    ).split()

    assert "services/order/main.py" in names
    assert [
        name for name in names if not name.startswith(("services/", "libs/dockyard/", "libs/shop/"))
    ] == []


def test_readme_docker_commands_work(docker: DockerCli) -> None:
    """Check that the README's Docker commands work.

    The test uses prebuilt images, because Compose cannot build the offline base images.
    """
    project = ComposeProject(docker, "dockyard-readme", (88, 98))
    try:
        for command in quick_start_commands("docker"):
            client, compose, *arguments = command.replace(" --build", " --no-build").split()
            assert (client, compose) == ("docker", "compose")
            project.compose(*arguments)
    finally:
        project.down()


@pytest.mark.parametrize(
    "files", ["docker-compose.yml", "docker-compose.yml:deploy/docker-compose.tls.yml"]
)
def test_the_first_order_needs_no_set_up_and_is_found_in_jaeger(
    docker: DockerCli, files: str
) -> None:
    with compose_project(docker, "dockyard-first", (82, 92), COMPOSE_FILE=files) as project:
        log = project.compose("logs", "seed")
        assert "http://127.0.0.1:8201/docs" in log and "http://127.0.0.1:8286" in log
        project.trace_an_order()


def test_the_documented_file_adds_sql_without_values_to_the_traces(docker: DockerCli) -> None:
    chapter = (ROOT / "docs/patterns/tracing.md").read_text()
    (files,) = re.findall(r"^export COMPOSE_FILE=(.*)", chapter, re.MULTILINE)

    with compose_project(docker, "dockyard-sql", (82, 92), COMPOSE_FILE=files) as project:
        jaeger, trace_id = project.trace_an_order().split("/trace/")
        spans = get_trace(jaeger, trace_id)

    sql_spans = [span for span in spans if "db.statement" in span.attributes]
    services = {span.service for span in sql_spans}
    assert services >= {"order", "inventory", "payment", "shipping"}
    assert "lamp" not in repr(sql_spans)


@pytest.mark.parametrize(
    "files", ["docker-compose.yml", "docker-compose.yml:deploy/docker-compose.tls.yml"]
)
def test_the_console_shows_every_replica_and_has_a_playground(
    docker: DockerCli, files: str
) -> None:
    with compose_project(docker, "dockyard-console", (82, 92), COMPOSE_FILE=files) as project:
        assert "dockyard console link" in project.compose("logs", "seed")
        with sign_in(
            project.compose("run", "--rm", "-T", "dockyard", "console", "link")
        ) as console:
            assert console.get("/static/console.css").status_code == 200
            wait_for_replicas(console, Counter(SERVICE_NAMES))
            trace = console.get(f"/transactions/{use_playground(console)}", params={"tab": "trace"})
            assert 'href="http://127.0.0.1:8286/trace/' in trace.text
            project.compose(
                "up", "--detach", "--no-build", "--no-deps", "--scale", "order=2", "order"
            )
            wait_for_replicas(console, Counter([*SERVICE_NAMES, "order"]))


def test_a_token_from_the_tools_container_is_accepted(docker: DockerCli) -> None:
    with compose_project(docker, "dockyard-token", (82, 92)) as project:
        token = project.compose("run", "--rm", "-T", "dockyard", "token", "ada").strip()
        with httpx.Client(base_url="http://127.0.0.1:8201", trust_env=False) as order:
            assert order.get("/v1/orders").status_code == 401
            assert (
                order.get("/v1/orders", headers={"authorization": f"Bearer {token}"}).status_code
                == 200
            )


def order_a_cart(project: ComposeProject) -> None:
    token = project.compose("run", "--rm", "-T", "dockyard", "token", "ada").strip()
    headers = {"authorization": f"Bearer {token}"}
    with httpx.Client(
        base_url="http://127.0.0.1:8205/v1/carts", headers=headers, trust_env=False, timeout=30
    ) as carts:
        edits = [{"device": "phone", "seen": {}, "sku": "lamp", "quantity": 1}]
        cart = carts.post(
            "/home/edits", json={"edits": edits}, params={"consistency": "quorum"}
        ).raise_for_status()
        body = {"seen": cart.json()["version"], "card_token": "tok_ok", "ship_to": SERVED_ADDRESS}
        order_id = carts.post("/home/checkout", json=body).raise_for_status().json()["order_id"]
    assert order_id in project.compose("run", "--rm", "-T", "dockyard", "order", "show", order_id)


def test_a_cart_and_the_storefront_order_through_the_gateway(docker: DockerCli) -> None:
    with compose_project(docker, "dockyard-cart", (82, 92)) as project:
        order_a_cart(project)

        assert "http://127.0.0.1:8208" in project.compose("logs", "seed")
        assert 'href="http://127.0.0.1:8286/trace/' in buy_a_lamp("http://127.0.0.1:8208")


def test_an_orphaned_process_does_not_restart_postgresql(docker: DockerCli) -> None:
    """A health check that is killed at its timeout can leave such a process."""
    with compose_project(
        docker, "dockyard-orphan", (82, 92), DOCKYARD_SEED_REPLICAS="0"
    ) as project:
        # `cat` returns when the orphan has exited. The query then waits for a connection that opens after that.
        script = "( (sleep 1; exit 2) & ) | cat; psql --username=postgres --command='SELECT 1'"
        project.compose("exec", "-T", "postgres", "sh", "-c", script)
        assert "terminating any other active server processes" not in project.compose(
            "logs", "postgres"
        )


def test_seeding_can_be_skipped(docker: DockerCli) -> None:
    with compose_project(docker, "dockyard-empty", (82, 92), DOCKYARD_SEED_REPLICAS="0") as project:
        assert project.container("seed") == ""
        assert project.run_cli("product", "list")["products"] == []


@pytest.fixture(scope="module")
def next_version(docker: DockerCli, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Build Docker images with one extra migration per service, to test an upgrade, and return their version tag."""
    tree = tmp_path_factory.mktemp("next") / "tree"
    listed = subprocess.run(
        ["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True
    ).stdout
    for name in listed.decode().split("\0")[:-1]:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / name, tree / name)
    if (ROOT / ".env").exists():
        shutil.copy2(ROOT / ".env", tree / ".env")
    for service in SERVICES:
        versions = tree / "services" / service.name / "migrations" / "versions"
        before = ScriptDirectory(versions.parent).get_current_head()
        (versions / "next.py").write_text(MIGRATION.format(revision=NEXT_VERSION, before=before))
    # As in a checkout that was made with umask 077.
    subprocess.run(["chmod", "-R", "go=", tree], check=True)
    docker.build(NEXT_VERSION, tree)
    return NEXT_VERSION


@pytest.mark.parametrize("suffix", ["", "-tools"])
def test_images_are_readable_and_have_bytecode(
    docker: DockerCli, next_version: str, suffix: str
) -> None:
    image = f"{os.environ.get('DOCKYARD_IMAGE', 'dockyard')}{suffix}:{next_version}"
    run = partial(docker.run, "run", "--rm", "--network=none", "--entrypoint=", image)
    assert run("find", "/srv", "/opt/dockyard", "!", "-readable") == ""
    run("python", "-c", "import asyncio, os; os.stat(asyncio.__spec__.cached)")


def _has_at_least(items: Sequence[object], count: int) -> bool:
    return len(items) >= count


def roll_out(project: ComposeProject, version: str) -> None:
    """Deploy an image version to a Compose project, by migrating and replacing one service at a time."""
    project.environ["DOCKYARD_VERSION"] = version
    for service in SERVICES:
        project.replace(f"{service.name}-schema", service.name)


def test_upgrade_and_rollback_under_load(
    docker: DockerCli, next_version: str, tmp_path: Path
) -> None:
    with compose_project(docker, "dockyard-rolling", (84, 94)) as project:
        with background_orders(project, tmp_path) as summaries:
            roll_out(project, next_version)
            roll_out(project, "local")
        assert [item for summary in summaries for item in find_failures(summary)] == []
        audit = project.run_cli("audit", "--settle-seconds", "90")
        assert (audit["violations"], audit["checked"]["parked_orders"]) == (0, 0), audit[
            "violation_details"
        ]
        assert audit["checked"]["orders"] >= ORDERS * len(summaries)


def test_backup_taken_under_load_can_be_restored(docker: DockerCli, tmp_path: Path) -> None:
    with compose_project(docker, "dockyard-restored", (87, 97)) as project:
        with background_orders(project, tmp_path):
            project.backup(tmp_path / "backup.tar")
        ordered = project.run_cli("audit")["checked"]["orders"]

        archive = (tmp_path / "backup.tar").read_bytes()
        # pg_control is the last data file in the archive. The WAL that makes the files consistent comes after it.
        without_log = archive[: archive.index(b"global/pg_control") + 8 * 1024 + 512]
        for truncated in (b"", b"no backup", archive[: len(archive) // 2], without_log):
            (tmp_path / "half.tar").write_bytes(truncated)
            with pytest.raises(subprocess.CalledProcessError):
                project.restore(tmp_path / "half.tar")
        assert project.run_cli("audit")["checked"]["orders"] == ordered, (
            "a truncated backup changed the databases"
        )

        project.restore(tmp_path / "backup.tar")

        may_change = "SELECT has_table_privilege('shop_order', 'dockyard.events', 'UPDATE,DELETE,TRUNCATE,TRIGGER')"
        assert (
            project.compose(
                "exec", "-T", "postgres", "psql", "-Atc", may_change, "shop_order", "postgres"
            )
            == "f\n"
        )
        audit = project.run_cli("audit", "--settle-seconds", "90")
        assert (audit["violations"], audit["checked"]["parked_orders"]) == (0, 0), audit[
            "violation_details"
        ]
        assert audit["checked"]["orders"] <= ordered
        with background_orders(project, tmp_path) as summaries:
            pass
        assert [(summary["finished"], summary["unexpected_outcomes"]) for summary in summaries] == [
            (ORDERS, [])
        ]
        assert project.run_cli("audit", "--settle-seconds", "90")["violations"] == 0


def test_killing_one_replica_of_each_service_loses_no_order(docker: DockerCli) -> None:
    with compose_project(
        docker, "dockyard-replicas", (83, 93), COMPOSE_PROFILES="replicas"
    ) as project:
        with repeat_in_background(
            lambda: project.run_cli("demo", "--orders", str(ORDERS))
        ) as summaries:
            for service in MESSAGING_SERVICES:
                assert wait_until(
                    partial(project.is_healthy, f"{service}-2"), SystemClock(), UP_TIMEOUT_SECONDS
                )
                project.kill(service)
                target_count = len(summaries) + 2
                assert wait_until(
                    partial(_has_at_least, summaries, target_count),
                    SystemClock(),
                    UP_TIMEOUT_SECONDS,
                ), f"orders stopped after a replica of {service} was killed"
        assert {
            (*item["failed"], *item["unexpected_outcomes"], item["finished"]) for item in summaries
        } == {(ORDERS,)}
        assert project.run_cli("audit", "--settle-seconds", "90")["violations"] == 0


def test_two_instances_run_side_by_side(docker: DockerCli, tmp_path: Path) -> None:
    with (
        compose_project(docker, "dockyard-one", (85, 95)) as first,
        compose_project(docker, "dockyard-two", (86, 96)) as second,
    ):
        for project in (first, second):
            with background_orders(project, tmp_path) as summaries:
                pass
            assert [
                (summary["finished"], summary["unexpected_outcomes"]) for summary in summaries
            ] == [(ORDERS, [])]
            # Its own orders, plus a few that check whether prices have been replicated, but none of the other instance.
            assert ORDERS <= project.run_cli("audit")["checked"]["orders"] < 2 * ORDERS
            # PostgreSQL's peak includes the page cache of each file it wrote. Use its current memory without the cache.
            memory = project.peak_memory_mib() | {
                "postgres": project.memory_without_cache_mib("postgres")
            }
            print(f"memory of {project.name} in MiB: {memory}")
            assert memory.pop("gateway") < MAX_GATEWAY_MIB
            assert memory.pop("cart") < MAX_IDLE_SERVICE_MIB
            assert memory.pop("storefront") < MAX_IDLE_SERVICE_MIB
            assert memory.pop("reports") < MAX_REPORTS_MIB
            assert sum(memory.values()) < MAX_CHECKOUT_MIB, memory
