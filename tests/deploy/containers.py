"""What people do to a deployment while customers order: start a second one, upgrade every service, roll it back.

`make compose-test` runs this, and `make test` does not: it builds images and needs a Docker engine.
"""

import json
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import pytest
from alembic.script import ScriptDirectory
from packaging.utils import canonicalize_name

from dockyard.local.waiting import wait_until
from libs.runtime.clock import SystemClock
from libs.topology import SERVICES, TALKING
from tests.architecture.test_house import pins
from tests.deploy.compose import ROOT, UP_SECONDS, Docker, Instance, NoEngine, instance
from tests.e2e.test_readme import way_in

ORDERS = 200
NEXT = "next"
# A migration as the next version of each service may bring one: it adds, and takes nothing away.
MIGRATION = """
from alembic import op

revision = "{revision}"
down_revision = "{before}"


def upgrade():
    op.execute("CREATE TABLE of_the_next_version (id int)")
"""


@pytest.fixture(scope="module")
def docker() -> Docker:
    try:
        found = Docker.find()
    except NoEngine as missing:
        pytest.skip(f"no Docker engine: {missing}")
    found.build()
    return found


def test_the_image_has_the_packages_that_are_pinned_and_no_others(docker: Docker) -> None:
    bill = subprocess.run(["make", "--silent", "sbom"], cwd=ROOT, stdout=subprocess.PIPE, check=True).stdout
    # The base has some of its own.
    ours = [one for one in json.loads(bill)["packages"] if "/opt/dockyard/" in one.get("sourceInfo", "")]
    found: dict[str, str] = {canonicalize_name(one["name"]): one["versionInfo"] for one in ours}
    del found["dockyard"]
    pinned = (ROOT / "requirements/runtime.txt").read_text()
    for_some_pythons = {canonicalize_name(name) for name in re.findall(r"^([\w.-]+)==\S+ ;", pinned, re.MULTILINE)}
    wanted = pins("runtime.txt")
    assert found.items() <= wanted.items()
    assert wanted.keys() - found.keys() <= for_some_pythons


def test_the_readme_leads_into_containers(docker: Docker) -> None:
    """With images that are there: how these are built where no registry of images answers, compose cannot be told."""
    running = Instance(docker, "dockyard-readme", (88, 98))
    try:
        for command in way_in("docker"):
            client, compose, *arguments = command.replace(" --build", " --no-build").split()
            assert (client, compose) == ("docker", "compose")
            running.compose(*arguments)
    finally:
        running.down()


@pytest.mark.parametrize("files", ["docker-compose.yml", "docker-compose.yml:docker-compose.tls.yml"])
def test_the_first_order_needs_no_set_up_and_is_found_in_jaeger(docker: Docker, files: str) -> None:
    with instance(docker, "dockyard-first", (82, 92), COMPOSE_FILE=files) as running:
        log = running.compose("logs", "seed")
        assert "http://127.0.0.1:8201/docs" in log and "http://127.0.0.1:8286" in log
        running.trace_an_order()


def test_seeding_can_be_skipped(docker: Docker) -> None:
    with instance(docker, "dockyard-empty", (82, 92), DOCKYARD_SEED_REPLICAS="0") as running:
        assert running.container("seed") == ""
        assert running.dockyard("product", "list")["products"] == []


@pytest.fixture(scope="module")
def upgraded(docker: Docker, tmp_path_factory: pytest.TempPathFactory) -> str:
    """The version of images whose schemas are newer than this checkout's."""
    tree = tmp_path_factory.mktemp("next") / "tree"
    listed = subprocess.run(["git", "ls-files", "-z"], cwd=ROOT, capture_output=True, check=True).stdout
    for name in listed.decode().split("\0")[:-1]:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / name, tree / name)
    if (ROOT / ".env").exists():
        shutil.copy2(ROOT / ".env", tree / ".env")
    for service in SERVICES:
        versions = tree / "services" / service.name / "migrations" / "versions"
        before = ScriptDirectory(versions.parent).get_current_head()
        (versions / "next.py").write_text(MIGRATION.format(revision=NEXT, before=before))
    docker.build(NEXT, tree)
    return NEXT


@contextmanager
def customers(running: Instance, directory: Path) -> Iterator[list[dict[str, Any]]]:
    """They order from this machine as long as the block lasts; see `ordering`."""
    target = running.target(directory)

    def order() -> dict[str, Any]:
        command = [sys.executable, "-m", "dockyard", "demo", "--orders", str(ORDERS), "--target", str(target)]
        done = subprocess.run([*command, "--json"], capture_output=True, text=True, check=False)
        return dict(json.loads(done.stdout)) if done.stdout else {"failed": [done.stderr], "unexpected_outcomes": []}

    with ordering(order) as summaries:
        yield summaries


