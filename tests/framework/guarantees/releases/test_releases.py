"""G14: a release is refused with its remedy, or it repeats no effect and loses none."""

import re
from collections import defaultdict
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

import pytest
from sqlalchemy import text

from dockyard.audit import Databases, Violation, audit, invariant
from dockyard.audit.findings import Finding
from tests.framework.guarantees.releases.changes import (
    SAFE_CHANGES,
    UNSAFE_CHANGES,
    Edit,
    write_release,
)
from tests.framework.guarantees.releases.deployment import Deployment
from tests.support import process_logs
from tests.support.temp_databases import DatabaseFactory
from tests.support.waiting import WAIT_TIMEOUT_SECONDS

ORDERS = {"coordinator first": ("sales", "wallets"), "participant first": ("wallets", "sales")}
# By the saga's version and outcome.
EXPECTED_EFFECTS = {
    (1, "completed"): ["debit", "receipt"],
    (1, "compensated"): ["debit", "refund"],
    (2, "completed"): ["debit", "receipt", "reward"],
    (2, "compensated"): ["debit", "refund", "reward", "withdrawal"],
}


@invariant
async def every_sale_has_its_effects_once(db: Databases) -> AsyncIterator[Finding]:
    """Check that only the declined sales are compensated, and that each effect happened once, with the sale's price."""
    effects = defaultdict(list)
    for sale, effect, cents in await db["wallets"].execute(
        text("SELECT sale, effect, cents FROM effects")
    ):
        effects[sale].append((effect, cents))
    sagas = text("SELECT saga_id, version, outcome, (input ->> 'cents')::int FROM dockyard.sagas")
    for sale, version, outcome, cents in await db["sales"].execute(sagas):
        names = EXPECTED_EFFECTS[version, "completed" if cents % 3 else "compensated"]
        if sorted(effects[sale]) != [
            (name, 0 if name == "withdrawal" else cents) for name in names
        ]:
            yield Violation(
                sale, f"the sale of {cents} is {outcome}, with the effects {effects[sale]}"
            )


@pytest.fixture
def old(tmp_path: Path) -> Path:
    return write_release(tmp_path / "old")


@pytest.fixture
async def deployment(
    tmp_path: Path, old: Path, make_database: DatabaseFactory, clean_redis: str
) -> AsyncIterator[Deployment]:
    """Run two replicas of each service with the old release."""
    deployment = Deployment(
        tmp_path, {name: await make_database(name) for name in ("sales", "wallets")}, clean_redis
    )
    replicas = [replica for replicas in deployment.replicas.values() for replica in replicas]
    try:
        with process_logs.watching(tmp_path):
            for replica in replicas:
                assert await replica.deploy(old), replica.log.read_text()
            yield deployment
    finally:
        for replica in replicas:
            replica.kill()
        await deployment.http.aclose()


async def assert_clean(deployment: Deployment) -> None:
    """Repeat every request once more, and audit the databases."""
    assert {cents: await deployment.buy(cents) for cents in deployment.sales} == deployment.sales
    urls = deployment.database_urls
    report = await audit(
        urls, [every_sale_has_its_effects_once], settle_seconds=WAIT_TIMEOUT_SECONDS
    )
    assert (report.in_flight, report.violations, report.warnings) == ({}, (), ())
    assert report.counts["sagas"] == len(deployment.sales)


async def release(
    deployment: Deployment, directory: Path, edits: Sequence[Edit], order: str
) -> None:
    new = write_release(directory / "new", edits)
    async with deployment.under_load():
        await deployment.roll_out(new, ORDERS[order])
    await assert_clean(deployment)


async def test_all_safe_changes_in_one_release(deployment: Deployment, tmp_path: Path) -> None:
    names = ("new step and action", "new field", "upcast event", "new event type", "live migration")
    await release(
        deployment,
        tmp_path,
        [edit for name in names for edit in SAFE_CHANGES[name]],
        "coordinator first",
    )


@pytest.mark.sweep
@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("change", SAFE_CHANGES)
async def test_safe_change_keeps_the_audit_clean(
    deployment: Deployment, tmp_path: Path, change: str, order: str
) -> None:
    await release(deployment, tmp_path, SAFE_CHANGES[change], order)


@pytest.mark.sweep
@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("change", ["new field", "live migration"])
async def test_rollback_finishes_the_work_of_the_new_release(
    deployment: Deployment, tmp_path: Path, old: Path, change: str, order: str
) -> None:
    async with deployment.under_load():
        await deployment.roll_out(
            write_release(tmp_path / "new", SAFE_CHANGES[change]), ORDERS[order]
        )
        await deployment.roll_out(old, ORDERS[order])
    await assert_clean(deployment)


@pytest.mark.sweep
@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize("change", ["new step and action", "upcast event", "new event type"])
async def test_rollback_keeps_the_work_that_only_the_new_release_can_do(
    deployment: Deployment, tmp_path: Path, old: Path, change: str, order: str
) -> None:
    new = write_release(tmp_path / "new", SAFE_CHANGES[change])
    async with deployment.under_load():
        for code in (new, old, new):
            await deployment.roll_out(code, ORDERS[order])
    await assert_clean(deployment)


@pytest.mark.sweep
@pytest.mark.parametrize("change", UNSAFE_CHANGES)
async def test_unsafe_change_is_refused_with_its_remedy(
    deployment: Deployment, tmp_path: Path, old: Path, change: str
) -> None:
    edits, service, message = UNSAFE_CHANGES[change]
    new = write_release(tmp_path / "new", edits)
    async with deployment.under_load():
        await deployment.wait_for_sales()
        for participant in deployment.replicas["wallets"]:  # From now on, no saga can finish.
            await participant.crash(deployment.http)
        await deployment.wait_for_sales()
        replica = deployment.replicas[service][0]
        replica.kill()

        assert not await replica.deploy(new)

        assert re.search(message, replica.log.read_text().splitlines()[-1])
        for stopped in {replica, *deployment.replicas["wallets"]}:
            assert await stopped.deploy(old)
    await assert_clean(deployment)