def _has(things: Sequence[object], number: int) -> bool:
    return len(things) >= number


@contextmanager
def ordering(order: Callable[[], dict[str, Any]]) -> Iterator[list[dict[str, Any]]]:
    """Orders again and again; what became of all orders is in the list when the block has ended."""
    summaries: list[dict[str, Any]] = []
    over = threading.Event()

    def orders() -> None:
        while not over.is_set():
            summaries.append(order())

    thread = threading.Thread(target=orders)
    thread.start()
    try:
        yield summaries
    finally:
        over.set()
        thread.join()


def roll(running: Instance, version: str) -> None:
    """Every service in turn to this version, its schema first."""
    running.environ["DOCKYARD_VERSION"] = version
    for service in SERVICES:
        running.replace(f"{service.name}-schema", service.name)


def unexpected(summary: Mapping[str, Any]) -> list[str]:
    """Requests without an answer, and orders that ended otherwise than they had to."""
    return [*summary["failed"], *summary["unexpected_outcomes"]]


def test_every_service_is_upgraded_and_rolled_back_while_customers_order(
    docker: Docker, upgraded: str, tmp_path: Path
) -> None:
    with instance(docker, "dockyard-rolling", (84, 94)) as running:
        with customers(running, tmp_path) as summaries:
            roll(running, upgraded)
            roll(running, "local")
        assert [one for summary in summaries for one in unexpected(summary)] == []
        audit = running.dockyard("audit", "--settle-seconds", "90")
        assert (audit["violations"], audit["checked"]["parked"]) == (0, 0), audit["violation_details"]
        assert audit["checked"]["orders"] >= ORDERS * len(summaries)


def test_a_backup_taken_while_customers_order_is_restored_to_a_new_server(docker: Docker, tmp_path: Path) -> None:
    with instance(docker, "dockyard-restored", (87, 97)) as running:
        with customers(running, tmp_path):
            running.backup(tmp_path / "backup.tar")
        ordered = running.dockyard("audit")["checked"]["orders"]

        whole = (tmp_path / "backup.tar").read_bytes()
        # PostgreSQL's own state comes last of its files, and after that what makes them agree.
        without_log = whole[: whole.index(b"global/pg_control") + 8 * 1024 + 512]
        for half in (b"", b"no backup", whole[: len(whole) // 2], without_log):
            (tmp_path / "half.tar").write_bytes(half)
            with pytest.raises(subprocess.CalledProcessError):
                running.restore(tmp_path / "half.tar")
        assert running.dockyard("audit")["checked"]["orders"] == ordered, "half a backup has changed something"

        running.restore(tmp_path / "backup.tar")

        audit = running.dockyard("audit", "--settle-seconds", "90")
        assert (audit["violations"], audit["checked"]["parked"]) == (0, 0), audit["violation_details"]
        assert audit["checked"]["orders"] <= ordered
        with customers(running, tmp_path) as summaries:
            pass
        assert [(each["finished"], each["unexpected_outcomes"]) for each in summaries] == [(ORDERS, [])]
        assert running.dockyard("audit", "--settle-seconds", "90")["violations"] == 0


def test_a_process_of_each_service_is_lost_and_customers_notice_nothing(docker: Docker) -> None:
    with instance(docker, "dockyard-replicas", (83, 93), COMPOSE_PROFILES="replicas") as running:
        with ordering(lambda: running.dockyard("demo", "--orders", str(ORDERS))) as summaries:
            for service in TALKING:
                assert wait_until(partial(running.is_healthy, f"{service}-2"), SystemClock(), UP_SECONDS)
                running.kill(service)
                more = len(summaries) + 2
                assert wait_until(partial(_has, summaries, more), SystemClock(), UP_SECONDS), f"{service} was missed"
        assert {(*one["failed"], *one["unexpected_outcomes"], one["finished"]) for one in summaries} == {(ORDERS,)}
        assert running.dockyard("audit", "--settle-seconds", "90")["violations"] == 0


def test_two_instances_run_side_by_side(docker: Docker, tmp_path: Path) -> None:
    with instance(docker, "dockyard-one", (85, 95)) as one, instance(docker, "dockyard-two", (86, 96)) as two:
        for running in (one, two):
            with customers(running, tmp_path) as summaries:
                pass
            assert [(each["finished"], each["unexpected_outcomes"]) for each in summaries] == [(ORDERS, [])]
            # Its own, and the few by which the load finds out whether prices are known; none of the other's.
            assert ORDERS <= running.dockyard("audit")["checked"]["orders"] < 2 * ORDERS
            assert sum(running.memory_mib().values()) < 1024
